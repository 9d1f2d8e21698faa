"""Renew the example in `outputs/example`: the record of a first rollout of the lab (`make example`).

The lab's nodes are recreated and lose their data. A record is sealed, so nothing can be removed from it afterwards.
The rollout therefore runs in namespaces of its own, where the working directory is `HOME` and the machine is `MACHINE`.

The record lies one level below `outputs/`, where `last`, the chain, the index and `record prune` do not look.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import mkdtemp

import rehearsal
from rehearsal.directory import LabDirectory
from runbook.records import index, record
from runbook.records.verification import verify
from runbook.run.notebooks import notebooks_in

ROOT = Path(__file__).parents[1]
EXAMPLE = ROOT / "outputs" / "example"
HOME, MACHINE = "/srv", "workstation"
LARGEST = 4_500_000
"""Bytes of the whole record."""
PRIVATE = re.compile(r"(?<![\w/.-])/(?:home|root|work|Users|var/tmp)/(?!\.cache/runbook/)[\w.-]+|site-packages|\.venv")
"""What paths of a developer's machine look like. Uploads arrive in `~/.cache/runbook` on the nodes."""
PAGE = """\
# An example record

The record of a first rollout of the [lab](../../docs/tutorial.md#rehearse-on-the-lab), on three new nodes.
Its Mesos, Marathon and registry web UI are doubles.
`make example` recreates the lab's nodes, and writes the record and this page again.

Read it without a lab and without root:

```sh
runbook record show outputs/example/2* --changed
runbook record verify outputs/example
```

[report.html]({name}/report.html) has everything on one page; open it in a browser. The executed notebooks:

{notebooks}

JupyterLab shows their colours after `jupyter trust NOTEBOOK`. Reading them leaves the record intact.
[Records](../README.md) describes the other files.
"""


def prepare(home: Path, lab: LabDirectory, site_file: Path) -> None:
    """Make `home` a working directory for the lab, laid out like a checkout with the default lab."""
    shutil.copytree(ROOT / "notebooks", home / "notebooks")
    (home / ".lab").symlink_to(lab.path)
    prefix = re.escape(os.path.relpath(lab.path, site_file.parent))
    text = re.sub(rf"\b(key: |known_hosts: |file: ?){prefix}/", r"\1../.lab/", site_file.read_text(encoding="utf-8"))
    (home / "parameters").mkdir()
    (home / "parameters" / "lab.yml").write_text(text.replace(f"name: {lab.site}\n", "name: lab\n"), encoding="utf-8")


def entering(home: Path, *command: str) -> tuple[list[str], dict[str, str]]:
    """Return the arguments and the environment that run a command in `home`, which it sees as `HOME`."""
    enter = f'mount --bind "$0" {HOME} && cd {HOME} && hostname {MACHINE} && exec "$@"'
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    arguments = ["unshare", "--mount", "--uts", "sh", "-c", enter, str(home), *command]
    return arguments, {"PATH": path, "HOME": HOME, "LANG": "C.UTF-8"}


def roll_out(home: Path, *options: str) -> Path:
    """Run a rollout in `home`, without the user's settings. Return its record."""
    command, environment = entering(home, "runbook", "rollout", "parameters/lab.yml", *options)
    subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=True)
    return record.all_of(home / "outputs")[-1]


def problems(directory: Path) -> list[str]:
    """Return why a record cannot be the example."""
    found = []
    if (verdict := verify(directory).verdict) != "intact":
        found.append(f"it is {verdict}")
    files = sorted(path for path in directory.rglob("*") if path.is_file())
    if (size := sum(path.stat().st_size for path in files)) > LARGEST:
        found.append(f"it has {size} bytes, more than {LARGEST}")
    for path in files:
        if private := PRIVATE.search(path.read_text(encoding="utf-8")):
            found.append(f"{path.name} contains {private[0]}")
    return found


def page(directory: Path) -> str:
    """Return the page that links to the files of the record, whose name changes with each renewal."""
    links = (f"- [{item.heading}]({directory.name}/{item.path.name})" for item in notebooks_in(directory))
    return PAGE.format(name=directory.name, notebooks="\n".join(links))


def publish(directory: Path, example: Path = EXAMPLE) -> None:
    """Replace the example with a record. Exits, and keeps the present one, if the record has `problems`."""
    if found := problems(directory):
        raise SystemExit(f"{directory.name} cannot be the example: {'; '.join(found)}")
    if example.exists():
        shutil.rmtree(example)
    shutil.copytree(directory, example / directory.name)
    index.write(example)  # the report links to it
    (example / "README.md").write_text(page(directory), encoding="utf-8")


def main() -> None:
    """Recreate the nodes, roll out all chapters, and publish the record."""
    if ROOT.resolve().is_relative_to(HOME) or LabDirectory.default().path.is_relative_to(HOME):
        raise SystemExit(f"the rollout hides {HOME}: use a checkout and a lab outside it")
    lab = rehearsal.attach()
    if lab is None:
        raise SystemExit("there is no lab: run `make lab`")
    home = Path(mkdtemp(prefix="runbook-example-"))
    print(f"{HOME} is {home}, which is kept if anything fails", flush=True)
    with lab:
        prepare(home, lab.directory, lab.site_file)
        lab.reset(*lab.nodes)
    publish(roll_out(home, "--mode", "apply", "--yes"))
    shutil.rmtree(home)


if __name__ == "__main__":
    main()
