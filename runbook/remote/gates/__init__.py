"""Approvals before disruptive changes: the question, who may answer it, and its dialog."""
