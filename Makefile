# Everything a developer runs. Thin: what takes more than a line is in a script below tests/.
.DEFAULT_GOAL := help
.PHONY: help setup nextest images old-versions build build-tests test test-all test-docker28 test-engines test-machines
.PHONY: check docs parity behave export-check demo lab bench examples proxies api-fuzz package conform sim scale fuzz
.PHONY: clean protect-check site pictures chaos lint lint-files rustdoc release check-clients kubernetes-programs journeys
.PHONY: test-recovery journey-sync test-guides

export PATH := $(PATH):$(CURDIR)/target/tools/bin

CARGO ?= cargo
HOSTS ?=
FILES ?=
CORPUS ?=
RESULTS ?=
FAULTS ?=
STEPS ?=
AGAIN ?=
FIRST ?=
SEEDS ?= 200
SEED ?= 1
TARGET ?= load
SECONDS ?= 60
PART ?=
EXAMPLE ?=
APPS ?=
REPOSITORIES ?=
TESTS ?=
PLATFORMS ?=
GUIDES ?=
FIREWALLS ?= ufw firewalld

# The profiles are in .config/nextest.toml. Tests that skip themselves are listed at the end (tests/support/skip.rs).
SKIPPED = $(or $(CARGO_TARGET_DIR),target)/tmp/skipped
nextest = rm -f $(SKIPPED); $(2) $(CARGO) nextest run --workspace --locked --profile $(1) $(TESTS); \
	code=$$?; [ ! -e $(SKIPPED) ] || cat $(SKIPPED); exit $$code

# `make test` runs every test that is in none of these groups, so a new test guards each landing by default.
TEST_GROUPS = workflows install kubernetes behave browser load slow-links postgres debian upgrade
group-workflows = binary(cluster) & (test(/^(exec|images|monitoring::alerts|volumes::repositories)::/) \
	| test(/^apps::(compose_commands|databases|develop|docker_api|first_day|git_deploys|git_servers|health)::/) \
	| test(/^apps::(jobs|pods|project_files|reload|stacks|stored|web)::/) \
	| test(/^network::(client_ip|datapath|floating|ipv6|lan|ports|subnets)::/))
group-install = binary(cluster) & test(/^hosts::(machines|packages|systemd)::/) - $(group-upgrade)
group-kubernetes = binary(kubernetes)
group-behave = binary(behave)
group-browser = binary(cluster) & test(/^access::dashboard::/)
group-load = binary(cluster) & test(/^(apps::(large|scaling)|hosts::provider|monitoring::(metrics|trends))::/)
group-slow-links = binary(cluster) & test(/^network::(tunnels|wan)::/)
group-postgres = binary(cluster) & test(/^volumes::postgres::(cuts|setups|traps)::/)
group-debian = binary(cluster) & test(/^hosts::debian::/)
group-upgrade = test(/::upgrade_from_/)
GATE = all() $(foreach group,$(TEST_GROUPS),- ($(group-$(group))))
# The parts of `make test-all`.
PARTS = test rustdoc site check-clients $(TEST_GROUPS:%=test-%) test-docker28 test-engines test-machines journeys
PARTS += journey-sync test-recovery test-guides
.PHONY: $(TEST_GROUPS:%=test-%)

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: nextest ## Install what is missing (Docker Engine, debootstrap, cargo-nextest, …)
	@tests/lab/setup.sh

nextest:
	@tests/lab/cargo-tool.sh cargo-nextest=0.9.132

images: setup
	@tests/lab/images.sh store >/dev/null

kubernetes-programs: setup
	@tests/lab/kubernetes.sh fetch >/dev/null || [ $$? = 77 ]

# The released versions that upgrades are tested from.
old-versions:
	@for commit in $(notdir $(patsubst %/COMMIT,%,$(wildcard tests/compat/releases/*/COMMIT))); do \
		CARGO="$(CARGO)" tests/compat/released.sh program $$commit >/dev/null || exit; done

build: ## Build the `muster` binary (target/debug/muster)
	@$(CARGO) build --locked

package: ## Build static binaries and Debian packages for amd64 and arm64, in target/package
	@CARGO="$(CARGO)" src/package/package.sh build

release: ## Build all files of a release in target/package/release: RELEASE_URL=https://… PLATFORMS="linux-x86_64 …"
	@CARGO="$(CARGO)" src/package/package.sh release $(PLATFORMS)

check-clients: ## Check that the command line builds for macOS and Windows
	@CARGO="$(CARGO)" src/package/check-clients.sh

build-tests:
	@$(CARGO) test --workspace --locked --no-run --quiet

test: images ## Run the tests that guard each landing, with those on real Docker hosts (Linux, root): TESTS=NAME selects any
	@$(if $(TESTS),,$(CARGO) test --workspace --locked --doc --quiet)
	@$(call nextest,default $(if $(TESTS),,--filterset '$(GATE)'))

test-all: setup ## Run all tests, which takes hours. Run it again to resume: PARTS="test-browser site" selects some
	@tests/all.sh $(PARTS)

test-workflows: ## Test Compose commands, jobs, Git, `exec`, images, addresses and remote backups on real hosts
test-install: ## Test `host add`, `host upgrade`, the packages and the systemd unit
test-kubernetes: kubernetes-programs ## Run exports on a real Kubernetes
test-behave: ## Compare the cases in tests/behave with Docker Compose
test-browser: ## Test the dashboard in Chromium
test-load: ## Test autoscaling, providers and metrics under load, and very large apps
test-slow-links: ## Test hosts behind NAT and on slow lines
test-postgres: ## Test synchronous copies of PostgreSQL, with power cuts at random moments: MUSTER_CUTS=50
test-debian: ## Run a short pass of `make test-machines`
test-upgrade: old-versions ## Test rolling upgrades from each release and back; the first run builds them
$(TEST_GROUPS:%=test-%): test-%: images
	@$(call nextest,default --filterset '$(group-$*)')

test-docker28: images ## Run the tests that depend on the engine on Docker 28
	@$(call nextest,engine,tests/lab/engine.sh run 28)

test-engines: images ## Run all cluster tests on Docker 28, and some on Docker 26 and the containerd image store
	@$(call nextest,cluster,tests/lab/engine.sh run 28)
	@$(call nextest,engine,tests/lab/engine.sh run 28-containerd)
	@$(call nextest,engine,tests/lab/engine.sh run 26)

test-machines: setup ## Test whole machines with Debian 13 and systemd: FIREWALLS="ufw firewalld"
	@tests/lab/setup.sh --virtual
	@MUSTER_MACHINES_VIRTUAL=2 tests/lab/machines.sh image
	@$(if $(MUSTER),,$(CARGO) build --release --locked --package muster)
	@$(foreach firewall,$(FIREWALLS),tests/machines/run.sh $(firewall) $(or $(MUSTER),target/release/muster) &&) true
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) readme
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) homelab
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) pair
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) updates
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) traffic
	@tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) lan
	@MUSTER_MACHINES_VIRTUAL=2 tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) memory reboot
	@MUSTER_MACHINES_VIRTUAL=2 tests/machines/run.sh ufw $(or $(MUSTER),target/release/muster) ipvlan

test-guides: images $(if $(MUSTER),,build) ## Run the commands of the guides on real hosts: GUIDES="data backups"
	@python3 -B -m tests.guides $(GUIDES)

journeys: setup $(if $(MUSTER),,build) ## Install, update, break and restore real apps on Debian 13: APPS="gitea minio"
	@python3 -B -m tests.journeys $(APPS)

journey-sync: setup $(if $(MUSTER),,build) ## Run Gitea's journey with `volume protect --sync`, and cut the power of its host
	@python3 -B -m tests.journeys --sync

test-recovery: setup $(if $(MUSTER),,build) ## Destroy all machines, and restore real apps on new ones: REPOSITORIES="folder sftp s3"
	@python3 -B -m tests.journeys --recover $(REPOSITORIES)

# All parts run unless PART names one. FAULTS selects the first part, and STEPS replays a sequence instead.
CHAOS = $(or $(PART),$(if $(STEPS),steps),$(if $(FAULTS),faults),faults cases orders)
chaos-faults = tests/chaos --seconds $(SECONDS) --seed $(SEED) $(if $(FAULTS),--faults $(FAULTS))
chaos-cases = tests/chaos/orders.py tests/chaos/sequences
chaos-orders = tests/chaos/orders.py --seconds $(SECONDS) --seed $(SEED)
chaos-steps = tests/chaos/orders.py '$(STEPS)'

chaos: setup $(if $(MUSTER),,build) ## Run random faults and commands on a cluster: SECONDS=60 SEED=1 PART=faults|cases|orders
	@python3 -B tests/chaos/test_model.py --quiet
	@$(foreach part,$(CHAOS),python3 -B $(or $(chaos-$(part)),$(error unknown PART `$(part)`)) &&) true

lint: lint-files ## Check format, lints and dependencies
	@$(CARGO) clippy --workspace --all-targets --locked -- -D warnings

# The checks that compile nothing.
lint-files:
	@$(CARGO) fmt --all --check
	@tests/lint.sh

# `--examples` selects the same features as the tests, so that `doc` reuses what `clippy` has checked.
rustdoc: ## Build the documentation of the code in target/doc, and fail on broken links
	@$(CARGO) doc --workspace --lib --examples --no-deps --document-private-items --locked --quiet

check: lint nextest ## Run the lints and every test that needs neither root nor Docker
	@$(call nextest,check)

docs: ## Write the pages of docs/reference that come from the program
	@MUSTER_BLESS=1 $(CARGO) test -q --locked --workspace --lib --test docs reference_page

site: target/site-tools/requirements.txt ## Build the documentation with search in target/site, and fail on broken links
	@target/site-tools/bin/python -B -m mkdocs build --config-file tests/site/mkdocs.yml

target/site-tools/requirements.txt: tests/site/requirements.txt
	@python3 -m venv --clear $(@D)
	@$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile --requirement $<
	@cp $< $@

pictures: setup $(if $(MUSTER),,build) ## Record the README's pictures on real clusters: PART=recording|dashboard
	@target/dashboard-tools/bin/python -B -m tests.pictures $(if $(PART),--only $(PART))

parity: ## Compare `muster config` with Docker Compose: CORPUS=folder with files.tsv (repo, path)
	@ORACLE=$${ORACLE:-$$(tests/lab/peer.sh)} CORPUS=$(CORPUS) \
		$(CARGO) test -q --locked -p muster --test parity

protect-check: ## Count the files whose data `volume protect` covers: CORPUS=folder
	@CORPUS="$(CORPUS)" $(CARGO) test -q --locked --workspace --test protect

behave: setup build ## Compare what services see and reach with Docker Compose: FILES="a.yaml b.yaml" or CORPUS=folder, TARGET=lifecycle|kubernetes
	@python3 -B tests/behave $(if $(CORPUS),--corpus "$(CORPUS)") $(if $(RESULTS),--results "$(RESULTS)") \
		$(addprefix --target ,$(filter-out load,$(TARGET))) --seed $(SEED) $(if $(FIRST),--first $(FIRST)) \
		$(if $(AGAIN),--again) $(FILES)

proxies: setup ## Compare labels on the ingress with the real Traefik and Caddy, and test quiet streams: SEEDS=200 SEED=1
	@MUSTER_PROXIES_QUIET=100 MUSTER_PROXIES_SEEDS=$(SEEDS) MUSTER_PROXIES_SEED=$(SEED) $(CARGO) test --workspace --locked --test proxies

api-fuzz: setup build ## Send generated requests to the API as each role: SEED=1
	@tests/schemathesis/run.sh --seed $(SEED)

export-check: images kubernetes-programs old-versions $(if $(MUSTER),,build) ## Validate exports and run them on Kubernetes: CORPUS=folder PART=texts|files|cases|migrate
	@tests/kubernetes/run.sh "$(CORPUS)"

# MUSTER=PATH uses an existing binary. RATE=N sets the shop's highest number of requests per second.
examples: setup $(if $(MUSTER),,build) ## Run the larger examples on three Docker hosts and check their results: EXAMPLE=shop
	@python3 -B -m tests.examples $(if $(RESULTS),--results "$(RESULTS)") $(EXAMPLE)

demo: setup build ## Show muster on three Docker hosts, one of which loses its power
	@tests/lab/demo.sh

lab: setup ## Start three Docker hosts to try things on (tests/lab/lab.sh says how)
	@tests/lab/lab.sh up $(or $(HOSTS),3)
	@tests/lab/lab.sh status
	@echo "enter one: tests/lab/lab.sh exec h1 bash    remove them: tests/lab/lab.sh down"

bench: setup ## Measure muster beside plain Docker, Swarm, Nomad and other peers
	@$(if $(MUSTER),,CARGO="$(CARGO)" src/package/package.sh binary)
	@tests/bench/bench.sh $(FIGURES)

conform: setup build ## Run HTTP conformance suites on a web address: H1SPEC=command H2SPEC=command
	@tests/bench/conform.sh

# Optimises the core, with debug assertions on or off. Its dependencies are those of the other tests.
simulate = $(CARGO) test --workspace --locked --test sim $(foreach crate,sim model logic gossip reconcile, \
	$(foreach setting,opt-level=2 debug-assertions=$(1),--config profile.dev.package.muster-$(crate).$(setting)))

sim: ## Simulate hosts in virtual time: SEEDS=200 SEED=1 HOSTS=5
	@MUSTER_SIM_SEEDS=$(SEEDS) MUSTER_SIM_SEED=$(SEED) MUSTER_SIM_HOSTS=$(HOSTS) $(call simulate,true) -- --nocapture

# Huge pages, because each event reads the state of another host.
scale: export GLIBC_TUNABLES = glibc.malloc.hugetlb=1:glibc.malloc.arena_max=1
scale: ## Simulate 1000 hosts and a year of updates, which takes long: HOSTS=1000 PART=year|configs|replicas|churn
	@MUSTER_SIM_HOSTS=$(HOSTS) $(call simulate,false) -- --ignored --nocapture --test-threads=1 scale_$(PART)

fuzz: ## Feed broken input to a parser: TARGET=load SECONDS=60
	@tests/fuzz/run.sh $(TARGET) $(SECONDS)

clean: ## Remove the build, the lab and its images
	@tests/lab/lab.sh down
	@$(CARGO) clean
	@rm -rf --one-file-system .lab
