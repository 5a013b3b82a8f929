# The development tasks of votesync. `make` lists them.

SHELL := /bin/sh
.DEFAULT_GOAL := help

# The first Python that is new enough. To use another one: make PYTHON=/path/to/python
NEW_ENOUGH := import sys; sys.exit(sys.version_info < (3, 15))
PYTHON ?= $(shell for python in python3 python3.15 python; do \
  $$python -c '$(NEW_ENOUGH)' 2>/dev/null && { echo $$python; exit; }; done; echo python3)
VENV := .venv
BIN := ./$(VENV)/bin
# An older wheel is better than a newer source archive, which may need a compiler.
PIP := $(BIN)/python -m pip install --prefer-binary -qq --disable-pip-version-check --no-compile
# Python compiles what it imports and keeps the result, even where an image says otherwise.
unexport PYTHONDONTWRITEBYTECODE
# These files mark what has been installed into the virtual environment.
RUNS := $(VENV)/.votesync-runs
TESTS := $(VENV)/.votesync-tests
SERVERS := $(VENV)/.votesync-servers
FUZZES := $(VENV)/.votesync-fuzz
BENCHES := $(VENV)/.votesync-benches
DOCS_VENV := $(VENV)/docs-tools
BUILDS_DOCS := $(DOCS_VENV)/.installed
# The tools that check the page's scripts. Both run on Node.js, and depend on nothing but their own binaries.
BIOME_VERSION := 2.6.13
TYPESCRIPT_VERSION := 7.1.2
SCRIPT_TOOLS := $(VENV)/script-tools
SCRIPT_BIN := $(CURDIR)/$(SCRIPT_TOOLS)/node_modules/.bin
CHECKS_SCRIPTS := $(VENV)/.votesync-scripts-$(BIOME_VERSION)-$(TYPESCRIPT_VERSION)

# form takes longest, so it starts first.
CHECKS := form types lint imports
QUICK_SUITES := unit scenarios
SLOW_SUITES := released simulation component e2e
SUITES := $(QUICK_SUITES) $(SLOW_SUITES)
# What `make long` runs. Each is a target with its variables.
LONG := long-tests large-clusters 'tours WHOLE=1' docker-suite solutions crashes sim verdicts 'mutants QUICK=1' 'fuzz SECONDS=10' 'soak SECONDS=600'
LARGE_CLUSTERS := tests/e2e/docker/test_docker_sizes.py
PYTEST := $(BIN)/python -m pytest
# Tests of real processes mostly wait: four of them keep two cores busy. Quick tests are handed out in piles.
WORKERS = $(if $(filter released component e2e long-tests,$@),--numprocesses 4 --dist loadgroup,--numprocesses 2 --dist worksteal)

ENGINE ?= auto
JOBS ?= 2
BENCH ?= all
MARKS ?= not long

.PHONY: help venv demo check $(CHECKS) types-linux types-darwin scripts test smoke test-rest $(SUITES) tours long long-tests large-clusters docker-suite solutions crashes sim sim-long verdicts mutants cli-mutants fuzz soak docs python-api configuration pictures bench clean

help: ## List the targets
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-14s%s\n", $$1, $$2 }' \
	  $(firstword $(MAKEFILE_LIST))

##@ Start here

demo: $(RUNS) ## Start a cluster of five, watch it, kill the leader, verify the file, stop (ENGINE=local|docker)
	@$(BIN)/votesync demo vote dead-leader --auto --engine $(ENGINE) --directory votesync-demo

venv: $(TESTS) ## Create .venv with votesync and everything the tests need

$(RUNS): pyproject.toml
	@$(PYTHON) -c '$(NEW_ENOUGH)' 2>/dev/null || { \
	  echo "make: $(PYTHON) is missing or older than 3.15. Name a newer one: make PYTHON=/path/to/python3.15" >&2; exit 1; }
	@$(PYTHON) -c 'import venv, ensurepip' 2>/dev/null || { \
	  echo "make: this Python cannot create environments (venv or ensurepip is missing). Install them:" \
	    "sudo apt install $$($(PYTHON) -c 'import sys; print("python%d.%d-venv" % sys.version_info[:2])')" >&2; exit 1; }
	@echo "Creating $(VENV) (once)" >&2
	@$(PYTHON) -m venv $(VENV)
	@$(PIP) --editable . || { \
	  echo "make: the packages that votesync needs could not be installed. pip gives the reason above. For all of its output, run:" \
	    "$(BIN)/python -m pip install --prefer-binary --editable ." >&2; \
	  exit 1; }
	@touch $@

$(TESTS): $(RUNS) requirements-dev.txt
	@echo "Installing what the tests need (once)" >&2
	@$(PIP) --requirement requirements-dev.txt
	@touch $@

##@ For every change

test: $(TESTS) ## Run the checks, the quick suites and the smoke tests, with real clusters; about four minutes on two slow cores
	@$(BIN)/python -m tests.run_all check $(QUICK_SUITES) smoke

test-rest: $(TESTS) ## Run what else a change has to pass before it lands: scripts, docs, the slow suites and tours; about an hour
	@MARKS="not long and not smoke" $(BIN)/python -m tests.run_all scripts docs $(SLOW_SUITES) tours

check: $(TESTS) ## Lint, types, directions of imports, form of the code (alone: make lint, types, imports, form)
	@$(MAKE) -s --jobs 2 --keep-going $(if $(filter output-sync,$(.FEATURES)),--output-sync) $(CHECKS)

lint: $(TESTS)
	@$(BIN)/python -m ruff check .
	@$(BIN)/python -m ruff format --check .

types: types-linux types-darwin

types-linux: $(TESTS)
	@$(BIN)/python -m mypy --platform linux

types-darwin: $(TESTS)
	@$(BIN)/python -m mypy --platform darwin --cache-dir .mypy_cache/darwin

imports: $(TESTS)
	@$(BIN)/lint-imports --no-logo

form: $(TESTS)
	@$(PYTEST) tests/test_*.py

$(CHECKS_SCRIPTS): | $(RUNS)
	@command -v npm >/dev/null || { \
	  echo "make: the checks of the page's scripts need Node.js 26 or newer, and npm" >&2; exit 1; }
	@echo "Installing Biome and TypeScript (once)" >&2
	@npm install --prefix $(SCRIPT_TOOLS) --no-save --no-package-lock --ignore-scripts --no-audit --no-fund --loglevel error \
	  @biomejs/biome@$(BIOME_VERSION) typescript@$(TYPESCRIPT_VERSION)
	@touch $@

scripts: $(CHECKS_SCRIPTS) ## Lint and type-check the page's JavaScript, which needs Node.js (FIX=1 also formats it)
	@cd templates/page && "$(SCRIPT_BIN)/biome" check --error-on-warnings $(if $(FIX),--write) .
	@cd docs/site && "$(SCRIPT_BIN)/biome" check --error-on-warnings --indent-style=space --line-width=128 $(if $(FIX),--write) *.js
	@"$(SCRIPT_BIN)/tsc" --project templates/page

unit: ## Run one suite (the others: make released, scenarios, simulation, component, e2e)

$(SUITES): $(TESTS)
	$(PYTEST) $(if $(filter e2e,$@),tests/hosts tests/windows) tests/$@ -m "$(MARKS)" $(WORKERS)

smoke: $(TESTS) ## Run the tests of the slow suites that are marked as smoke
	$(PYTEST) $$(grep -rl --include 'test_*.py' mark.smoke tests) -m "smoke and not long" --numprocesses 2 --dist loadgroup

tours: $(TESTS) ## Use votesync as an ordinary user on each current engine, or on one: make tours ON=docker|rootless|userns|podman
	@$(BIN)/python -m tests.engines $(if $(WHOLE),whole-tour,tour) $(ON)

##@ Before a release

long: $(TESTS) ## Run all that a change need not pass: the targets below, one after the other; several hours on two cores
	@$(BIN)/python -m tests.run_all $(LONG)

$(SERVERS): $(TESTS) requirements-servers.txt
	@echo "Installing the servers that the long tests run (once)" >&2
	@$(PIP) --requirement requirements-servers.txt
	@touch $@

long-tests: $(SERVERS) ## Run the tests marked as long
	$(PYTEST) tests -m long --ignore tests/e2e/faults --ignore $(LARGE_CLUSTERS) $(WORKERS)

large-clusters: $(TESTS) ## Start 32 and 64 nodes on Docker, which leave no room for another test
	$(PYTEST) $(LARGE_CLUSTERS) -m long

docker-suite: $(TESTS) ## Run all Docker tests as an ordinary user on a current Docker, or on another engine: ON=podman
	@$(BIN)/python -m tests.engines suite $(or $(ON),docker)

solutions: $(TESTS) ## Measure how many wrong solutions of the assignment fail `votesync test`; needs Docker
	@$(BIN)/python -m tests.solutions --jobs $(JOBS)

crashes: $(TESTS) ## Kill a node at every write, sync and rename of a run, fail its disk there, damage every record
	$(PYTEST) tests/e2e/faults -m "" --numprocesses 2

sim: $(TESTS) ## Simulate 2,000 seeds, or replay one: make sim SEED=7 (COPIES=1: with copies and compaction)
	@$(BIN)/python -m tests.simulation $(if $(SEED),--seed $(SEED),--jobs $(JOBS)) $(if $(COPIES),--copies)

sim-long: SEEDS ?= $(shell date +%s)000:
sim-long: $(TESTS) ## Simulate new seeds for a while: make sim-long FOR=600 JOBS=2 SEEDS=100000:
	@$(BIN)/python -m tests.simulation --for $(or $(FOR),600) --jobs $(JOBS) --seeds $(SEEDS)

verdicts: $(TESTS) ## Check the four laws of verify on 5,000 simulated runs, or on some: make verdicts SEEDS=7:8
	@$(BIN)/python -m tests.simulation.verdicts --jobs $(JOBS) $(if $(SEEDS),--seeds $(SEEDS))

mutants: $(TESTS) ## Break one invariant after the other to see what notices; QUICK=1 simulates only what no test notices
	@$(BIN)/python -m tests.mutants --jobs $(JOBS) $(if $(QUICK),--quick)

$(FUZZES): $(TESTS)
	@echo "Installing Atheris (once)" >&2
	@$(PIP) 'atheris>=3.0'
	@touch $@

fuzz: $(FUZZES) ## Fuzz every decoder: make fuzz SECONDS=60 (each) TARGET=journal
	@$(BIN)/python tests/fuzz/fuzz.py --seconds $(or $(SECONDS),60) $(TARGET)

soak: $(TESTS) ## Put a cluster under load and faults, and watch its memory: make soak SECONDS=3600 SEED=1
	@$(BIN)/python -m tests.soak --seconds $(or $(SECONDS),3600) --seed $(or $(SEED),1)

##@ To look for a missing test

cli-mutants: $(TESTS) ## Show which generated mutants of the command line no quick test notices: ONLY=verify/ SEED=7 COUNT=200
	@$(BIN)/python -m tests.mutants.generated $(ONLY) $(if $(SEED),--seed $(SEED)) $(if $(COUNT),--count $(COUNT))

##@ Documentation

$(BUILDS_DOCS): docs/requirements.txt | $(RUNS)
	@echo "Installing Zensical (once)" >&2
	@$(BIN)/python -m venv $(DOCS_VENV)
	@$(DOCS_VENV)/bin/python -m pip install --prefer-binary -qq --disable-pip-version-check --no-compile --requirement $<
	@touch $@

docs: $(BUILDS_DOCS) ## Build the manual as a site with a search, in build/docs/site; a broken link fails it
	@mkdir -p build
	@$(BIN)/python -m docs.make_configuration --commands-page build/command-options.md
	@$(DOCS_VENV)/bin/python docs/make_site.py build/command-options.md

python-api: $(TESTS) ## Update docs/reference/python-api.md from the signatures and docstrings
	@$(BIN)/python -m docs.make_python_api

configuration: $(TESTS) ## Update docs/reference/configuration.md from the source
	@$(BIN)/python -m docs.make_configuration

pictures: $(TESTS) ## Redraw the pictures of the README from a real run
	@$(BIN)/python docs/make_pictures.py

$(BENCHES): $(RUNS)
	@echo "Installing what the benchmarks need (once)" >&2
	@$(PIP) --editable '.[bench]'
	@touch $@

bench: $(BENCHES) ## Compare with etcd, PySyncObj, Redis and NATS, and update the published figures (BENCH=compare|nodes|…)
	@bash tests/support/fetch_unstable.sh .servers etcd-server etcd-client nats-server
	PATH="$(CURDIR)/.servers/usr/bin:$(CURDIR)/.servers/usr/sbin:$$PATH" $(BIN)/python -m benchmarks $(BENCH)

clean: ## Remove what the other targets created
	rm -rf $(VENV) .python .windows .compose .engines .servers .soak .fuzz build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
