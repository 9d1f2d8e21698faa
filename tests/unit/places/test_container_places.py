"""Each mount and each layer of a container is a place, and is data unless a rule says otherwise."""

import pytest

from runbook.hosts.facts import Found, Missing, Unknown
from runbook.hosts.facts.container_files import LayerChanges
from runbook.hosts.facts.fact import Fetched
from runbook.places.containers import name_owner, survey_containers
from runbook.places.files import is_disposable
from runbook.places.place import NoData
from tests.support.models.docker import running_docker
from tests.support.models.places import add_owner, bind, volume

ANONYMOUS = "a" * 64
SANDBOX = bind("/tmp/mesos/slaves/s/frameworks/f-1/executors/job/runs/r", "/mnt/mesos/sandbox")


def rules(host, container):
    return {str(place.described): place.rule for place in survey_containers(host.facts(), [container])}


def test_every_mount_is_a_place():
    host = running_docker().write(f"/var/lib/docker/volumes/{ANONYMOUS}/_data/a/b/c", "x")
    mounts = [
        *(bind("/srv/db"), bind("/srv/www", "/www", writable=False), volume("pages", "/pages"), SANDBOX),
        *(volume(ANONYMOUS, "/full"), volume("b" * 64, "/empty"), {"Type": "tmpfs", "Destination": "/scratch"}),
        *(bind("/", "/host"), bind("/var/run/docker.sock", "/docker.sock"), bind("/dev/sdb1", "/disk")),
        {"Type": "cluster", "Destination": "/csi"},
    ]
    assert rules(host, add_owner(host, "mesos-1", *mounts, app="/wiki")) == {
        "the container's own files": NoData.LOGS,
        "/srv/db": None,
        "/srv/www (read-only)": None,
        "Docker volume pages": None,
        "sandbox at /mnt/mesos/sandbox": NoData.SANDBOX,
        "anonymous volume at /full": None,
        "anonymous volume at /empty": NoData.EMPTY,
        "tmpfs at /scratch": NoData.MEMORY,
        "the host's /": NoData.HOST,
        "the host's /var/run/docker.sock": NoData.HOST,
        "unknown content of /dev/sdb1": None,
        "unknown cluster at /csi": None,
    }


@pytest.mark.parametrize(
    ("path", "is_data"),
    [
        *((path, True) for path in ("/opt/app/issues.sqlite", "/srv/uploads/1.png", "/etc/app.conf", "/data/7.log")),
        *((path, True) for path in ("/tmp/app.db", f"/tmp/kafka-logs/t-0/{0:020}.log", "/var/lib/logstash/queue")),
        *((path, True) for path in ("/db/shop/audit_log.frm", "/app/check_out.json")),
        *((path, False) for path in ("/var/log/app/20270109.log", "/app/server.log.1.gz", "/run/nginx.pid")),
        *((path, False) for path in ("/app/__pycache__/a.pyc", "/var/cache/yum/primary.sqlite", "/root/.bash_history")),
    ],
)
def test_which_files_of_a_layer_are_data(path, is_data):
    assert is_disposable(path) is not is_data


def test_a_layer_has_the_files_with_content_outside_of_its_mounts():
    host = running_docker()
    layer = {"/opt/tracker/db/issues": "rows", "/opt/started": "", "/data/hidden": "x", "/app.log": "line"}
    (place, _) = survey_containers(host.facts(), [add_owner(host, "db", bind("/srv/db"), layer=layer)])
    assert (place.files, str(place.described)) == (
        {"/opt/tracker/db/issues": 4, "/opt/started": 0},
        "the container's own files (/opt/tracker)",
    )
    assert place.with_disposable(("container:db:/opt",)).rule is NoData.DECLARED


def test_a_stopped_container_keeps_its_data_and_an_ended_task_does_not():
    host = running_docker().write("/srv/db/rows", "x").write(f"/var/lib/docker/volumes/{ANONYMOUS}/_data/a", "x")
    mounts, layer = (bind("/srv/db"), volume(ANONYMOUS, "/v")), {"/opt/rows": "x"}
    stopped = add_owner(host, "db", *mounts, layer=layer, ended=True)
    task = add_owner(host, "mesos-1", *mounts, layer=layer, ended=True, app="/db")
    job = add_owner(host, "mesos-2", *mounts, SANDBOX, layer=layer, ended=True)
    assert list(rules(host, stopped).values()) == [None, None, None]
    assert list(rules(host, task).values()) == [NoData.ENDED, NoData.LEFT_BEHIND, NoData.LEFT_BEHIND]
    assert list(rules(host, job).values()) == [NoData.ENDED, None, NoData.LEFT_BEHIND, NoData.SANDBOX]
    assert name_owner(job, {"f-1": "chronos"}) == "framework:chronos"


@pytest.mark.parametrize(("name", "app"), [("mesos-slave", ""), ("committed", "/wiki")])
def test_neither_a_name_nor_a_variable_alone_makes_a_task(name, app):
    assert name_owner(add_owner(running_docker(), name, app=app)) == f"container:{name}"


@pytest.mark.parametrize("answer", [Unknown("devmapper: no device"), {"/opt/\N{REPLACEMENT CHARACTER}": "A"}])
def test_a_layer_that_cannot_be_read_counts_as_data(answer):
    host = running_docker()
    container = add_owner(host, "db")
    host.given[LayerChanges(container.id)] = answer
    (place,) = survey_containers(host.facts(), [container])
    assert (place.is_data, bool(place.problem)) == (True, True)


def test_a_borrowed_volume_outlasts_its_borrower():
    host = running_docker().write(f"/var/lib/docker/volumes/{ANONYMOUS}/_data/a", "x")
    lender = add_owner(host, "store", volume(ANONYMOUS), ended=True)
    borrower = add_owner(host, "mesos-1", volume(ANONYMOUS), app="/db", HostConfig={"VolumesFrom": [lender.id]})
    _, place = survey_containers(host.facts(), [borrower])
    assert (place.is_data, place.volume.ends_with_container) == (True, False)


def test_a_database_keeps_its_whole_directory():
    host = running_docker()
    layer = {"/pg/base/1/2": "rows", "/pg/base/1/3": "", "/pg/pg_log/a.log": "line", "/app.log": "line"}
    (place,) = survey_containers(host.facts(), [add_owner(host, "db", layer=layer)])
    assert place.files == {"/pg/base/1/2": 4, "/pg/base/1/3": 0, "/pg/pg_log/a.log": 4}


def test_a_container_that_ends_during_the_survey_keeps_its_files():
    host = running_docker()
    container = add_owner(host, "db", layer={"/opt/rows": "x"})
    host.files = {}
    assert survey_containers(host.facts(), [container])[0].files == {"/opt/rows": None}


def test_an_excluded_layer_is_not_read():
    host = running_docker()
    container = add_owner(host, "db")
    host.given[LayerChanges(container.id)] = pytest.fail
    assert survey_containers(host.facts(), [container], unread=["container:*:layer"])[0].is_data


@pytest.mark.parametrize(
    ("fetched", "answer"),
    [
        (Fetched(0, "C /opt\nA /opt/two\nlines\n"), Found({"/opt": "C", "/opt/two\nlines": "A"})),
        (Fetched(0), Found({})),
        (Fetched(1, err="Error response from daemon: No such container: c"), Missing()),
        (Fetched(1, "A /x\n", "devmapper: no device"), Unknown("devmapper: no device")),
    ],
)
def test_the_answers_of_docker_diff(fetched, answer):
    assert LayerChanges.parse([LayerChanges("c")], fetched) == {LayerChanges("c"): answer}
