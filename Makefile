# Every target installs what it needs, from a fresh clone. Python 3.15 with venv, git and make are enough.
# PYTHON=path chooses the interpreter of a new environment; otherwise contrib/dev/find-python does.
VENV := .venv
BIN := $(VENV)/bin
# many tests wait more than they compute, but each worker collects all of them: one more than there are cores
JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
# without the cache of compiled files every process that a test starts would compile all of encamp
unexport PYTHONDONTWRITEBYTECODE
# for what is slow to build and independent of the checkout
CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/encamp
SOURCES := encamp daemon plugins gossip tui
# most modules of the dependencies are never imported, and Python compiles the others at their first import
INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile
FIND_PYTHON := contrib/dev/find-python "$(CACHE)"
# autoload is slow: pytest rewrites the assertions of every package that has a plugin, all of encamp and of hypothesis
PLUGINS := --disable-plugin-autoload -p asyncio -p xdist -p randomly -p timeout -p hypothesispytest
PYTEST = $(BIN)/python -m pytest $(PLUGINS) -q -n $(JOBS) --dist loadgroup -rsfE

.PHONY: help demo cluster dist release site test test-laptop test-system test-engine test-interop test-guest long check sim soak chaos mutate bench measure docs browser interop-tools pictures screens format clean unusable
.DELETE_ON_ERROR:

help:  ## what can be made
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /  make \1\t/'

# an environment whose Python is too old, or gone, is made again
$(VENV)/pyvenv.cfg: $(shell $(FIND_PYTHON) $(BIN)/python >/dev/null 2>&1 || echo unusable)
	@python=$$($(FIND_PYTHON) "$(PYTHON)") && echo "creating $(VENV) with $$python ..." && "$$python" -m venv --clear $(VENV)

$(VENV)/.base: setup.cfg pyproject.toml $(VENV)/pyvenv.cfg
	@echo "installing encamp into $(VENV) ..."
	@$(INSTALL) -e .
	@touch $@

$(VENV)/.test: setup.cfg pyproject.toml $(VENV)/pyvenv.cfg
	@echo "installing encamp and the tools for tests into $(VENV) ..."
	@$(INSTALL) -e '.[test]'
	@# otherwise all workers would compile these at the same time
	@$(BIN)/python -c 'import daemon.agent.agent, daemon.server.server, daemon.node.agent, daemon.http.__main__, tui.app'
	@touch $(VENV)/.base $@

$(VENV)/.dev: setup.cfg pyproject.toml $(VENV)/pyvenv.cfg
	@echo "installing encamp and the tools for tests and checks into $(VENV) ..."
	@$(INSTALL) -e '.[dev]'
	@touch $(VENV)/.base $(VENV)/.test $@

$(VENV)/.dist: $(VENV)/.base
	@$(INSTALL) -e '.[dist]'
	@touch $@

$(VENV)/.site: $(VENV)/.base
	@$(INSTALL) -e '.[site]'
	@touch $@

dist: $(VENV)/.dist  ## the self-contained file, its list of components, both wheels and their checksums, in dist/; needs micromamba
	@$(BIN)/python -m contrib.release.build "$(CACHE)/dist" $(or $(OUT),dist)

release: $(VENV)/.dist  ## check the version, the changelog and the fixture, and then `make dist` into dist/VERSION
	@$(BIN)/python -m contrib.release.checks
	@$(MAKE) --no-print-directory dist OUT="dist/$$($(BIN)/python -c 'import encamp; print(encamp.__version__)')"

site: $(VENV)/.site  ## the manual as a website, in build/site; fails for a broken link
	@$(BIN)/python -m contrib.site.build $(or $(OUT),build/site)

demo: $(VENV)/.base  ## install, run a real job on a development agent, show it, clean up
	@$(BIN)/python contrib/demo/demo.py

cluster: $(VENV)/.base  ## three servers and two nodes on this machine, to play with; REGIONS=2: twice
	@$(BIN)/python contrib/cluster/cluster.py -regions $(or $(REGIONS),1)

QUICK := tests/stories tests/sim tests/unit
# worksteal gives neighbouring tests to one worker, so fewer workers repeat a module's setup
test: $(VENV)/.test  ## units, simulations and a few stories with real agents; needs no root, takes under 5 minutes
	@$(PYTEST) --dist worksteal --hypothesis-profile sample -m "not long and not thorough" $(QUICK)

LAPTOP := tests/unit/compose tests/unit/jobspec tests/unit/folders tests/unit/cli/views tests/unit/cli/connection/test_contexts.py tests/unit/cli/test_manual.py
# not the stamp .test, which imports the agent
test-laptop: $(VENV)/.base  ## the tests of the command that need no agent, and so also run on macOS
	@$(INSTALL) -e '.[test]'
	@$(BIN)/encamp --help > /dev/null
	@$(PYTEST) --hypothesis-profile sample -m "not long and not thorough" $(LAPTOP)

# these tests wait even more
test-system: JOBS = $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 4)))
test-system: $(VENV)/.dev  ## engines, namespaces, systemd, upgrades, planted bugs and banks of seeds; as root it installs system packages
	@contrib/dev/prepare-machine
	@$(PYTEST) -m "not long" tests/system tests/released tests/meta
	@$(PYTEST) -n logical -m "not long and (thorough or hypothesis or frames)" $(QUICK)

test-engine: $(VENV)/.dev  ## the system tests of one container engine, which it installs; needs root: ENGINE=docker20, docker28 or podman5, TESTS="paths"
	@contrib/dev/prepare-machine
	@$(BIN)/python -m tests.support.engines "$(CACHE)" "$(ENGINE)" $(PYTEST) $(or $(TESTS),tests/system)

browser: $(VENV)/.test  ## Chromium and Playwright, for the tests, the benchmark and the pictures of the web UI
	@contrib/dev/prepare-machine chromium
	@$(BIN)/python -c 'import playwright, PIL' 2>/dev/null || $(INSTALL) -e '.[browser]'

interop-tools: browser $(VENV)/.site
	@$(if $(SHORT),,contrib/dev/prepare-machine docker.io docker-registry busybox-static iproute2 nftables redis-server nginx libnginx-mod-stream postgresql \
		caddy pebble lego gunicorn python3-django python3-socketio python3-aiohttp)
	@PYTHON=$(BIN)/python contrib/dev/interop-tools "$(CACHE)/interop" $(if $(SHORT),,vault=2 redis-server nomad=1 consul=1 -- python-nomad ansible schemathesis)

test-interop: interop-tools  ## against other people's programs, which it installs; SHORT=1: the selection for CI
	@ENCAMP_TEST_CACHE="$(CACHE)" $(BIN)/python -m pytest $(PLUGINS) -q -rsfE $(if $(SHORT),-m "not long") tests/interop

# one virtual machine for each file, at the same time
STORY ?= stories one_file
test-guest: $(VENV)/.dev $(VENV)/.dist  ## Debian 13 under QEMU; needs root on Debian, and micromamba; STORY=one_file for the installer alone, STORY=private_network for the kernel's WireGuard
	@contrib/dev/guest-tree "$(CACHE)/guest/tree"
	@ENCAMP_TEST_CACHE="$(CACHE)" $(BIN)/python -m pytest -v -x -p no:randomly --timeout 3600 --durations 10 \
		-n $(words $(STORY)) --dist loadfile $(STORY:%=tests/system/guest/%.py)

# the parts of `make long`, quick ones first; each takes less than an hour on 2 cores
PARTS := crowd consensus bugs units agents clusters gossip interop
# alone, because its 10,000 nodes miss their heartbeats if other tests use the cores
part.crowd := tests/system/agents/test_crowd.py
part.consensus := tests/unit/consensus tests/system/consensus
part.interop := -n 0 tests/interop
part.bugs := tests/meta
part.gossip := tests/unit/gossip tests/system/gossip
part.clusters := tests/sim $(wildcard tests/system/test_simulated_*.py)
elsewhere := $(addprefix --ignore=,$(part.crowd) $(part.consensus) $(part.gossip) $(part.clusters))
part.units := tests/unit tests/house $(elsewhere)
part.agents := tests/system tests/stories tests/released $(elsewhere)

long: $(VENV)/.dev $(if $(filter interop,$(or $(PART),$(PARTS))),interop-tools)  ## every test with its full bank of seeds, over 75 minutes on 2 cores; PART=name for one part
	$(if $(filter-out $(PARTS),$(PART)),$(error there is no part "$(PART)": choose one of $(PARTS)))
	@contrib/dev/prepare-machine
	@failed=; $(foreach part,$(or $(PART),$(PARTS)),echo "part $(part)"; \
		ENCAMP_TEST_CACHE="$(CACHE)" $(PYTEST) --timeout 3600 --hypothesis-profile new $(part.$(part)) || failed="$$failed $(part)";) \
		[ -z "$$failed" ] || { echo "failed parts:$$failed"; exit 1; }

check: $(VENV)/.dev  ## format, lint, types, layers, dead code, rules of the house; changes nothing
	@$(BIN)/ruff format --check $(SOURCES) tests contrib
	@$(BIN)/ruff check $(SOURCES) tests contrib
	@contrib/dev/lint-scripts
	@$(BIN)/mypy
	@$(BIN)/lint-imports setup.cfg
	@$(BIN)/python -m pytest $(PLUGINS) -q tests/house

sim: $(VENV)/.dev  ## simulate a whole cluster and tell its story: SEED=n, PLAN=name, BUG="name"
	@$(BIN)/python -m tests.sim --seed $(or $(SEED),0) $(if $(PLAN),--plan $(PLAN)) $(if $(BUG),--bug "$(BUG)")

soak: $(VENV)/.dev  ## simulate clusters from new seeds: MINUTES=10, PLAN=name
	@$(BIN)/python -m tests.sim $(if $(MINUTES),--minutes $(MINUTES)) $(if $(PLAN),--plan $(PLAN))

chaos: browser  ## judge a cluster on real machines under operations and faults; needs root: ROUND=names, MINUTES=10, SEED=n, ENCAMP=version, S3=1, FIREWALL=ufw, ENGINE=name, OUT=DIR
	@contrib/dev/prepare-machine systemd dbus docker.io runc busybox-static iproute2 iptables nftables mount e2fsprogs curl \
		openssl python3 restic postgresql caddy pebble dnsmasq-base musl-tools libc6-dev udev libnss3-tools docker-registry \
		wireguard-tools wireguard-go tcpdump
	@exec $(BIN)/python -m tests.chaos --cache "$(CACHE)" $(if $(ROUND),--round="$(ROUND)") $(if $(MINUTES),--minutes="$(MINUTES)") \
		$(if $(SEED),--seed="$(SEED)") $(if $(ENCAMP),--encamp="$(ENCAMP)") $(if $(S3),--s3) $(if $(FIREWALL),--firewall="$(FIREWALL)") \
		$(if $(ENGINE),--engine="$(ENGINE)") $(if $(OUT),--out="$(OUT)")

mutate: $(VENV)/.test  ## show which small mistakes in a pure core its tests miss: FILE=path, TESTS="paths"
	@test -x $(BIN)/cosmic-ray || $(INSTALL) -e '.[mutate]'
	@contrib/dev/mutate "$(FILE)" $(TESTS)

# each interpreter gets an environment of its own, and a Caddy or restic beside it comes first
bench:  ## measure, with the installer's Python or PYTHON=path: NAME=c1m for one workload, SCALE=0.1 for a quick look, OUT=FILE for JSON
	@python=$$($(if $(PYTHON),command -v $(PYTHON),any=$$($(FIND_PYTHON)) && "$$any" -m contrib.release.runtime "$(CACHE)/runtime")) \
		&& id=$$({ echo "$$python"; "$$python" -VV; } | cksum | cut -d' ' -f1) \
		&& PATH="$${python%/*}:$$PATH" $(MAKE) --no-print-directory measure PYTHON="$$python" VENV="build/bench-$$id"

measure: $(VENV)/.test $(if $(filter web,$(or $(NAME),web)),browser)
	@ENCAMP_TEST_CACHE="$(CACHE)" $(BIN)/python -m tests.meta.bench $(if $(NAME),--name $(NAME)) $(if $(SCALE),--scale $(SCALE)) $(if $(OUT),--out $(OUT))

docs: $(VENV)/.base  ## write the pages of docs/reference from the code's tables
	@$(BIN)/python -m daemon.cli.reference.pages docs/reference

pictures: $(VENV)/.dev browser  ## draw the pictures of both UIs again, and record the README's deployment; needs root
	@$(BIN)/python contrib/pictures/take.py
	@$(BIN)/python -m contrib.pictures.web
	@$(BIN)/python -m contrib.pictures.recording

screens: $(VENV)/.dev browser  ## draw every screen of both UIs from a small and a large cluster: OUT=DIR, ONLY=REGEX; 20 minutes
	@$(BIN)/python -m contrib.pictures.screens $(or $(OUT),build/screens) $(if $(ONLY),-only '$(ONLY)')

format: $(VENV)/.dev  ## format the sources
	@$(BIN)/ruff format $(SOURCES) tests contrib
	@$(BIN)/ruff check --fix $(SOURCES) tests contrib

clean:  ## remove what make has made
	rm -rf $(VENV) build dist *.egg-info .mypy_cache .ruff_cache .hypothesis
