"""Parameters, adopt, masking and export agree on what a secret is."""

import json
from pathlib import Path

import pytest

from runbook.secrets import literals, mask, mask_data, mask_message
from runbook.secrets.recognition import holds_secret, may_hold_secret
from runbook.services.common.daemon.hiding import hidden, shown
from runbook.site import Site
from runbook.site.declared import DaemonRole
from runbook.site.declared_rules import SETTING_RULES, why_refused

SECRET = "q8Zr3LmXw7Tn2VbK5sYd9HcJ"
PAYLOADS = Path(__file__).parents[2] / "payloads"


@pytest.mark.parametrize(
    ("role", "name", "text"),
    [
        ("mesos_slave", "AWS_SECRET_KEY", SECRET),
        ("mesos_slave", "AWS_SECRET_ACCESS_KEY", f"/{SECRET}"),
        ("mesos_slave", "MYSQL_PW", SECRET),
        ("mesos_slave", "executor_environment_variables", json.dumps({"PATH": "/bin", "MYSQL_PW": SECRET})),
        ("mesos_slave", "docker_config", json.dumps({"auths": {"hub": {"auth": SECRET}}})),
        ("mesos_master", "modules", json.dumps({"parameters": [{"key": "api_token", "value": SECRET}]})),
        ("marathon", "http_endpoints", f"http://lb/events,https://chat.example.org/hooks/{SECRET}"),
        ("marathon", "reporter_datadog", f"https://example.org?apiKey={SECRET}"),
        ("marathon", "JAVA_OPTS", f"-Xmx1g -Dnewrelic.config.license_key={SECRET}"),
        ("marathon", "GITHUB", f"ghp_{SECRET}{SECRET}"),
        ("zookeeper", "DigestAuthenticationProvider.superDigest", f"super:{SECRET}"),
        ("docker", "http-proxy", f"http://me:{SECRET}@proxy"),
    ],
)
def test_a_secret_is_recognised_everywhere(role: DaemonRole, name: str, text: str) -> None:
    line = f"--{name}={text}"
    assert SETTING_RULES[role].looks_secret(name, text)
    assert may_hold_secret(name, text)
    assert any(SECRET in line[start:end] for start, end in literals.spans(line, ()))
    for output in (mask(line), mask_message(line), mask_data({name: text}), shown(hidden(name, text))):
        assert SECRET not in str(output)


@pytest.mark.parametrize(
    ("role", "name", "value"),
    [
        ("mesos_master", "credentials", "file:///etc/mesos/credentials"),
        ("mesos_master", "acls", '{"run_tasks": [{"principals": {"values": ["a"]}, "users": {"type": "ANY"}}]}'),
        ("mesos_master", "modules", '{"parameters": [{"key": "max_size", "value": "2MB"}]}'),
        ("mesos_slave", "credential", "/etc/mesos/credential"),
        ("mesos_slave", "jwt_secret_key", "/etc/mesos/jwt"),
        ("mesos_slave", "secret_resolver", "org_apache_mesos_VaultResolver"),
        ("mesos_slave", "isolation", "volume/secret,environment_secret,cgroups/cpu"),
        ("mesos_slave", "executor_environment_variables", '{"PATH": "/bin", "SSL_KEY_FILE": "/etc/key"}'),
        ("mesos_slave", "LIBPROCESS_SSL_KEY_FILE", "certs/node1-2016.key"),
        ("marathon", "mesos_authentication_secret_file", "/etc/marathon/secret"),
        ("marathon", "mesos_authentication_secret_file", "conf/marathon01.secret"),
        ("marathon", "ssl_keystore_path", "/etc/marathon/keys.jks"),
        ("marathon", "launch_token_refresh_interval", "30000"),
        ("marathon", "enable_features", "secrets,vips"),
        ("marathon", "http_endpoints", "http://bamboo:8000/api/marathon/event_callback"),
        ("marathon", "JAVA_OPTS", "-Djava.security.auth.login.config=/etc/jaas -Djmxremote.password.file=/etc/jmx"),
        ("marathon", "JAVA_OPTS", "-Djavax.net.ssl.keyStore=/etc/a.jks -Djdk.tls.ephemeralDHKeySize=2048"),
        ("zookeeper", "ssl.keyStore.passwordPath", "/etc/zookeeper/password"),
        ("zookeeper", "ssl.clientAuth", "need"),
        ("zookeeper", "authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        ("docker", "tlskey", "/etc/docker/key.pem"),
        ("docker", "labels", ["key=value", "auth=ldap"]),
        ("docker", "log-opts", {"syslog-tls-key": "/etc/docker/syslog01", "env": "A,B"}),
        ("docker", "log-opts", {"awslogs-credentials-endpoint": "/v2/credentials"}),
    ],
)
def test_real_settings_are_no_secrets(role: DaemonRole, name: str, value: object) -> None:
    assert why_refused(role, name, value) is None
    assert not SETTING_RULES[role].looks_secret(name, value)


def test_the_flags_of_a_real_mesos_are_no_secrets() -> None:
    paths = list(PAYLOADS.glob("mesos-0.28.0/three-masters/*_flags.json"))
    assert paths
    assert not any(holds_secret("", json.loads(path.read_text())) for path in paths)


@pytest.mark.parametrize("value", ['{"DB": "tiger"}', "https://chat.example.org/tiger", "-Dlicense=tiger"])
def test_a_person_may_declare_what_adopt_leaves_out(value: str) -> None:
    assert may_hold_secret("flag", value)
    assert not holds_secret("flag", value)


def test_an_app_with_a_likely_secret_loads_and_is_masked() -> None:
    text = "name: a\nhosts: [{name: a, address: 192.0.2.1, roles: [docker]}]\n"
    site = Site.parse(f"{text}apps: {{web: {{cmd: a, env: {{MYSQL_PW: {SECRET}}}}}}}", Path("site.yml"))
    assert SECRET not in site.to_json()


def test_only_a_flag_of_mesos_is_read_from_a_file() -> None:
    assert "file:///" in why_refused("mesos_slave", "credential", SECRET)[1]
    assert "mesos.slave.allowed_flags" in why_refused("mesos_slave", "DB_PASSWORD", SECRET)[1]


def test_base64_with_several_slashes_is_no_path() -> None:
    assert holds_secret("AWS_SECRET_ACCESS_KEY", "/k3Jd8s/Qp2LmZx9/Tr5VbN7wYc1/Hs4GfA6eUo0")
    assert not holds_secret("tlskey", "/opt/ACME/PKI/Production/DockerHosts/node1/key")
