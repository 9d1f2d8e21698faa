"""What is open on a host, from a write to its confirmation. Begin with `life_cycle`.

`undo_log` keeps that in the journal and the `host_note`, and `reconciling` compares it with the host. `former_files`
keeps what a change replaces. `restart_verdict` decides whether a restart has failed.
"""
