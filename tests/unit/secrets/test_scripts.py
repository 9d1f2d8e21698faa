"""`mask_script` keeps every command and no password; `mask` and the export know the same programs."""

import json
import re
import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st
from nbformat.v4 import new_code_cell, new_notebook, new_output

from runbook.run.cells.masking import serialize
from runbook.secrets import literals, mask
from runbook.secrets.cells import GUARD, mask_cell
from runbook.secrets.masking import has_secret_syntax
from runbook.secrets.scripts import mask_script

PASSWORD = "Kq7vZr3Lm"
BY_PROGRAM = [
    "mysql -e 'show processlist;' -uroot -p{}",
    "mysql -u root \\\n  -p{} -e 'select 1'",
    "mysqlcheck -vp{} --all-databases",
    "curl -su {} http://localhost/",
    "curl --user={} http://localhost/",
    "docker login -p{} registry",
    "sshpass -p {} ssh -p 22 node1",
    "redis-cli -h db -a {} ping",
    "ldapsearch -xw {}",
    "rabbitmqctl add_user me {}",
    "echo {} | docker login -u ci --password-stdin",
    "echo {} | sudo -S true",
]
BY_SYNTAX = [
    "serve --password {} --port 1",
    "docker exec -ite A={} db true",
    "DB_PASSWORD={} serve",
    "export A={}",
    "aws configure set aws_secret_access_key {}",
    "printf '%s\\n' {} |\n  docker exec -i db chpasswd",
    "x=$(mysql -p{} -e 'select 1')",
    'echo "`mysql -p{}`"',
    "PASSWORD=$(echo {}) serve",
    "diff <(mysql -p{}) old",
    "ssh node1 DB_PASSWORD={} serve",
]
HARMLESS = [
    'grep -c "password=" settings',
    "rm -f ~/credentials ~/notes",
    "rm credentials notes",
    "# as in <<NOTES\ntrue",
    "echo $((1<<bits)) ${a#b} $#",
    "grep 'BEGIN RSA PRIVATE KEY-----' key",
    "find /var/lib/mysql -print",
    "journalctl -u docker -p err",
    "docker run -u web -p 80:80 image",
    "printf '%s' \"$output\" | base64",
    "case a in a) ls;; esac",
]
SHELLS = ["sh -c ", "sudo bash -lc ", "ssh -p 22 node1 ", "docker exec -e A=b db sh -c ", "su - me -c ", "eval "]
QUOTINGS = st.sampled_from([shlex.quote, lambda text: '"' + re.sub(r'(["$`\\])', r"\\\1", text) + '"'])


@pytest.mark.parametrize("command", [*BY_PROGRAM, *BY_SYNTAX])
def test_only_the_password_is_masked(command: str) -> None:
    script = f"cd /; {command} && rm -f old\nsync"
    assert mask_script(script.format(PASSWORD)) == script.format("***")


@pytest.mark.parametrize("command", BY_PROGRAM)
def test_outputs_and_the_export_have_the_same_rules(command: str) -> None:
    text = command.format(PASSWORD)
    assert PASSWORD not in mask(text)
    assert PASSWORD in [text[start:end] for start, end in literals.spans(text, ())]


def test_a_printed_password_may_have_the_operators_of_a_shell() -> None:
    assert mask("redis-cli -a x;y|z ping") == "redis-cli -a *** ping"


def test_these_rules_refuse_no_parameter_file_that_loaded_before() -> None:
    assert not any(has_secret_syntax(command.format(PASSWORD)) for command in BY_PROGRAM)


@pytest.mark.parametrize("script", HARMLESS)
def test_a_script_without_a_secret_is_unchanged(script: str) -> None:
    assert mask_script(f'{script}; rm -f old; echo "done"') == f'{script}; rm -f old; echo "done"'


@pytest.mark.parametrize(
    ("script", "masked"),
    [
        ("docker exec -e TERM=xterm db ls -l && rm -f a", "docker exec -e TERM=*** db ls -l && rm -f a"),
        ("sed -e s=a=b= f && rm -f a", "sed -e s=*** f && rm -f a"),
        ("sh -c 'PASSWORD=x run; rm a'", "sh -c 'PASSWORD=*** run; rm a'"),
        ('mysql -p"x$(cat /root/pw; rm -f a)y"', 'mysql -p"***$(cat /root/pw; rm -f a)***"'),
        ("export A=$(vault login x)", "export A=$(vault *** ***)"),
        ("mysql -p'a'\"b\"c db", "mysql -p'***' db"),
        (
            "mysql -e \"ALTER USER a IDENTIFIED BY 'b''c'; SELECT 1\"",
            "mysql -e \"ALTER USER a IDENTIFIED BY '***'; SELECT 1\"",
        ),
        ("""curl -d '{"env":{"A":"b"},"id":"/x"}' url""", """curl -d '{"env":{"A":"***"},"id":"/x"}' url"""),
        ('curl -d {"env":{"A":"b"}} url', 'curl -d {"env":{"A":"***"}} url'),
        ("echo 'export A=b' >> .profile", "echo 'export A=***' >> .profile"),
        ('echo user_super="a b" > jaas', 'echo user_super="***" > jaas'),
        ("true # it's mysql -px\nrm a", "true # it's mysql -p***\nrm a"),
        ("cat <<A <<-B\nx\nA\n\ty\n\tB\nrm a", "cat <<A <<-B\n‹content›\nA\n‹content›\n\tB\nrm a"),
        ("x=$(cat <<E\nit's\nE\n); rm a", "x=$(cat <<E\n‹content›\nE\n); rm a"),
        ("echo 'a\nb'\nmysql -px\necho 'c'", "echo 'a\nb'\nmysql -p***\necho 'c'"),
    ],
)
def test_a_mask_stays_within_its_word(script: str, masked: str) -> None:
    assert mask_script(script) == masked


@pytest.mark.parametrize(
    "script",
    [
        "mysql -p'a {}",
        "echo it's; mysql -p'a {}'",
        "echo it's; echo 'export A={}' >> .profile",
        "echo it's; cat <<E\n{}\nE",
        'echo "$(mysql -p{}',
        "echo '-----BEGIN PRIVATE KEY-----' >k\necho {} >>k\necho '-----END PRIVATE KEY-----' >>k",
        "$(" * 500 + "mysql -p{} " + ")" * 500,
        "mysql " + "-e 'a;' " * 5000 + "-p{}",
    ],
    ids=lambda script: script[:25],
)
def test_a_broken_or_extreme_script_has_no_password_and_keeps_the_lines_before(script: str) -> None:
    masked = mask_script(f"rm -f credentials old\n{script.format(PASSWORD)}")
    assert masked.startswith("rm -f credentials old\n")
    assert PASSWORD not in masked


@st.composite
def scripts(draw: st.DrawFn, depth: int = 0) -> str:
    """Return commands with passwords of the letters J, Q and Z, each followed by `rm marker`."""
    password = draw(QUOTINGS)("J" + draw(st.text("Q \"'\\;&|$#()<", max_size=5)) + "Z")
    command = draw(st.sampled_from([*BY_PROGRAM, *BY_SYNTAX, *HARMLESS])).replace("{}", password)
    if depth < 2 and draw(st.booleans()):
        command = draw(st.sampled_from(SHELLS)) + draw(QUOTINGS)(draw(scripts(depth + 1)))
    return command + draw(st.sampled_from([";", " && ", "\n", " | "])) + "rm marker"


@given(st.lists(scripts(), min_size=1, max_size=3).map("\n".join))
def test_every_command_stays_and_no_password(script: str) -> None:
    masked = mask_script(script)
    assert masked.count("rm marker") == script.count("rm marker")
    assert not set(masked) & set("JQZ")


@pytest.mark.parametrize(
    ("source", "masked"),
    [
        ('c.run_command("é; mysql -px", "db")  # why', "c.run_command('é; mysql -p***', \"db\")  # why"),
        ('s = ("mysql "\n     "-px")\nc.hosts().run(s)', "s = ('mysql -p***')\nc.hosts().run(s)"),
        ('c.run_command(f"mysql -px {name}")', "c.run_command('mysql -p*** ***')"),
        ('%time c.run_command("mysql -px db")', '%time c.run_command("mysql -p*** db")'),
        ('c.run_command(f"mysql -p{password}")', 'c.run_command(f"mysql -p{password}")'),
        ('print("the password is wrong")', 'print("the password is wrong")'),
    ],
)
def test_the_commands_of_a_cell_are_masked(source: str, masked: str) -> None:
    assert mask_cell(source) == masked


def test_the_copy_of_a_notebook_has_no_password_and_cannot_run_a_masked_command() -> None:
    source = f'chapter.run_command("mysql -p{PASSWORD}", 1 / 0)'
    error = new_output("error", ename="ZeroDivisionError", evalue="division by zero", traceback=[source])
    notebook = new_notebook(cells=[new_code_cell(source, outputs=[error]), new_code_cell('chapter.run_command("df")')])
    content = serialize(notebook).decode()
    assert PASSWORD not in content
    assert [cell["source"][0] for cell in json.loads(content)["cells"]] == [GUARD, 'chapter.run_command("df")']
    assert notebook.cells[0].source == source


@pytest.mark.parametrize(
    "script",
    ["find . -exec app password S3CRET \\;", "docker exec cat app password S3CRET", "curl http://u:a;S3CRET@h/"],
)
def test_no_other_word_turns_the_masking_off(script):
    assert "S3CRET" not in mask_script(script)


@pytest.mark.parametrize("cell", ['%%time\nc.run_command("export A=S3CRET; x")', "!mysql -pS3CRET"])
def test_a_cell_with_magics_is_masked(cell):
    assert "S3CRET" not in mask_cell(cell)
