"""Take the same apps through a start, a crash, a failing check and an update on each platform."""

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from rehearsal import Lab, image
from rehearsal.archive import Entry, pack, tree
from rehearsal.waiting import concurrently, until
from runbook.export import run
from runbook.export.model import SANDBOX
from runbook.export.reading import sources
from runbook.export.report.result import ExportReport
from runbook.services.marathon.apps.deployments import follow
from runbook.services.marathon.client import Marathon
from runbook.site import Site
from runbook.site.source import ParameterFile
from tests.lab.kubernetes.cluster import Cluster
from tests.lab.probe_app import definitions
from tests.lab.probe_app.definitions import FILE_PORT, FILE_SERVER, FILES, IMAGE, PREFIX, UPDATED, Json
from tests.lab.probe_app.platforms import Facts, OnCompose, OnKubernetes, OnMarathon, Platform

DEADLINE = 400
OFFERED_PORTS = range(8900, 9000)


class Trial:
    """After `run`, `facts[platform][app, stage]` has what each instance saw, and `reports[target]` the report."""

    def __init__(self, lab: Lab, site: Site, cluster: Cluster, marathon: Marathon, directory: Path) -> None:
        self.lab, self.site, self.cluster, self.marathon = lab, site, cluster, marathon
        self.volume = directory / "volume"
        taken = {port for task in marathon.tasks() for port in task["ports"]}
        self.apps = definitions.for_the_lab(str(self.volume), min(set(OFFERED_PORTS) - taken))
        self.later = definitions.of_later_releases()
        self.targets = {
            "kubernetes": OnKubernetes(cluster, directory / "kubernetes"),
            "compose": OnCompose(lab, directory / "compose"),
        }
        self.platforms: dict[str, Platform] = {"marathon": OnMarathon(lab, marathon), **self.targets}
        self.facts: dict[str, dict[tuple[str, str], list[Facts]]] = defaultdict(dict)
        self.reports: dict[str, ExportReport] = {}

    def run(self) -> None:
        """Run all stages, and remove the apps."""
        with self._installed(), ExitStack() as cleanup:
            for name in self.site.apps:  # they may all be on one slave, and leave no room there
                cleanup.callback(self._scale, name, self.marathon.app(name)["instances"])
                self._scale(name, 0)
            cleanup.callback(self._remove_from_marathon)
            for target in self.targets.values():
                cleanup.callback(target.remove)
            follow(self.marathon, self.marathon.put(self.apps["fixed"]))  # before another app gets its port by chance
            for app in self.apps.values():
                self.marathon.put(app)
            self._observe_start("marathon")
            self._export()
            concurrently(self._observe_start, list(self.targets))
            concurrently(self._observe_failures, list(self.platforms))
            for name in UPDATED:
                self.marathon.put({**self.apps[name], "env": {"RELEASE": "2"}})
            self._observe_update("marathon")
            self._export()
            concurrently(self._observe_update, list(self.targets))

    @contextmanager
    def _installed(self) -> Iterator[None]:
        """Give all machines the image and the host volume; give the slaves the program, and a server of files."""
        engine, userland = self.lab.engine, self.site.image("userland")
        engine.client.images.load(userland.file.read_bytes())
        context = tree(Path(__file__).parent) | {f"files/{name}": Entry(FILES[name], 0o644) for name in FILES}
        image.build(engine, IMAGE, pack(context), {"BASE": userland.tag}, IMAGE, lambda stage: None)
        archive = self.volume.with_name("probe.tar")
        archive.write_bytes(b"".join(engine.client.api.get_image(IMAGE)))
        self.cluster.load_image(archive)
        fill = f"mkdir -p {self.volume} && echo rows > {self.volume}/table && chmod 640 {self.volume}/table"
        self.volume.mkdir()
        bind = [f"{self.volume}:{self.volume}"]
        engine.client.containers.run(userland.tag, ["sh", "-c", fill], volumes=bind, network_mode="none", remove=True)
        for worker in self.cluster.workers:
            self.cluster.on_node(worker, fill)
        install = f"""{fill} && docker load -i /root/probe.tar &&
            docker run --rm --net none -v /opt:/target --entrypoint cp {IMAGE} -a /opt/probe /target &&
            systemd-run --collect --unit probe-files /opt/probe/bin/httpd -f -p {FILE_PORT} -h /opt/probe/files"""
        remove = f"""systemctl stop probe-files; rm -rf /opt/probe /root/probe.tar /tmp/probe.* {self.volume}
            docker ps -aq --filter ancestor={IMAGE} | xargs -r docker rm -f; docker rmi {IMAGE}"""
        packed = pack({archive.name: Entry(archive.read_bytes(), 0o600)})
        try:
            for node in self.lab.nodes:
                engine.client.api.put_archive(node.container, "/root", packed)
                output = self.lab.exec(node, install)
                assert output.status == 0, output.stderr
            yield
        finally:
            concurrently(lambda node: self.lab.exec(node, remove), self.lab.nodes)

    def _scale(self, name: str, instances: int) -> None:
        follow(self.marathon, self.marathon.scale(name, instances))

    def _remove_from_marathon(self) -> None:
        ids = [app["id"] for app in self.apps.values() if self.marathon.find(app["id"])]
        for change in [self.marathon.delete(id, force=True) for id in ids]:
            follow(self.marathon, change)

    def _export(self) -> None:
        for name, target in self.targets.items():
            content = sources.of_site(self.site)
            content.items = [item for item in content.items if item.id.startswith(f"/{PREFIX}")]
            content.add(list(self.later.values()), ParameterFile(Path("later.json")))
            target.directory.mkdir(exist_ok=True)
            (target.directory / "decisions.yml").write_text(json.dumps(self._decisions(name)))
            report = run.export(name, content, target.directory)
            self.reports.setdefault(name, report)
            target.apply(report)

    def _decisions(self, target: str) -> Json:
        server = "files" if target == "compose" else self.lab.nodes[0].address
        decisions: Json = {
            "base_image": IMAGE,
            "fetch_image": IMAGE,
            "all_apps": {"replace": {FILE_SERVER: f"{server}:{FILE_PORT}"}},
            "apps": {
                f"/{PREFIX}kept-host": {"host_network": True},
                f"/{PREFIX}decided-user": {"user": "65534:65534"},
                f"/{PREFIX}universal": {"may_be_empty": [f"{SANDBOX}/data"]},
            },
        }
        if target == "kubernetes":
            decisions["nodes"] = {self.marathon.tasks(f"/{PREFIX}files")[0]["host"]: self.cluster.workers[1]}
        return decisions

    def _await[T](self, platform: str, claim: str, probe: Callable[[], T | None]) -> T:
        try:
            return until(probe, seconds=DEADLINE, pause=1)
        except TimeoutError:
            raise AssertionError(f"{platform}: expected that {claim}\n{self.platforms[platform].state()}") from None

    def _observe(self, name: str, app: str, stage: str, is_due: Callable[[Facts], bool] = bool) -> None:
        """Wait until all instances have reported, and keep their facts with those that are seen from outside."""
        platform, definition = self.platforms[name], (self.apps | self.later)[app]

        def reported() -> list[Facts] | None:
            instances = platform.instances(app)
            is_complete = len(instances) == definition["instances"] and all(instances)
            return instances if is_complete and all(map(is_due, instances)) else None

        instances = self._await(name, f"all instances of {app} run after the {stage}", reported)
        shared = {"identities": str(len({facts.pop("$IDENTITY", "") for facts in instances}))}
        nodes = Counter(facts.pop("node") for facts in instances)
        if "constraints" in definition:
            shared["instances per node"] = str(sorted(nodes.values()))
        if app != "none":
            shared["answer to a client"] = self._await(name, f"{app} answers", lambda: platform.get(app, "/"))
        self.facts[name][app, stage] = [facts | shared for facts in instances]

    def _observe_start(self, name: str) -> None:
        for app in self.apps if name == "marathon" else self.apps | self.later:
            self._observe(name, app, "start")
        # Failures are ignored until a check has passed.
        self._await(name, "a check passes", lambda: self.platforms[name].is_healthy("checked"))

    def _observe_failures(self, name: str) -> None:
        self._observe_failure(name, "plain", "crash", "/cgi-bin/crash")
        self._observe_failure(name, "checked", "failing check", "/cgi-bin/sicken")

    def _observe_failure(self, name: str, app: str, stage: str, path: str) -> None:
        platform = self.platforms[name]
        (before,) = self.facts[name][app, "start"]

        def is_settled(facts: Facts) -> bool:
            is_left_alone = app == "checked" and isinstance(platform, OnCompose) and platform.tolerates_failures(app)
            return is_left_alone or facts["start"] != before["start"]

        platform.get(app, path)
        self._observe(name, app, stage, is_settled)
        (after,) = self.facts[name][app, stage]
        after["restarted"] = str(after["start"] != before["start"])
        after["new task id"] = str(after["$MESOS_TASK_ID"] != before["$MESOS_TASK_ID"])

    def _observe_update(self, name: str) -> None:
        for app in reversed(UPDATED):
            # Its port is taken on all slaves, and no task may end first (TaskReplaceActor.scala).
            is_stuck = (name, app) == ("marathon", "fixed")
            self._observe(name, app, "update", bool if is_stuck else lambda facts: "$RELEASE" in facts)
