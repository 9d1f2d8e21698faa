"""Reach a host, and read its state. Nothing here decides what to change.

facts/       the state of a host as typed facts, each with one script and one parser
ssh/         the way to a host, and the framing that joins many pieces into one script
executions/  the scripts and requests of changes, as the record shows them
presence     whether a daemon is there, absent or unknown
trace        a line for each execution and request, for debugging
"""
