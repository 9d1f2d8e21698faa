"""Output in the form `key=value`, as `systemctl show` and the probes of steps print it."""

from runbook.errors import StepFailed


class Facts(dict[str, str]):
    """The `key=value` lines of a probe's output. A missing key raises StepFailed."""

    def __missing__(self, name: str) -> str:
        raise StepFailed(f"the probe did not print '{name}', only {list(self)}")  # values may be secrets


def facts(text: str) -> Facts:
    """Parse the `key=value` lines of a probe's output, ignoring others. The last value of a repeated key counts."""
    return Facts(line.split("=", 1) for line in text.split("\n") if "=" in line)
