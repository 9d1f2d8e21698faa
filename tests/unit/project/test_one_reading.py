"""A host's processes, packages, units and containers are read in `runbook/facts/`, and no further module reads them."""

from __future__ import annotations

import re

from scripts_sent import strings_of_sh

READS = re.compile(r"/proc/|\brpm -[qV]|\bsystemctl (show|is-active|is-enabled)|\bdocker (info|inspect|ps|images)\b")

OWN_READERS = """
operations.adopt.survey
operations.backup.data.directory
operations.backup.znodes.scratch_zookeeper
operations.backup.software.archives
operations.backup.software.inventory
operations.backup.software.packages
operations.cluster_check.hosts
operations.collect.sources
operations.drills.faults
remote.probes
remote.ssh.shell
services.common.daemon.steps
services.common.daemon.drift
services.common.daemon.launch
services.common.logs
services.common.machines
services.docker.client
services.docker.diagnose
services.docker.restart
services.docker.settings
services.docker.tables
services.docker.workload
services.marathon.chapter
services.marathon.recovery
services.marathon.stalls
services.marathon.steps
services.mesos.chapter
services.mesos.forecast
services.mesos.packaging
services.mesos.reset
services.mesos.slave_info
services.mesos.workload
services.mysql.data_version
services.mysql.diagnose
services.mysql.host
services.mysql.scratch
services.overview.chapter
services.overview.checks
services.overview.host_report
services.overview.leftovers
services.registry.checks
services.registry.container
services.registry.garbage
services.registry.location
services.registry.replacement
services.registry.steps
services.registry.trust
services.syslog.steps
services.versions.docker_package
services.versions.inventory
services.versions.steps
services.zookeeper.boot
services.zookeeper.config
services.zookeeper.process
services.zookeeper.report
services.zookeeper.restart
steps.containers
steps.daemons
steps.images
steps.packages
steps.requirements
steps.saved
steps.services
steps.units
steps.yum
"""
"""The modules whose scripts read a host by themselves. Remove a module when it asks for facts instead; add none."""


def test_no_further_module_reads_a_host_by_itself() -> None:
    readers = {module for module, _, text in strings_of_sh() if READS.search(text)}
    assert {module for module in readers if not module.startswith("facts.")} == set(OWN_READERS.split())
