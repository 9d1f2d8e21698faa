"""Approvals before disruptive changes: the question, who may answer it, and its dialog.

Begin with `request`, the question, and `approval`, which gets its answer.
"""
