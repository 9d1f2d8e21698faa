"""Each form of secret is planted in each source. No output may have it, and the words around it must survive."""

import json
from itertools import pairwise

import nbformat
import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from runbook.cli import main
from runbook.operations.collect.gathering import SourceOutput
from runbook.operations.collect.masking import mask_sources
from runbook.records import notification, record
from runbook.secrets import mask
from tests.support.running.entries import COMMANDS, NOTEBOOK, SITE, shop_in
from tests.support.samples.secret_forms import FORMS, KNOWN, plant
lazy from runbook.engine.diff import unified_diff
lazy from runbook.events import mask_event
lazy from runbook.secrets import mask_message, mask_output, mask_outputs
lazy from runbook.secrets.cells import mask_cell
lazy from runbook.secrets.exits import MaskedStream

OPENING = """\
import os, sys, ipywidgets, pandas
from IPython.display import HTML, display
from runbook import CheckOutcome, File, Note, Runbook, emit_note
from runbook.hosts.ssh import state_directory

state_directory.STATE_DIR = "state"
run = Runbook.open(site_file, mode=mode)
def read(name):
    return open(f"{home}/{name}").read()"""
SOURCES = {
    "print": "print(read({name!r}))",
    "stderr": "print(read({name!r}), file=sys.stderr)",
    "child": "os.system(f'cat {{home}}/{name}')",
    "result": "read({name!r})",
    "frame": "pandas.DataFrame({{'line': read({name!r}).splitlines()}})",
    "html": "HTML(f'<pre>{{read({name!r})}}</pre>')",
    "widget": "ipywidgets.Textarea(read({name!r}))",
    "command": "run.run_command(f'cat {{home}}/{name}', read_only=True)",
    "note": "emit_note(Note.warning(read({name!r})))",
    "check": "run.check('it is read', lambda: CheckOutcome(True, read({name!r})))",
    "step": "run.apply(File(f'{{home}}/new', {text!r}, mode='600', owner=str(os.getuid()), group=str(os.getgid())))",
    "error": "raise ValueError(read({name!r}))",
}
"""A cell for each way in which the text of a host's file, or of the cell itself, gets out."""


def write_notebook(shop):
    """Write the notebook and the host's files. Return the planted secrets by source and form."""
    planted, cells = {}, []
    for source, cell in SOURCES.items():
        text, secrets = plant(source)
        planted |= secrets
        (shop.home / source).write_text(text)
        cells.append(new_code_cell(cell.format(name=source, text=text)))
    note, secrets = plant("markdown")
    parameters = f'site_file = "{SITE}"\nmode = "plan"\nhome = "{shop.home}"'
    cells = [new_code_cell(parameters, metadata={"tags": ["parameters"]}), new_code_cell(OPENING), *cells]
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    notebook = new_notebook(cells=[new_markdown_cell(note), *cells], metadata={"kernelspec": kernel})
    nbformat.write(notebook, shop.directory / NOTEBOOK)
    return planted | secrets


def read_outputs(shop):
    """Return the text of each output by its name."""
    outputs, (directory,) = shop.directory / "outputs", record.all_of(shop.directory / "outputs")
    texts = {"terminal": shop.log.read_text()}
    for words in (["show", directory, "--verbose"], ["list", outputs, "--changed"]):
        texts[f"record {words[0]}"] = CliRunner().invoke(main, ["record", *map(str, words)]).output
    texts["mail"] = notification._build_mail("ops@example.org", directory, "failed").decode()
    texts |= {file.name: file.read_text(errors="replace") for file in outputs.rglob("*") if file.is_file()}
    if (own := shop.directory / "out.ipynb").exists():  # papermill copies the cells' source itself
        notebook = json.loads(own.read_text())
        texts[own.name] = json.dumps([notebook["metadata"], [cell.get("outputs") for cell in notebook["cells"]]])
    return texts


@pytest.mark.slow
@pytest.mark.parametrize("entry", ["runbook", "papermill"])
def test_no_output_of_a_run_has_a_planted_secret(tmp_path, monkeypatch, entry):
    monkeypatch.setenv("SHOP_ROOT", KNOWN)
    monkeypatch.delenv("PYTEST_CURRENT_TEST")  # with it, a kernel does not capture the output of its children
    with shop_in(tmp_path) as shop:
        parameters = json.loads((shop.directory / SITE).read_text()) | {"mysql": {"root_password": "env:SHOP_ROOT"}}
        (shop.directory / SITE).write_text(json.dumps(parameters))
        planted = write_notebook(shop)
        shop.start(COMMANDS[entry]("apply"))
        assert shop.wait_for_end() != 0
        outputs = read_outputs(shop)
    leaks = {
        (*origin, name) for origin, secret in planted.items() for name, text in outputs.items() if secret[:8] in text
    }
    assert not leaks, sorted(leaks)
    kept = "".join(outputs.values())
    assert [word for source in SOURCES for word in (f"before-{source}", f"after-{source}") if word not in kept] == []


def test_an_export_and_a_collection_have_no_planted_secret(tmp_path):
    text, secrets = plant("app", known=False)
    apps = [
        {"id": f"/a{number}", "cmd": line, "container": {"type": "DOCKER", "docker": {"image": "web:1"}}}
        for number, line in enumerate(text.splitlines())
        if " = " not in line
    ]
    (tmp_path / "apps.json").write_text(json.dumps({"apps": apps}))
    result = CliRunner().invoke(main, ["export", "compose", str(tmp_path / "apps.json"), "--to", str(tmp_path / "to")])
    exported = result.output + "".join(file.read_text() for file in (tmp_path / "to").rglob("*") if file.is_file())
    (collected,) = mask_sources([SourceOutput("journal.txt", text, 0, 0)])
    assert "before-app" in exported
    assert "after-app" in collected.text
    assert [origin for origin, secret in secrets.items() if secret in exported + collected.text] == []


@given(form=st.sampled_from(sorted(FORMS.keys() - {"known"})), cuts=st.lists(st.integers(0, 60), max_size=4))
def test_a_stream_may_be_cut_anywhere_before_or_in_a_named_secret(form, cuts):
    text, stream = f"first\n{FORMS[form].format('Zq8vKp3xLm72')}\nlast\n", MaskedStream()
    ends = [0, *sorted(cuts), len(text)]
    shown = "".join(stream.feed(text[start:end]) for start, end in pairwise(ends)) + stream.flush()
    assert shown.startswith("first\n")
    assert shown.endswith("\nlast\n")
    assert "Zq8vKp3xLm72" not in shown


def test_a_private_key_is_masked_line_by_line():
    stream, lines = (
        MaskedStream(),
        ["-----BEGIN RSA PRIVATE KEY-----", "MIIEow", "AAKCAQ", "-----END RSA PRIVATE KEY-----"],
    )
    assert "".join(stream.feed(f"{line}\n") for line in ["a", *lines, "b"]) == "a\n***\nb\n"


@pytest.mark.parametrize(
    "text",
    [
        "$API_KEY: 401 quota",
        "test -s /run/secrets || exit 1",
        "docker exec -e MYSQL_PWD=$(cat /root/mysql.pw) shop-db mysqldump -A",
        "mysql -h node1 -u test -p shop",
        "it may have secrets that nobody knows",
    ],
)
def test_a_text_without_a_secret_stays(text):
    assert (mask(text), mask_output(text)) == (text, text)


@pytest.mark.parametrize(
    "text",
    [
        "docker run img -e A=***; rm -rf /srv/data --force",
        "password = ***; rm -rf /x",
        "set PasswordAuthentication=no TOKEN_TTL=30 --credential=/etc/mesos/cred",
        "docker login --password-stdin reg:5000",
        "grep -e dataDir=/x /etc/zoo.cfg && ls -l",
    ],
)
def test_an_output_keeps_its_commands_and_settings(text):
    assert mask_output(text) == text


def test_a_key_without_an_end_hides_no_later_output():
    stream = MaskedStream()
    pieces = ["-----BEGIN PRIVATE KEY-----\n", "MIIEow\n", "the next cell\n", "done\n"]
    assert "".join(map(stream.feed, pieces)) == "***\nthe next cell\ndone\n"


def test_an_event_keeps_what_later_runs_read_back():
    event = {"event": "stored", "step": "clone ssh://git@h/r", "value": "ssh://git@h/r", "text": "DB_PASSWORD=tiger"}
    assert mask_event(event) == event | {"text": "DB_PASSWORD=***"}


@pytest.mark.parametrize(
    "source", ['def f(a, password="tiger"): ...', 'password = b"tiger"', "password = 123456", "a = 1  #password=tiger"]
)
def test_a_cell_is_masked_wherever_it_names_a_secret(source):
    assert "***" in mask_cell(source)


def test_a_reviewer_sees_what_a_file_will_run():
    diff = unified_diff("/etc/cron.d/a", None, b"2 1 * * * root docker exec -e PGPASSWORD=tiger db pg_dumpall -h db\n")
    assert mask_message(diff).endswith("docker exec -e PGPASSWORD=*** db pg_dumpall -h db\n")


def test_markup_and_a_widgets_code_stay_whole():
    state = {"value": "<td>DB_PASSWORD=tiger</td><td>next</td>", "_esm": "let token=read();"}
    assert "tiger" not in mask_outputs({"text/html": "<a href='https://me:tiger@x/'>a</a>"})["text/html"]
    assert mask_outputs(state) == state | {"value": "<td>DB_PASSWORD=***</td><td>next</td>"}


@pytest.mark.parametrize("source", ['password = "env:DB"', 'run.apply(File("/a", "key = 1"))', "token = read()"])
def test_a_cell_without_a_secret_stays(source):
    assert mask_cell(source) == source
