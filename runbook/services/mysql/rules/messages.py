"""The messages with which the entrypoint of MySQL's image, or the server, ends."""

from runbook.cluster.causes import Kind, KnownCause
from runbook.views.findings import ApplyCommand

_IMAGE = "docker-entrypoint.sh of the images"
_SERVER = "messages of mysqld 5.7.20"
_RECENT = "recorded from mysqld 8.4.2: tests/payloads/mysql-8.4.2"
_KEEP = "keep {directory} as it is"
LOG = "docker logs --tail 100 {container}"

TOO_LITTLE_MEMORY = KnownCause(
    "mysql.too-little-memory",
    "MySQL has too little memory",
    hint="set mysql.mem to 1024 (MB) or more, and apply chapter 6",
    on_host=LOG,
    source=_SERVER,
    pattern=r"(?i)cannot allocate memory|out of memory|mmap\(.*failed|fatal signal 9",
)
DATA_IN_USE = KnownCause(
    "mysql.data-in-use",
    "another server runs on the data directory",
    hint="find it with docker ps on the host, and end the one that Marathon does not list with docker stop -t 300; "
    "it may still serve clients. Remove no file to get around the lock",
    on_host="docker ps --no-trunc",
    source=_SERVER,
    pattern=r"(?i)unable to lock \S*ibdata1|another mysqld process is using|lock.{0,40}aria_log_control",
)

KNOWN: tuple[KnownCause, ...] = (
    KnownCause(
        "mysql.no-root-password",
        "no root password reached the image",
        hint="apply chapter 6, which writes the password files",
        command=ApplyCommand(6),
        source=_IMAGE,
        pattern=(
            r"(?i)password option is not specified|specify one of M\w+_ROOT_PASSWORD|M\w+_ROOT_PASSWORD (?:is )?not set"
        ),
    ),
    DATA_IN_USE,
    KnownCause(
        "mysql.cannot-write",
        "the disk of the data directory is full",
        hint="free space on the host: df shows where; old images and containers are a common reason. Delete nothing in "
        "the data directory: the server needs its ib_logfile* and binary logs",
        on_host="df -h {directory}; df -i {directory}",
        kind=Kind.EFFECT,
        source=_SERVER,
        pattern=r"(?i)no space left on device|errcode: 28|error:? 28\b|disk is full",
    ),
    KnownCause(
        "mysql.data-not-writable",
        "the server cannot write to the data directory",
        hint="chown {directory} to the user that runs mysqld in the image (the entrypoint does so as root); with "
        "SELinux, applying chapter 6 labels it for containers",
        on_host="ls -lanZ {directory}",
        kind=Kind.EFFECT,
        source="docker-library/mysql#187; messages of mysqld 5.7.20",
        pattern=r"(?i)permission denied|errcode: 13|errno:? 13|error number 13|must be writable"
        r"|can't (?:create|read).{0,80}/var/lib/mysql|not writable"
        r"|cannot change ownership|chown:.*not permitted",
    ),
    KnownCause(
        "mysql.foreign-data",
        "the data directory contains files that are not MySQL data",
        hint="move the files away and keep them, since they may be damaged data; or choose another mysql.volume",
        on_host="ls -la {directory}",
        source=_SERVER,
        pattern=r"(?i)data directory has files in it|is unusable|directory is not empty",
    ),
    KnownCause(
        "mysql.downgrade",
        "the image has an older version than the one that wrote the data",
        hint=f"{_KEEP}, and return to the image that wrote it (80402 in the message is 8.4.2). To use the older "
        "version, dump the data with the newer one, and load it into an empty directory",
        on_host=LOG,
        source="recorded from mysqld 8.4.2: tests/payloads/mysql-8.4.2; Waziup/WaziCloud#194",
        pattern=(
            r"Cannot boot server version|Invalid MySQL server downgrade|(?i:downgrade .* is not supported)"
            r"|Table flags are 0 in the data dictionary but the flags in file \S*ibdata1 are 0x4800"  # 5.7 after 8.0
        ),
    ),
    KnownCause(
        "mysql.skipped-version",
        "the image's version cannot upgrade the data without a version in between",
        hint=f"{_KEEP}, return to the image that wrote it, and upgrade one series at a time: 5.6, 5.7, 8.0, 8.4",
        on_host=LOG,
        source="messages of mysqld 8.4.2",
        pattern=r"Invalid MySQL server upgrade|Cannot upgrade server earlier than",
    ),
    KnownCause(
        "mysql.upgrade-after-kill",
        "the previous version did not shut down cleanly, and this one cannot recover its data",
        hint=f"{_KEEP}, return to the image that wrote it, and set docker_stop_timeout in mesos.slave.flags before the "
        "upgrade",
        on_host=LOG,
        source="messages of mysqld 8.4.2",
        pattern=r"Upgrade (?:after a crash is not supported|is not supported after a crash)|Cannot upgrade format",
    ),
    KnownCause(
        "mysql.data-damaged",
        "InnoDB files are damaged",
        hint="suspend the app, copy the data directory, and check the disk (dmesg); then restore a backup, or dump "
        "the copy with innodb_force_recovery=1",
        on_host=LOG,
        source=_RECENT,
        pattern=r"(?i)corrupted page|page corruption|checksum mismatch in datafile|is in the future!|invalid redo",
    ),
    KnownCause(
        "mysql.recovery-log-damaged",
        "a log that MariaDB needs for its recovery is damaged: Aria's, or tc.log",
        hint="suspend the app, copy the data directory, and check the disk (dmesg). Then restore a backup, or move the "
        "named log (aria_log.*, or tc.log) away, which loses its last changes, and check all tables. Keep ib_logfile*",
        on_host=LOG,
        source="MariaDB 10.11: provoked on the lab with a truncated Aria log; the messages of sql/log.cc",
        pattern=(
            r"Aria engine: log (?:initialization failed|data error)|Aria recovery failed|Bad magic header in tc log"
        ),
    ),
    KnownCause(
        "mysql.file-missing",
        "a file is missing in the data directory",
        hint="suspend the app, and restore the file or the whole directory; for a deleted binary log, remove its line "
        "from the .index file beside it",
        on_host=LOG,
        source=_RECENT,
        pattern=r"\[ERROR\].*The error means the system cannot find the path specified|Neither found #innodb_redo"
        r"|File '\S*bin(?:log)?\.\d+' not found",
    ),
    KnownCause(
        "mysql.table-name-case",
        "lower_case_table_names differs from the value with which the data was initialised",
        hint="in the image's configuration, set lower_case_table_names to the value that the evidence shows for the "
        "data dictionary",
        on_host=LOG,
        source=_RECENT,
        pattern=r"Different lower_case_table_names settings",
    ),
    KnownCause(
        "mysql.no-aio-contexts",
        "the host has no contexts for asynchronous I/O left",
        hint="raise fs.aio-max-nr with sysctl",
        on_host="sysctl fs.aio-nr fs.aio-max-nr",
        source="messages of mysqld 8.4.2",
        pattern=r"io_setup\(\) failed with EAGAIN|Cannot initialize AIO sub-system",
    ),
    KnownCause(
        "mysql.root-as-user",
        "the image refuses root as its ordinary user",
        hint="choose another mysql.user",
        on_host=LOG,
        source=_IMAGE,
        pattern=r'MYSQL_USER="root"',
    ),
    KnownCause(
        "mysql.data-incomplete",
        "the data was initialised only in part, or by another version",
        hint="return to the image that wrote the data; if its first start was interrupted (too little memory) and "
        "there is no data yet, move the directory away, and the image initialises a new one",
        on_host=LOG,
        source=_SERVER,
        pattern=r"(?i)table '?\W?mysql\W?\.\W?\w+\W? doesn't exist|can't open and lock privilege tables"
        r"|unsupported redo log format|invalid flags 0x|data dictionary.{0,40}upgrad.{0,40}fail"
        r"|failed to upgrade server",
    ),
    TOO_LITTLE_MEMORY,
    KnownCause(
        "mysql.other-password",
        "the data was initialised with another password",
        hint="change the password in the server with ALTER USER, or point the parameters to the old password",
        on_host=LOG,
        source=_SERVER,
        pattern=r"ERROR 1045 .*Access denied for user",
    ),
    KnownCause(
        "mysql.unknown-option",
        "the server does not support an option of its configuration",
        hint="remove the option from the image's configuration, or use the version that supports it",
        on_host=LOG,
        source=_RECENT,
        pattern=r"(?i)plugin '?\w+'? is not loaded|unknown (?:variable|option) |error while setting value",
    ),
)
