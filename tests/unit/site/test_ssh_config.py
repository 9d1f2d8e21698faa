"""`ssh.config`: what is read from OpenSSH's configuration, compared with `ssh -G`."""

import getpass
import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from runbook.cli import main
from runbook.engine.modes import Mode
from runbook.errors import ParameterError
from runbook.hosts.ssh.login import Login
from runbook.operations.adopt import Access
from runbook.records import record
from runbook.site import Site, ssh_config
from runbook.site.ssh_config import SshConfig
from runbook.site.ssh_keywords import IGNORED, USED

CONFIGS = {
    "the first value counts": "Host node1\n User a\n Port 2201\nHost node*\n User b\n HostName %h.Example.org\n",
    "options before any Host": "User early\nHost *\n User late\n Port ssh\n",
    "names between patterns": "Host node2 node1 node1\n Port 2\nHost n*\n Port 3\n User a\nHost node1\n User b\n",
    "negated patterns": "Host node? !node2\n User a\nHost !node1\n User b\n",
    "Host is case-sensitive, and has no commas": "Host NODE1\n User a\nHost node1,node2\n Port 5\n",
    "quotes, comments": 'host=node1 # c\r\n\tUSER = "a b" # d\r\n IdentityFile /k\\ 1\n IdentityFile \'/k#"2\'\n',
    "files add up": "Host node1\n IdentityFile /a\n CertificateFile /c\nHost *\n IdentityFile /b\n IdentityFile /a\n",
    "keys of hosts": "Host node1\n HostKeyAlias One\n UserKnownHostsFile /a/%h /b/%r_%p_%k\n IdentitiesOnly yes\n",
    "Match host": "Host node1\n HostName 10.0.0.1\nMatch host 10.0.0.*\n User a\nMatch host node*\n Port 7\n",
    "Match originalhost": "HostName x\nMatch originalhost node1,!node2 user *\n Port 9\nMatch all\n User b\n",
    "Match user": "Host node1\n User a\nMatch user a\n Port 8\nMatch !user a localuser *\n Port 9\n",
    "Match exec": 'Match exec "test %n = node1"\n User a\nMatch !exec false\n Port 3\n',
    "Match final": "Match final host real\n User a\nHost node1\n HostName Real\nHost real\n Port 4\n",
    "Match canonical": "CanonicalizeHostname yes\nMatch canonical all\n User a\nMatch !canonical\n Port 6\n",
    "Include": "Include {d}/*.conf /no/such/file\nPort 1\nHost *\n User last\n",
    "Include in a block": "Host node2\n Include {d}/b.conf\n Port 2\nHost *\n Port 3\n",
    "ProxyJump before ProxyCommand": "Host node1\n ProxyJump u@j:2,k\nHost *\n ProxyCommand nc %h %p\n",
    "ProxyCommand none": "Host node1\n ProxyCommand none\nHost node*\n ProxyJump j\n",
    "ProxyJump none": "Host node1\n ProxyJump none\nHost node*\n ProxyJump j\n",
    "ProxyCommand as it is written": 'Host *\n ProxyCommand=nc "%h" %p # kept\n',
    "a former and a quoted keyword": 'IdentityFile2 /a\nIdentityFile /b\n"User" x\n',
    "options without effect": "IgnoreUnknown Fancy*\nFancyColours yes\nServerAliveInterval 5\nUser a\n",
}
MISTAKES = {
    "Prot 22": "unknown option",
    "Port 70000": "is not a port",
    "User": "no value",
    "User a b": "expected one value",
    'User "a': "a quote is not closed",
    "IdentitiesOnly maybe": "unknown value",
    "Match colour red": "is not supported",
    "Match host": "has no argument",
    "Match all host x": "cannot be combined",
    "HostName %x": "unknown token %x",
    "ProxyJump a:b:c": "is not a jump host",
    "ProxyJump bastion": "form a loop",
    "Include {config}": "included more than",
    "IdentityFile ${{RUNBOOK_NOT_SET}}/id": "RUNBOOK_NOT_SET is not set",
    "RevokedHostKeys /revoked": "not supported",
}


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(ssh_config, "SYSTEM", tmp_path / "system")
    (tmp_path / ".ssh").mkdir()
    return tmp_path / ".ssh" / "config"


def load(config: Path, text: str, own: dict[str, Any] | None = None, **ssh: Any) -> Site:
    config.write_text(text)
    host = {"name": "node1", "address": "10.0.0.1", "roles": ["docker"], "ssh": own or {}}
    data = {"name": "s", "ssh": {"config": str(config), **ssh}, "hosts": [host]}
    return Site.parse(json.dumps(data), config.parent / "site.yml")


def login(config: Path, text: str, own: dict[str, Any] | None = None, **ssh: Any) -> Login:
    return Login.of(load(config, text, own, **ssh).hosts[0])


def oracle(config: Path, alias: str) -> dict[str, list[str]]:
    printed = subprocess.run(["ssh", "-T", "-G", "-F", config, alias], check=True, capture_output=True, text=True)
    options: dict[str, list[str]] = {}
    for name, _, value in (line.partition(" ") for line in printed.stdout.splitlines()):
        options.setdefault(name.lower(), []).append(value)
    return options


@pytest.mark.parametrize("alias", ["node1", "node2"])
@pytest.mark.parametrize("case", CONFIGS)
def test_a_host_is_resolved_as_by_openssh(config: Path, tmp_path: Path, case: str, alias: str) -> None:
    (tmp_path / "a.conf").write_text("Host node1\n User included\nHost never\n")
    (tmp_path / "b.conf").write_text("IdentityFile /b\nHost *\n HostName from-b\nHost never\n")
    ours = login(config, CONFIGS[case].format(d=tmp_path), {"alias": alias})
    theirs = oracle(config, alias)
    assert [ours.address, ours.user, str(ours.port)] == theirs["hostname"] + theirs["user"] + theirs["port"]
    assert list(map(str, ours.identity_files)) == [name for name in theirs["identityfile"] if name[0] != "~"]
    assert list(map(str, ours.certificate_files)) == theirs.get("certificatefile", [])
    assert ours.identities_only == (theirs["identitiesonly"] == ["yes"])
    assert ours.host_key_alias == theirs.get("hostkeyalias", [None])[0]
    if "UserKnownHostsFile" in CONFIGS[case] and alias == "node1":
        assert list(map(str, ours.known_hosts_files[:2])) == theirs["userknownhostsfile"][0].split()
    proxy = SshConfig(config).options(alias).proxy
    expected = {name: theirs[name] for name in ("proxyjump", "proxycommand") if name in theirs}
    assert ({proxy.name: [proxy.text]} if proxy else {}) == expected
    assert ours.is_direct == (not expected)


def test_proxy_jump_none_leaves_a_later_proxy_command_in_effect(config: Path) -> None:
    """Builds of OpenSSH differ here, so `ssh -G` is no oracle: Debian's 9.2p1-2+deb12u6 drops the command."""
    ours = login(config, "Host node1\n ProxyJump none\nHost *\n ProxyCommand nc %h %p\n", {"alias": "node1"})
    proxy = SshConfig(config).options("node1").proxy
    assert proxy is not None
    assert (proxy.name, proxy.text, ours.is_direct) == ("proxycommand", "nc %h %p", False)


def test_every_option_of_the_installed_openssh_is_known(config: Path) -> None:
    config.touch()
    assert set(oracle(config, "node1")) <= USED | IGNORED


@pytest.mark.parametrize("line", MISTAKES)
def test_a_mistake_is_named_with_file_and_line(config: Path, line: str) -> None:
    with pytest.raises(ParameterError, match=MISTAKES[line]) as refused:
        load(config, f"# mine\nHost *\n  {line.format(config=config)}\n")
    assert [problem.place for problem in refused.value.problems] == [f"{config}:3"]


def test_a_file_that_others_can_write_is_refused(config: Path) -> None:
    config.touch()
    config.chmod(0o666)
    with pytest.raises(ParameterError, match="another user can write"):
        load(config, "")


def test_only_the_personal_file_may_be_missing(config: Path) -> None:
    text = "name: s\nhosts: [{name: a, address: a, roles: [docker]}]\nssh:\n  config: "
    assert Site.parse(text + "~/.ssh/config", Path("site.yml")).hosts[0].ssh.user == getpass.getuser()
    with pytest.raises(ParameterError, match=r"site.yml:4: ssh.config: .*/other cannot be read"):
        Site.parse(text + "~/.ssh/other", Path("site.yml"))


def test_includes_begin_in_the_ssh_directory_and_the_system_file_comes_last(config: Path, tmp_path: Path) -> None:
    (config.parent / "more").write_text("User a\n")
    (tmp_path / "system").write_text("User b\nPort 2\n")
    assert str(login(config, "Include more\n")) == "a@10.0.0.1:2"
    assert str(login(tmp_path / "other", "Include more\n")) == "a@10.0.0.1:22"


def test_only_the_first_jump_host_is_reached_by_its_own_proxy(config: Path) -> None:
    text = (
        "Host 10.*\n ProxyJump a,x@b:2\nHost a\n HostName a.example\n ProxyJump outer\n"
        "Host b\n ProxyJump unused\n Port 3\nHost *\n User u\n"
    )
    chain = "u@10.0.0.1:22 (by way of x@b:2 (by way of u@a.example:22 (by way of u@outer:22)))"
    assert str(login(config, text)) == chain


def test_fields_of_the_parameter_file_take_precedence(config: Path) -> None:
    text = "User a\nPort 2\nIdentityFile /a\nUserKnownHostsFile /k\nMatch user root\n HostName b\n ProxyCommand x\n"
    gateway = {"address": "g", "user": "j"}
    ours = login(config, text, {"port": 22}, user="root", key="/mine", known_hosts="/known", gateway=gateway)
    assert str(ours) == "root@b:22 (by way of j@g:2)"
    assert (ours.identity_files, ours.identities_only) == ((Path("/mine"),), True)
    assert (ours.known_hosts_files, ours.proxy, ours.advertised) == ((Path("/known"),), None, "10.0.0.1")


def test_without_the_parameter_no_configuration_is_read(config: Path) -> None:
    assert str(login(config, "User a\nNonsense\n", {"config": None})) == "root@10.0.0.1:22"


@pytest.mark.parametrize(("own", "ssh"), [({"alias": "a", "config": None}, {}), ({}, {"alias": "a"})])
def test_an_alias_without_effect_is_refused(config: Path, own: dict[str, Any], ssh: dict[str, Any]) -> None:
    with pytest.raises(ParameterError, match=r"ssh\.alias"):
        load(config, "", own, **ssh)


def test_the_record_has_the_route_without_the_text_of_a_command(config: Path, tmp_path: Path) -> None:
    text = "Host 10.*\n User a\n ProxyJump j\nHost j\n ProxyCommand connect --password hunter2 %h\n"
    site = load(config, text)
    journal = (record.begin(tmp_path / "outputs", site, Mode.PLAN) / "journal.jsonl").read_text()
    route = json.loads(journal.splitlines()[0])["routes"]["node1"]
    assert (route["user"], route["jump"]["hostname"], route["jump"]["proxy"]) == ("a", "j", f"{config}:5")
    assert "hunter2" not in journal + repr(Login.of(site.hosts[0])) + str(Login.of(site.hosts[0]))


ALIASES = "Host Web_1\n HostName 10.0.0.1\nHost web2\n HostName 10.0.0.2\nHost Web_1 web2\n User deploy\n Port 2200\n"


def test_init_finds_aliases_and_leaves_the_login_to_the_configuration(config: Path, tmp_path: Path) -> None:
    config.write_text(ALIASES)
    result = CliRunner().invoke(main, ["init", str(tmp_path / "mine"), "--hosts", "Web_1", "--hosts", "10.0.0.2"])
    assert result.exit_code == 0, result.output
    hosts = Site.load(tmp_path / "mine" / "parameters" / "mine.yml").hosts
    assert [str(Login.of(host)) for host in hosts] == ["deploy@10.0.0.1:2200", "deploy@10.0.0.2:2200"]
    assert [(host.address, host.ssh.become) for host in hosts] == [("10.0.0.1", "sudo"), ("10.0.0.2", "sudo")]


def test_adopt_reaches_named_and_discovered_hosts_by_their_aliases(config: Path) -> None:
    config.write_text(ALIASES)
    access, addresses = Access().configured(config, ["Web_1"], {"user", "port"})
    hosts = access.site([*addresses, "10.0.0.2"]).hosts
    assert [str(Login.of(host)) for host in hosts] == ["deploy@10.0.0.1:2200", "deploy@10.0.0.2:2200"]
    assert access.parameters == {"config": "~/.ssh/config", "become": "sudo"}


def test_a_name_that_is_no_host_name_reaches_no_command(tmp_path: Path) -> None:
    config, asked = tmp_path / "config", tmp_path / "asked"
    config.write_text(f'Match exec "echo %h >> {asked}"\n User a\n')
    access = Access(config=config)
    assert access.of_host("two words") == access.of_host("node1") == {}
    assert asked.read_text() == "node1\n"


def test_a_host_is_not_compared_with_the_blocks_of_other_hosts(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config.write_text(
        "".join(f"Host node{number}\n User user{number}\n" for number in range(100)) + "Host *\n Port 2\n"
    )
    compared, matches = [], ssh_config.matches
    monkeypatch.setattr(ssh_config, "matches", lambda words, name: compared.append(words) or matches(words, name))
    options = SshConfig(config).options("node7")
    assert (options.user, options.port, compared) == ("user7", 2, ["node7", "*"])


# names from other files are no code


@pytest.mark.parametrize("user", ["$(id)", "`id`", "a;b", "a|b", "a>b", "${HOME}", "$HOME"])
def test_a_user_name_with_shell_syntax_is_refused(config: Path, user: str) -> None:
    for ssh in ({"user": user}, {"gateway": {"address": "bastion", "user": user}}):
        with pytest.raises(ParameterError, match="is not a user name"):
            load(config, "", **ssh)


@pytest.mark.parametrize("line", ["ProxyCommand true %r@%h", "ProxyJump %r@jump", 'Match exec "true %r"'])
@pytest.mark.parametrize("user", ["a,b", "machine$", "~a"])
def test_a_token_inserts_only_a_literal_word(config: Path, line: str, user: str) -> None:
    assert login(config, "", user=user).user == user
    with pytest.raises(ParameterError, match="%r would put"):
        load(config, line, user=user)


def test_a_user_of_a_domain_reaches_the_proxy_command(config: Path) -> None:
    proxy = login(config, "ProxyCommand true %r", user="ann.b@example.org").proxy
    assert proxy is not None
    assert proxy.command == "true ann.b@example.org"


@pytest.mark.parametrize("token", "hkn")
def test_a_host_name_does_not_run_in_match_exec(config: Path, tmp_path: Path, token: str) -> None:
    config.write_text(f'Match exec "true %{token}"\n User a\n')
    name = f"$(touch {tmp_path}/ran)"
    assert SshConfig(config).user_of([name]) is None
    with pytest.raises(ParameterError, match="would put"):
        SshConfig(config).options(name)
    assert not (tmp_path / "ran").exists()
