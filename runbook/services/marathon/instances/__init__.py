"""The instances of Marathon as daemons on their hosts.

Begin with `steps`, the configuration and the service of one instance. `packagings` describes how it gets its flags.
`checks` evaluates the instances, their `framework` and their data. Two states make a restart unsafe: a standby that can
no longer lead (`stalls`), and a restore that has not ended (`restore_guard`).
"""
