"""The way to a host: logins, connections, tunnels, framed scripts, streams and uploads. It knows no step.

Begin with `session`, which runs scripts on one host.
"""
