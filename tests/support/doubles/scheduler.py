"""A double of Dask's client, for tests of what the command decides. `fleet/test_commands.py` uses the real one."""

from concurrent.futures import Future
from types import SimpleNamespace

import msgspec

from runbook.fleet import station
from runbook.fleet.job import SiteAnswer, SiteJob
from runbook.fleet.results import SiteResult

SOFTWARE = station.software()
OK, FAILED = SiteAnswer(result=SiteResult("ok", 0)), SiteAnswer(error="refused")


class Task(Future):
    def release(self):
        """Dask's futures have this."""


class Scheduler:
    """Stands for the client. Its workers answer each job with `answer(job)`, or not at all if that returns None."""

    status = "running"

    def __init__(self, answer, *workers):
        self.answer, self.jobs, self.beat = answer, [], 0
        self.scheduler = SimpleNamespace(identity=None)
        self.workers = {f"tls://{worker['name']}:1": worker for worker in workers}

    def subscribe_topic(self, topic, handler):
        """No chapter is announced."""

    def sync(self, identity, **_):
        self.beat += 1
        return {"workers": {address: {"last_seen": self.beat} | data for address, data in self.workers.items()}}

    def run(self, function, *_, workers, **__):
        if any(self.workers[address].get("is_cut_off") for address in workers):
            raise TimeoutError
        return {address: self.workers[address] for address in workers}

    def submit(self, function, encoded, workers, allow_other_workers, **_):
        assert not allow_other_workers
        job, task = msgspec.json.decode(encoded, type=SiteJob), Task()
        self.jobs.append((job, self.workers[workers[0]]["name"]))
        answer = self.answer(job)
        if isinstance(answer, Exception):
            task.set_exception(answer)
        elif answer is not None:
            task.set_result(msgspec.json.encode(answer))
        return task


def worker(name, **more):
    described = {"station": name, "machine": name, "listening": [], "loaded": SOFTWARE, "installed": SOFTWARE}
    return {"name": name, "status": "running", "nthreads": 1, "resources": {}} | described | more
