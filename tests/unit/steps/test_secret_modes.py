"""No step writes a recognised secret for everyone to read, unless its mode was given."""

import pytest

from runbook.errors import StepFailed
from runbook.steps import Cron, File, Lines
from tests.support.models.host import ModelHost

SECRET = "[client]\npassword = Pp3xDd58rT\n"


@pytest.mark.parametrize("step", [File("/etc/a", SECRET), File("/etc/a", "x", secret=True)])
def test_a_file_with_a_secret_needs_a_mode(step):
    with pytest.raises(StepFailed, match="every user of the host could read"):
        ModelHost().plan(step)


@pytest.mark.parametrize(
    "step", [File("/etc/a", SECRET, "0644"), File("/etc/a", "passwd: files sss\n# password = x\nTOKEN_TTL=30\n")]
)
def test_a_given_mode_and_an_ordinary_file_pass(step):
    assert ModelHost().plan(step).summary == "create"


def test_a_secret_line_goes_only_into_a_private_file():
    lines = (("password", "password = Pp3xDd58rT"),)
    private, public = (ModelHost().write("/etc/a", "[client]\n", mode=mode) for mode in (0o640, 0o644))
    assert private.plan(Lines("/etc/a", lines))
    assert public.plan(Lines("/etc/a", lines, public=True))
    for host in (public, ModelHost()):
        with pytest.raises(StepFailed, match="every user of the host could read"):
            host.plan(Lines("/etc/a", lines))


def test_only_root_reads_a_cron_job():
    assert Cron("dump", "@daily", "mysqldump -pPp3xDd58rT")._file_step.mode == "0600"
