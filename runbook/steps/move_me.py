"""Names whose users must move to facts."""

DAEMON_PROCESSES = HERTZ = ""


def watched(paths):
    return ""


def started_at(state):
    raise NotImplementedError


CONFIGS = ""


PUBLISHED = ""
