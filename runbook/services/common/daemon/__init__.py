"""How a setting reaches a running daemon: one way for ZooKeeper, the master, the slave, Marathon and Docker.

Begin with `settings.SettingStates`: the running, the upcoming and the desired settings of a daemon on one host.

A daemon plugs in through modules of the same names. `services.zookeeper` and `services.docker` have their own. Master,
slave and Marathon share those of this package, and differ only in their `flag_source.FlagSource`.

1. Read the process and the files: `flags.Flags.read`, ZooKeeper's `RunningMember.read`, Docker's `DaemonJson.of`.
   For all five, `launch.LaunchQuery` finds what a unit and its wrappers would start.
2. Compare: `SettingStates.changes`. The daemon's `running.settings_in_use` shows whether its process is outdated.
3. Cost: `costs.add_cost_gates` adds the gates of those changes, and `costs.refuse_identity_changes` only refuses.
   The daemon has its rows in `costs.COSTS`.
4. Write: the steps of the daemon's `writing`. Its `settings_to_write` are judged before a file changes.
5. Restart: `plan_on` of `steps.ConfiguredDaemon`, `ManagedMember` (ZooKeeper) or `DockerService`. It
   costs the daemon's `restart.settings_to_activate`, whoever wrote them. `add_restart_gates` or `guarded` in that
   module adds the other gates. For flags, `restart.find_restart_reasons` decides whether there is a restart.
6. Check: `Hosts.rolling` changes no further host until the service's `is_back` holds (Docker: `recovered`).
7. Roll back: if the daemon no longer works, the engine's `Rollback.make` restores its files and starts it again.
   The step of stage 5 supplies `read_daemon` and `plan_rollback`.

A crash would activate a setting as soon as it is written. So ZooKeeper and Docker put the gates of `settings_to_write`
on the step that writes; `ConfiguredDaemon` has them itself, and withholds the files until they are approved.

For flags, `desired` has what the parameters ask for, `refusals` and `znodes` what stops a whole role, and `drift` what
others have changed.
"""
