# The properties of units that systemd 219 has, by their names in Debian's systemd.
# shellcheck shell=dash disable=SC2034 # ../bin/systemctl uses them
properties="\
 Accept AcceptFileDescriptors AccuracyUSec Activating ActiveEnterTimestamp ActiveEnterTimestampMonotonic \
 ActiveExitTimestamp ActiveExitTimestampMonotonic ActiveState After AllowIsolate AppArmorProfile AssertResult \
 AssertTimestamp AssertTimestampMonotonic Asserts Backlog Before BindIPv6Only BindToDevice BindsTo BlockIOAccounting \
 BlockIODeviceWeight BlockIOReadBandwidth BlockIOWeight BlockIOWriteBandwidth BoundBy Broadcast BusName CPUAccounting \
 CPUAffinity CPUQuotaPerSecUSec CPUSchedulingPolicy CPUSchedulingPriority CPUSchedulingResetOnFork CPUShares \
 CanIsolate CanReload CanStart CanStop Capabilities CapabilityBoundingSet Cleanup ConditionResult ConditionTimestamp \
 ConditionTimestampMonotonic Conditions ConflictedBy Conflicts ConsistsOf ControlGroup ControlPID Controller \
 DefaultDependencies DeferAcceptUSec Delegate Description DeviceAllow DevicePolicy DirectoryMode Documentation \
 DropInPaths Environment EnvironmentFiles ExecActivate ExecDeactivate ExecMainCode ExecMainExitTimestamp \
 ExecMainExitTimestampMonotonic ExecMainPID ExecMainStartTimestamp ExecMainStartTimestampMonotonic ExecMainStatus \
 ExecMount ExecReload ExecRemount ExecStart ExecStartPost ExecStartPre ExecStop ExecStopPost ExecStopPre ExecUnmount \
 FailureAction FileDescriptorStoreMax Following FragmentPath FreeBind Group GuessMainPID IOScheduling IPTOS IPTTL Id \
 IgnoreOnIsolate IgnoreOnSnapshot IgnoreSIGPIPE InaccessibleDirectories InactiveEnterTimestamp \
 InactiveEnterTimestampMonotonic InactiveExitTimestamp InactiveExitTimestampMonotonic Job JobTimeoutAction \
 JobTimeoutRebootArgument JobTimeoutUSec JoinsNamespaceOf KeepAlive KeepAliveIntervalUSec KeepAliveProbes \
 KeepAliveTimeUSec KillMode KillSignal LastTriggerUSec LastTriggerUSecMonotonic LimitAS LimitCORE LimitCPU LimitDATA \
 LimitFSIZE LimitLOCKS LimitMEMLOCK LimitMSGQUEUE LimitNICE LimitNOFILE LimitNPROC LimitRSS LimitRTPRIO LimitRTTIME \
 LimitSIGPENDING LimitSTACK Listen LoadError LoadState MainPID MakeDirectory Mark MaxConnections MemoryAccounting \
 MemoryCurrent MemoryLimit MessageQueueMaxMessages MessageQueueMessageSize MountFlags NAccepted NConnections Name \
 Names NeedDaemonReload NextElapseUSecMonotonic NextElapseUSecRealtime Nice NoDelay NoNewPrivileges NonBlocking \
 NotifyAccess OOMScoreAdjust OnFailure OnFailureJobMode Options PAMName PIDFile PartOf PassCredentials PassSecurity \
 Paths PermissionsStartOnly Persistent Personality PipeSize Priority PrivateDevices PrivateNetwork PrivateTmp \
 PropagatesReloadTo ProtectHome ProtectSystem ReadOnlyDirectories ReadWriteDirectories RebootArgument ReceiveBuffer \
 RefuseManualStart RefuseManualStop ReloadPropagatedFrom RemainAfterExit RemoveOnStop RequiredBy \
 RequiredByOverridable Requires RequiresMountsFor RequiresOverridable Requisite RequisiteOverridable Restart \
 RestartUSec RestrictAddressFamilies Result ReusePort RootDirectory RootDirectoryStartOnly RuntimeDirectory \
 RuntimeDirectoryMode SELinuxContext SameProcessGroup SecureBits SendBuffer SendSIGHUP SendSIGKILL Slice \
 SloppyOptions SmackLabel SmackLabelIPIn SmackLabelIPOut SmackProcessLabel SocketGroup SocketMode SocketUser \
 SourcePath StandardError StandardInput StandardOutput StartLimitAction StartLimitBurst StartLimitInterval \
 StartupBlockIOWeight StartupCPUShares StatusErrno StatusText StopWhenUnneeded SubState SupplementaryGroups Symlinks \
 SysFSPath SyslogIdentifier SyslogLevelPrefix SyslogPriority SystemCallArchitectures SystemCallErrorNumber \
 SystemCallFilter TTYPath TTYReset TTYVHangup TTYVTDisallocate TimeoutStartUSec TimeoutStopUSec TimeoutUSec \
 TimerSlackNSec TimersCalendar TimersMonotonic Transient Transparent TriggeredBy Triggers Type UMask Unit \
 UnitFilePreset UnitFileState User UtmpIdentifier WakeSystem WantedBy Wants WatchdogTimestamp \
 WatchdogTimestampMonotonic WatchdogUSec What Where WorkingDirectory \
"
