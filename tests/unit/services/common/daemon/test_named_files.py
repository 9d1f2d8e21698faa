"""The files that a wrapper names: which of them must be readable for the daemon's start to be known."""

from dataclasses import replace

import pytest

from runbook.hosts.facts import FactUnknown
from runbook.services.common.daemon.named_files import NamedFiles
from tests.support.models.host import ModelHost

WRAPPER, PROGRAM, LOG = "/opt/start", "/opt/marathon", "/var/log/marathon.log"


def followed(changing: str) -> list[str]:
    host = ModelHost().write(WRAPPER, f"#!/bin/sh\nexec {PROGRAM} >> {LOG} 2>&1\n", mode=0o755)
    host.write(PROGRAM, "#!/bin/sh\n", mode=0o755).write(LOG, "starting\n")
    host.files[changing] = replace(host.files[changing], content=None, unread="it changed while it was read")
    named = NamedFiles(host.facts(), "-")
    named.follow([WRAPPER])
    return list(named.files)


def test_a_log_that_grows_while_it_is_read_is_no_wrapper() -> None:
    assert followed(changing=LOG) == [WRAPPER, PROGRAM]


def test_a_program_that_cannot_be_read_is_unknown() -> None:
    with pytest.raises(FactUnknown, match=PROGRAM):
        followed(changing=PROGRAM)
