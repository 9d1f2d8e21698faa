"""Failures of the app /ticker."""

from functools import partial

from tests.lab.failures.desk import Desk
from tests.lab.failures.scene import SITE, Action, Notebook, Scene, declare, enter, in_turn
from tests.lab.troubles.apps import CHECK, SERVER, in_docker
from tests.soak.cluster import REGISTRY_PORT
from tests.soak.schedule import HOSTS
from tests.support.lab.asking import wait_for

APP = "/ticker"
GOOD = {"cmd": "while sleep 5; do date; done", "cpus": 0.05, "mem": 16, "instances": 1, "maxLaunchDelaySeconds": 5}
CRASH = "echo 'FATAL: cannot open /etc/ticker.conf' >&2; exit 3"
SLOW = {"cmd": f"sleep 10; {SERVER}", "healthChecks": [CHECK]}
DEPLOY = f"runbook operate app {SITE} -p app={APP} --mode apply"
IN_JUPYTER = Notebook("operations/app", {"app": APP, "mode": "apply"})


def send(desk: Desk, method: str, app: str, body: object = None) -> None:
    """Change an app without the runbook."""
    cluster = desk.cluster

    def is_accepted() -> bool:
        leader = next((host for host in HOSTS if cluster.leads(host, "marathon")), HOSTS[0])
        answer = cluster.request(method, cluster.url(leader, "marathon", f"/v2/apps{app}?force=true"), body)
        assert answer is None or answer.status_code not in (400, 422), answer.text
        return answer is not None and answer.status_code in (200, 201, 404)

    wait_for(is_accepted)


def read(desk: Desk, app: str = APP) -> dict:
    return (desk.cluster.marathon(f"/v2/apps{app}") or {}).get("app", {})


def runs(desk: Desk) -> bool:
    app = read(desk)
    return bool(app.get("tasksRunning")) and not app["deployments"] and app["cmd"] != CRASH


def put(**fields: object) -> Action:
    return lambda desk: send(desk, "PUT", APP, GOOD | fields)


def version(**fields: object) -> Action:
    return declare(apps__ticker=GOOD | fields)


def wait_until(condition: Action) -> Action:
    return lambda desk: wait_for(lambda: condition(desk))


def remove(desk: Desk) -> None:
    send(desk, "DELETE", APP)


def _declare_unknown_tag(desk: Desk) -> None:
    version(container=in_docker(f"{desk.cluster.addresses['node1']}:{REGISTRY_PORT}/ticker:2"))(desk)


start_good = in_turn(put(), wait_until(runs))
_of_the_app = partial(Scene, is_gone=runs, undo=remove)

SCENES = [
    _of_the_app(
        name="app-crashes",
        cause="The new version of /ticker cannot open /etc/ticker.conf, and exits with status 3.",
        state="/ticker is down: the good version is gone, and Marathon keeps trying the new one.",
        provoke=in_turn(start_good, version(cmd=CRASH)),
        run=DEPLOY,
        correct=version(),
    ),
    _of_the_app(
        name="app-image-missing",
        cause="The registry does not have the image ticker:2 of the new app /ticker.",
        state="/ticker was not created, and nothing was changed.",
        provoke=_declare_unknown_tag,
        run=IN_JUPYTER,
        correct=version(container=in_docker("lab/userland:1")),
    ),
    _of_the_app(
        name="app-has-no-room",
        cause="The new version of /ticker asks for 64000 MB of memory, which no slave has.",
        state="The former version of /ticker still runs, and the deployment waits; verify has changed nothing.",
        provoke=in_turn(start_good, version(mem=64000), put(mem=64000)),
        run=DEPLOY.replace("apply", "verify"),  # an apply would wait for five minutes
        correct=in_turn(version(mem=32), enter(DEPLOY)),
    ),
    _of_the_app(
        name="app-locked",
        cause="Someone else's deployment of /ticker cannot finish, and the gate for replacing it was not approved.",
        state="That deployment still waits, the former task runs, and the declared version was not deployed.",
        provoke=in_turn(start_good, put(mem=64000), version(mem=32)),
        run=f"{DEPLOY} --approve change-app --no-input",
    ),
    _of_the_app(
        name="app-deployment-interrupted",
        cause="The person stopped the cell while it waited for the deployment of /ticker.",
        state="Marathon goes on with the deployment, and nobody watches it.",
        provoke=version(**SLOW),
        run=IN_JUPYTER,
        stop_when=lambda desk: read(desk).get("tasksRunning"),
    ),
    _of_the_app(
        name="gate-refused",
        cause="The person answered no at the gate change-app.",
        state="/ticker was not changed, and its former version runs.",
        provoke=in_turn(start_good, version(mem=32)),
        run=DEPLOY,
        approves=False,
        is_gone=lambda desk: runs(desk) and read(desk)["mem"] == 32,
    ),
    _of_the_app(
        name="investigate-dying-app",
        cause="Each task of /ticker ends with status 127, because its program tickerd does not exist.",
        state="/ticker is down, and Marathon keeps restarting it; the investigation has changed nothing.",
        provoke=in_turn(
            start_good, put(cmd="exec tickerd"), wait_until(lambda desk: "lastTaskFailure" in read(desk)), version()
        ),
        run=Notebook("operations/investigate", {"app": APP, "mode": "verify"}),
        correct=start_good,
    ),
    Scene(
        name="revert-without-earlier-version",
        cause="Marathon has only one version of /ticker, so there is none to return to.",
        state="/ticker was not changed, and its only version runs.",
        provoke=in_turn(start_good, version()),
        run=Notebook("operations/app", {"app": APP, "action": "revert", "mode": "apply"}),
        correct=version(mem=32),
        is_gone=lambda desk: read(desk)["mem"] == 32,
        undo=remove,
    ),
    Scene(
        name="retire-declared-app",
        cause="/ticker is to be retired, but the parameter file still declares it.",
        state="/ticker was not deleted, and still runs.",
        provoke=in_turn(start_good, version()),
        run=f"{DEPLOY} -p action=retire",
        correct=declare(),
        is_gone=lambda desk: not read(desk),
        undo=remove,
    ),
    _of_the_app(
        name="app-dependency-missing",
        cause="The new app /ticker depends on /queue, which is neither declared nor in Marathon.",
        state="/ticker was not created, and nothing was changed.",
        provoke=version(dependencies=["/queue"]),
        run=DEPLOY,
        correct=version(),
    ),
    _of_the_app(
        name="app-definition-refused",
        cause="The new version of /ticker has minimumHealthCapacity 50, and Marathon accepts only 0 to 1.",
        state="/ticker was not changed, and its former version runs.",
        provoke=in_turn(start_good, version(upgradeStrategy={"minimumHealthCapacity": 50})),
        run=DEPLOY,
        correct=version(upgradeStrategy={"minimumHealthCapacity": 0.5}),
        is_gone=lambda desk: runs(desk) and read(desk)["upgradeStrategy"]["minimumHealthCapacity"] == 0.5,
    ),
]
