"""Which package provides Docker's daemon on a host, whatever its name.

Sources: rpm(8); docker-ce.spec, which obsoletes docker-engine.
"""

from __future__ import annotations

from runbook.remote.ssh.shell import facts, quote
from runbook.steps.daemons import DOCKER_PACKAGES

_PROBE = """\
docker_package() {{
  for _name in {names} '-f /usr/bin/dockerd' '-f /usr/lib/systemd/system/docker.service'; do
    case $_name in (-f*) [ -e "${{_name#-f }}" ] || continue;; esac
    if _answer=$(LC_ALL=C rpm -q --qf '%{{VERSION}}-%{{RELEASE}}  %{{NAME}}\\n' $_name 2>&1); then
      _version=${{_answer%  *}}; echo "${{_answer##* }} ${{_version##*[[:space:]]}}"; return
    fi
    case $_answer in (*error:*) echo "${{_name##*/}} ?"; return;; esac
  done
}}
docker_rpm=$(docker_package); echo "docker_rpm=$docker_rpm"
"""


def docker_probe(preferred: str = "") -> str:
    """Return the sh text whose output `installed_docker` reads. It also sets `$docker_rpm` to `NAME VERSION`."""
    names = dict.fromkeys(filter(None, (preferred, *DOCKER_PACKAGES)))
    return _PROBE.format(names=" ".join(map(quote, names)))


def installed_docker(output: str) -> tuple[str, str] | None:
    """Return the name and the `version-release` of Docker's package, or None. The version is `?` if rpm fails."""
    name, _, version = facts(output).get("docker_rpm", "").partition(" ")
    return (name, version) if name else None
