"""The causes that the log of any daemon can reveal: limits of the host, permissions, and Java."""

from runbook.cluster.causes import Kind, KnownCause

_SHOW_UNIT = "systemctl cat {unit}"

TOO_FEW_FILES = KnownCause(
    "daemon.open-files",
    "the daemon has reached its limit of open files",
    hint="raise LimitNOFILE in the unit of {program}, or the ulimit in its start script. If it reaches the new limit "
    "too, look for a client that leaks connections",
    on_host=_SHOW_UNIT,
    source="d2iq-archive/marathon#2954; getrlimit(2)",
    pattern=r"[Tt]oo many open files",
)
TOO_FEW_THREADS = KnownCause(
    "daemon.process-limit",
    "the daemon has reached its limit of processes and threads",
    hint="raise TasksMax or LimitNPROC in the unit of {program}, or nproc of its user in /etc/security/limits.d",
    on_host=_SHOW_UNIT,
    source="getrlimit(2), RLIMIT_NPROC; systemd.resource-control(5), TasksMax=",
    pattern=r"pthread_create failed|unable to create (new )?native thread|can't start new thread|fork: retry",
)
NO_JAVA = KnownCause(
    "daemon.java-missing",
    "Java is missing",
    hint="install Java, or correct JAVA_HOME in the settings of {program}; then start it",
    on_host="ls -l /usr/bin/java /etc/alternatives/java /usr/lib/jvm",
    source="recorded from ZooKeeper 3.8.0: no-java.out",
    pattern=r"java: (command )?not found|java: No such file|failed to run command .*java|JAVA_HOME is not set",
)
OLD_JAVA = KnownCause(
    "daemon.java-too-old",
    "Java is too old for the daemon",
    hint="install Java 8, or point JAVA_HOME in the settings of {program} to an installed Java 8; then start {program}",
    on_host="java -version",
    source="messages of OpenJDK 8",
    pattern=r"UnsupportedClassVersionError|Unsupported major.minor version",
)
JAVA_MEMORY = KnownCause(
    "daemon.java-memory",
    "Java has too little memory",
    hint="correct -Xmx in the Java options of {program}: raise it after an OutOfMemoryError, and lower it if the host "
    "cannot reserve the heap",
    on_host="free -m",
    source="wurstmeister/kafka-docker#74; messages of OpenJDK 8",
    pattern=r"OutOfMemoryError|Could not reserve enough space|Cannot allocate memory|Too small (initial|maximum) heap|"
    r"insufficient memory for the Java",
)
JAVA_OPTIONS = KnownCause(
    "daemon.java-options",
    "Java refuses its options",
    hint="correct the Java options of {program} (ZooKeeper: JVMFLAGS in java.env; Marathon: JAVA_OPTS), then start it",
    on_host="grep -rsE 'JVMFLAGS|JAVA_OPTS' /etc/zookeeper /etc/default /etc/sysconfig /etc/systemd/system",
    source="messages of OpenJDK 8",
    pattern=r"Unrecognized (VM )?option|Could not create the Java Virtual Machine|Invalid (maximum|initial) heap size|"
    r"Initial heap size set to a larger",
)
NO_LIBRARY = KnownCause(
    "daemon.library-missing",
    "a library of the daemon is missing",
    hint="reinstall the package that provides the missing library, then start {program}",
    on_host="ldconfig -p",
    source="ld.so(8); java.lang.UnsatisfiedLinkError",
    pattern=r"error while loading shared libraries|UnsatisfiedLinkError",
)
DENIED = KnownCause(
    "daemon.access-denied",
    "the daemon has no access to a file",
    hint="give the user that runs {program} access to the path in the evidence, then start {program}",
    on_host=_SHOW_UNIT,
    source="errno(3), EACCES",
    kind=Kind.EFFECT,
    pattern=r"/.*[Pp]ermission denied|[Pp]ermission denied.*/",
)
CANNOT_WRITE = KnownCause(
    "daemon.cannot-write",
    "the daemon could not write to a disk",
    hint="free space on the file system, or repair it if it is read-only (see dmesg); only then start {program}",
    on_host="df -h",
    source="errno(3): ENOSPC, EDQUOT, EROFS, EIO",
    kind=Kind.EFFECT,
    pattern=r"[Nn]o space left on device|Disk quota exceeded|[Rr]ead-only file system|Input/output error",
)

LOGGED_BY_ANY = (
    TOO_FEW_FILES,
    TOO_FEW_THREADS,
    NO_JAVA,
    OLD_JAVA,
    JAVA_MEMORY,
    JAVA_OPTIONS,
    NO_LIBRARY,
    DENIED,
    CANNOT_WRITE,
)
