# Two commands do everything on a fresh machine: `make rollout` and `make test`.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

OLDEST := 3.15
# Debian's and Ubuntu's own `python3` is older.
PYTHON ?= $(if $(shell command -v python$(OLDEST)),python$(OLDEST),python3)
VENV := .venv
BIN := $(VENV)/bin
override LAB_SITE := $(or $(RUNBOOK_LAB_SITE),parameters/lab.yml)
SITE ?= $(LAB_SITE)
MODE ?= apply
NODES ?= 3
MINUTES ?= 10
SCENARIOS ?= 3000
HISTORIES ?= 300
AREA ?= all
SAMPLE ?= $(if $(filter arithmetic,$(AREA)),0,100)
JOBS ?= $(shell getconf _NPROCESSORS_ONLN)
PYTEST_FLAGS ?=
ifndef SEED
SEED := $(shell echo $$RANDOM)
endif

# Chromium without its user interface needs a third less processor time. Ubuntu has no package of it.
CHROMIUM = $$(apt-cache show chromium-headless-shell >/dev/null 2>&1 && echo chromium-headless-shell || echo chromium)

# Without compiled modules, each command, kernel and test process compiles pandas and others again, which takes seconds.
unexport PYTHONDONTWRITEBYTECODE

# Tests run without the caller's settings of Python, locale and terminal, which can hide a defect that a user would see.
# Targets for operators keep them. .ci/run has the same list.
INHERITED := PYTHON% LANG LANGUAGE LC_% TERM TERM_% COLORTERM COLUMNS LINES NO_COLOR FORCE_COLOR CLICOLOR% PY_COLORS TTY_%
CLEAN := env $(addprefix -u ,$(filter-out PYTHON,$(filter $(INHERITED),$(.VARIABLES))))
PYTEST = $(CLEAN) $(BIN)/pytest $(PYTEST_FLAGS)

# Takes words PROGRAM, PROGRAM:PACKAGE or FILE:PACKAGE. As root on Debian or Ubuntu what is missing is installed;
# elsewhere a line says what to install. Only the program sshd is needed, so a service that came with it is turned off.
# Those of Prometheus are masked first: they would listen on all addresses, and scrape this machine.
define need
@missing=; for word in $(1); do command -v "$${word%:*}" >/dev/null || [ -f "$${word%:*}" ] || missing+=" $${word#*:}"; done; \
	if [ -z "$$missing" ]; then :; \
	elif [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null; then \
		echo "installing$$missing"; apt-get -qq update; \
		for package in $$missing; do \
			if [[ $$package = prometheus* && -d /run/systemd/system ]]; then systemctl mask "$$package.service"; fi; done; \
		DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends $$missing >/dev/null; \
		if [[ $$missing = *openssh-server* && -d /run/systemd/system ]]; then systemctl disable --now ssh.socket ssh.service; fi; \
	else echo "programs are missing: install$$missing and run make again" >&2; exit 1; fi
endef
QUICK_PROGRAMS := dash git ssh:openssh-client
SERVERS := /usr/sbin/sshd:openssh-server java:default-jre-headless /usr/share/java/zookeeper.jar:libzookeeper-java
ALL_PROGRAMS = $(QUICK_PROGRAMS) $(SERVERS) $(CHROMIUM) shellcheck busybox:busybox-static jq age openssl curl rclone \
	createrepo_c:createrepo-c rpmbuild:rpm ip:iproute2 unshare:util-linux prometheus prometheus-node-exporter

# Passes on the output of a rollout, whose last line is its record. It outlives Ctrl-C, after which that line still comes.
# Hints go to standard error, because scripts read that last line.
define with_report
{ trap '' INT; record=; while IFS= read -r line; do printf '%s\n' "$$line"; record=$$line; done; \
	[ ! -f "$$record/report.html" ] || printf '\nreport: %s\n' "$$record/report.html" >&2; }
endef

.PHONY: help
help: ## show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: environment
environment: $(VENV)/.ready ## the Python environment in .venv, exactly as in requirements.lock

$(VENV)/.ready: requirements.lock pyproject.toml rehearsal/pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < tuple(map(int, "$(OLDEST)".split("."))))' || { \
		echo "runbook needs Python $(OLDEST) or later, and $(PYTHON) is $$($(PYTHON) -V 2>&1): name another with PYTHON=" >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip' 2>/dev/null || { \
		if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null; then apt-get -qq update; \
			DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends python$(OLDEST)-venv >/dev/null; \
		else echo "Python's venv module is missing: install python$(OLDEST)-venv and run make again" >&2; exit 1; fi; }
	@echo "making the Python environment in $(VENV) (up to a few minutes the first time)"
	@rm -rf $(VENV)
	@$(PYTHON) -m venv $(VENV)
	@awk '/^uv==/,!/\\$$/' requirements.lock > $(VENV)/uv.txt
	@$(BIN)/python -m pip install -q --require-hashes -r $(VENV)/uv.txt
	@index="$${PIP_INDEX_URL:-$$($(BIN)/python -m pip config get global.index-url 2>/dev/null || true)}"; \
	VIRTUAL_ENV=$(VENV) $${index:+env UV_DEFAULT_INDEX="$$index"} $(BIN)/uv pip install -q --compile-bytecode --require-hashes -r requirements.lock || { \
		echo "uv could not install the packages: trying pip" >&2; \
		$(BIN)/python -m pip install -q --require-hashes -r requirements.lock; }
	@$(BIN)/python -m pip install -q --no-deps --no-build-isolation -e . -e rehearsal
	@touch $@

.PHONY: lab-prerequisites
lab-prerequisites:
	@$(dir $(firstword $(MAKEFILE_LIST)))rehearsal/prerequisites.sh

# The first prerequisite of each target that destroys what the user has on the lab.
.PHONY: new-nodes
new-nodes: lab-prerequisites
	@echo "This recreates the lab's nodes, which lose their data. Afterwards, \`make down rollout\` gives you a new lab."

.PHONY: lab
lab: lab-prerequisites environment ## the rehearsal cluster on this machine
	$(BIN)/runbook lab up --nodes $(NODES)

# `lab` has just written LAB_SITE, so that file is known to describe the lab. Any other SITE is asked at its gates.
.PHONY: rollout
rollout: lab ## roll out every chapter on the lab and leave a record in outputs/
	@$(BIN)/runbook rollout $(SITE) --mode $(MODE) $(if $(filter $(abspath $(SITE)),$(abspath $(LAB_SITE))),--yes) | $(with_report)
	@echo "next:   $(BIN)/runbook status $(SITE)" >&2

.PHONY: check
check: environment ## formatting, lint, types, import layers, declared dependencies, dead code
	@$(MAKE) --no-print-directory -j 2 check-types check-others

.PHONY: check-types check-others
check-types:
	$(BIN)/mypy -p runbook -p rehearsal

check-others:
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/lint-imports
	$(BIN)/deptry .
	$(BIN)/vulture

.PHONY: quick-programs
quick-programs:
	$(call need,$(QUICK_PROGRAMS))

.PHONY: test
test: quick-programs check ## the checks and the quick tests; needs no root, Docker, conda or browser
	$(PYTEST) -n $(JOBS) -m 'not integration and not long and not lock' tests/simulation tests/unit rehearsal/tests/unit

# Client libraries of other projects for the contract tests. The file explains why they are installed separately.
$(VENV)/.third-party: rehearsal/tests/contract/third_party/requirements.txt | $(VENV)/.ready
	@$(BIN)/python -m pip install -q --no-deps --no-build-isolation --require-hashes -r $<
	@touch $@

# Only a test with the mark `flaky` and its reason is repeated (tests/support/reruns.py); its first failure is shown.
# The tests on nodes run in one process, and all others, which often wait, in two more.
.PHONY: test-integration
test-integration: new-nodes lab $(VENV)/.third-party ## the tests on the lab, with real servers and in a browser; recreates the lab's nodes
	$(call need,$(ALL_PROGRAMS))
	$(PYTEST) --rerun-show-tracebacks -rfEsR --durations 15 -n 3 --no-loadscope-reorder -m 'integration and not long and not lock' \
		tests/lab tests/unit tests/simulation rehearsal/tests/unit tests/browser tests/contract rehearsal/tests/contract

.PHONY: docs
docs: environment ## the documentation site, in build/docs
	$(BIN)/sphinx-build -q -W --keep-going -j auto -c docs -d build/doctrees . build/docs
	@echo "open build/docs/index.html"

.PHONY: translations
translations: environment ## the notebooks in notebooks/zh, from notebooks/ and the texts beside them
	$(BIN)/python -m docs.translations

.PHONY: screenshots
screenshots: lab ## the pictures of the documentation, from the lab
	$(call need,chromium)
	$(BIN)/python -m docs.screenshots $(SITE)

.PHONY: example
example: new-nodes lab ## renew the record in outputs/example; recreates the lab's nodes, which lose their data
	$(call need,unshare:util-linux mount hostname)
	$(BIN)/python -m docs.example

.PHONY: transcripts
transcripts: new-nodes lab ## renew the output in the guides, or of SCENES; recreates the lab's nodes, which lose their data
	$(call need,unshare:util-linux mount hostname age createrepo_c:createrepo-c openssl ssh-keygen:openssh-client)
	$(BIN)/python -m docs.transcripts $(SCENES)

.PHONY: open
open: environment ## JupyterLab on copies of the notebooks, with a start page and a record
	$(BIN)/runbook open $(SITE)

.PHONY: notebooks
notebooks: environment ## JupyterLab on the notebooks of this checkout themselves
	$(BIN)/jupyter lab --notebook-dir=.

# The values of the mark `long(part=…)`.
PARTS := access backups changes chapters entries export failures guides layouts members readings rebuild routine servers sweep troubles variants
.PHONY: test-long
test-long: known-part new-nodes environment $(VENV)/.third-party ## one PART of the long tests; recreates the lab's nodes
	$(call need,$(ALL_PROGRAMS))
	$(PYTEST) --durations 15 -m 'long(part="$(PART)")'

.PHONY: known-part
known-part:
	@[ -n "$(filter $(PART),$(PARTS))" ] || { echo "name one of these with PART=: $(PARTS)" >&2; exit 1; }

# Contract tests come last: they use the lab's engine, which a test on nodes kills.
.PHONY: test-operations
test-operations: new-nodes environment $(VENV)/.third-party ## all those parts but the sweep; recreates the lab's nodes
	$(call need,$(ALL_PROGRAMS))
	$(PYTEST) --durations 15 -m 'long and not long(part="sweep")' \
		tests/browser tests/lab tests/unit tests/simulation tests/contract rehearsal/tests

.PHONY: sweep
sweep: new-nodes environment ## kill rollouts at many moments, and resume them; recreates the lab's nodes
	$(PYTEST) -m long tests/lab/test_resume.py

.PHONY: soak
soak: soak-simulation soak-lab soak-bank ## search for violations of the three promises: the three targets below, with one SEED (45 minutes)

.PHONY: soak-simulation
soak-simulation: environment ## run SCENARIOS scenarios and HISTORIES histories of the simulation, and check that it finds old defects
	$(CLEAN) $(BIN)/python -m tests.simulation --scenarios $(SCENARIOS) --seed $(SEED) --jobs $(JOBS)
	$(CLEAN) $(BIN)/python -m tests.simulation --subject history --scenarios $(HISTORIES) --seed $(SEED) --jobs $(JOBS)
	$(CLEAN) $(BIN)/python -m tests.simulation --defects --scenarios 2000 --seed 1 --jobs $(JOBS)

.PHONY: soak-lab
soak-lab: lab ## random commands and faults on the lab for MINUTES, judged by an independent observer
	$(CLEAN) $(BIN)/python -m tests.soak --seed $(SEED) --minutes $(MINUTES)

.PHONY: soak-bank
soak-bank: environment ## back up and restore real MySQL and MariaDB among clients for MINUTES, and check that this finds old defects
	$(call need,unshare:util-linux git)
	$(CLEAN) $(BIN)/python -m tests.soak.bank --seed $(SEED) --minutes $(MINUTES)
	$(CLEAN) $(BIN)/python -m tests.soak.bank --defects --seed 1

$(VENV)/.mutation: tests/mutation/requirements.txt | $(VENV)/.ready
	@$(BIN)/python -m pip install -q --no-deps --require-hashes -r $<
	@touch $@

.PHONY: mutation
mutation: quick-programs environment $(VENV)/.mutation ## how many of SAMPLE small faults in the safety code the quick tests catch; AREA=arithmetic tries all in a quorum's counts
	$(CLEAN) $(BIN)/python -m tests.mutation --area $(AREA) --sample $(SAMPLE) --seed $(SEED)

# The seed is fixed, so that a second run cannot pass by drawing other scenarios. Each stage gets new nodes,
# because an interrupted or failed test can leave them in any state.
STAGES = test test-integration $(PARTS) soak-simulation soak-lab soak-bank
target-of = $(if $(filter $(1),$(PARTS)),test-long PART=$(1),$(1))
soak-simulation-options = SEED=$(SEED) SCENARIOS=$(SCENARIOS)
soak-lab-options = SEED=$(SEED) MINUTES=$(MINUTES)
soak-bank-options = SEED=$(SEED) MINUTES=$(MINUTES)
.PHONY: test-all
test-all: SEED = 1
test-all: new-nodes environment ## all tests and the soak (hours), continuing where it stopped; recreates the lab's nodes
	@$(CLEAN) $(BIN)/python -m tests.stages --before down $(foreach stage,$(STAGES),"$(strip $(call target-of,$(stage)) $($(stage)-options))")

# One lock for every system: markers choose where they differ.
.PHONY: lock
lock: environment ## write requirements.lock from pyproject.toml, and check that its pins can be installed
	$(BIN)/uv pip compile -q --universal --fork-strategy fewest --python-version $(OLDEST) --upgrade --generate-hashes --strip-extras --no-header \
		--no-annotate --extra test --extra build --extra docs --extra query --extra fleet -o requirements.lock pyproject.toml rehearsal/pyproject.toml
	$(PYTEST) -m lock tests/unit/project/test_environment.py

.venv-bench/.ready: benchmarks/requirements.txt
	@$(PYTHON) -m venv .venv-bench
	@.venv-bench/bin/python -m pip install -q -r $<
	@touch $@

.PHONY: bench
bench: environment .venv-bench/.ready ## benchmarks against other tools (their own environment in .venv-bench)
	$(call need,jq skopeo $(SERVERS))
	$(BIN)/python -m benchmarks.converge
	$(BIN)/python -m benchmarks.wan
	$(BIN)/python -m benchmarks.mesos_tables
	$(BIN)/python -m benchmarks.frames
	$(BIN)/python -m benchmarks.site_load
	$(BIN)/python -m benchmarks.board
	$(BIN)/python -m benchmarks.registry_catalog
	$(BIN)/python -m benchmarks.registry_retention
	$(BIN)/python -m benchmarks.backup_znodes
	$(BIN)/python -m benchmarks.backup_registry
	$(BIN)/python -m benchmarks.many_sites
	$(BIN)/python -m benchmarks.records

.PHONY: down
down: environment ## take the rehearsal cluster down
	$(BIN)/runbook lab down
