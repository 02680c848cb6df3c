# Everything a developer runs. Thin: what takes more than a line is in tests/cluster/*.sh.
.DEFAULT_GOAL := help
.PHONY: help setup build test test-engines test-upgrade chaos lint check docs parity behave export-check demo lab bench
.PHONY: examples proxies api-fuzz package conform sim scale fuzz clean

CARGO ?= cargo
HOSTS ?=
FILES ?=
CORPUS ?=
RESULTS ?=
FAULTS ?=
AGAIN ?=
SEEDS ?= 200
SEED ?= 1
TARGET ?= load
SECONDS ?= 60
PART ?=
EXAMPLE ?=

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install what is missing (Docker Engine, debootstrap, …) from the distribution
	@tests/cluster/setup.sh

build: ## Build the `muster` binary (target/debug/muster)
	@$(CARGO) build --locked

package: ## Build static programs and Debian packages for amd64 and arm64, in target/package
	@CARGO="$(CARGO)" src/package/package.sh build

# Where nothing can be installed, the tests that need it say so themselves.
test: ## Run every test, those on real Docker hosts included (needs Linux and root)
	@[ "$${MUSTER_SKIP_CLUSTER:-}" = 1 ] || tests/cluster/setup.sh || true
	@$(CARGO) test --workspace --locked --no-fail-fast

# Each engine runs the tests of `engine`, which depend on it.
test-engines: ## Run the cluster tests on Docker 28, and some on Docker 26 and the containerd image store
	@code=0; run() { tests/cluster/engine.sh run "$$1" $(CARGO) test --locked -p muster --test cluster \
		--no-fail-fast -- $$2 || code=1; }; \
	run 28; run 28 "--ignored reachability::"; \
	$(CARGO) test --locked -p muster --test cluster -- --ignored reachability:: || code=1; \
	run 28-containerd "engine:: transfers::"; run 26 engine::; exit $$code

# The first run builds the released version, which takes minutes. MUSTER_RELEASED=PATH uses an existing program.
test-upgrade: ## Test a rolling upgrade from the released version and back
	@released=$${MUSTER_RELEASED:-$$(CARGO="$(CARGO)" tests/compat/released.sh program)} && \
		MUSTER_RELEASED=$$released $(CARGO) test --locked -p muster --test cluster -- --ignored upgrade

chaos: setup build ## Break parts of a cluster at random, under load: SECONDS=60 SEED=1 FAULTS=power-cut,disk-full
	@python3 -B tests/cluster/chaos --seconds $(SECONDS) --seed $(SEED) $(if $(FAULTS),--faults $(FAULTS))

lint: ## Check format, lints, links of the documentation and dependencies
	@$(CARGO) fmt --all --check
	@$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	@$(CARGO) doc --workspace --no-deps --document-private-items --locked --quiet
	@tests/lint.sh
	@if command -v cargo-deny >/dev/null; then $(CARGO) deny check bans licenses sources; \
	else echo "check: NOT CHECKED: licenses and banned crates (cargo install cargo-deny --locked)"; fi

check: lint ## Run the lints and every test that needs no Docker
	@MUSTER_SKIP_CLUSTER=1 $(CARGO) test --workspace --locked --no-fail-fast

docs: ## Write the pages of docs/reference that come from the program
	@MUSTER_BLESS=1 $(CARGO) test -q --locked -p muster -p muster-translate --lib --test docs reference_page

parity: ## Compare `muster config` with Docker Compose: CORPUS=folder with files.tsv (repo, path)
	@ORACLE=$${ORACLE:-$$(tests/cluster/peer.sh)} CORPUS=$(CORPUS) \
		$(CARGO) test -q --locked -p muster --test parity

behave: setup build ## Compare what services see and reach with Docker Compose: FILES="a.yaml b.yaml" or CORPUS=folder
	@python3 -B tests/behave $(if $(CORPUS),--corpus "$(CORPUS)") $(if $(RESULTS),--results "$(RESULTS)") \
		$(if $(AGAIN),--again) $(FILES)

proxies: setup ## Compare labels on the ingress with the real Traefik and Caddy: SEEDS=200 SEED=1
	@MUSTER_PROXIES_SEEDS=$(SEEDS) MUSTER_PROXIES_SEED=$(SEED) $(CARGO) test --workspace --locked --test proxies

api-fuzz: setup build ## Send generated requests to the API as each role: SEED=1
	@tests/schemathesis/run.sh --seed $(SEED)

export-check: build ## Export a corpus and have schemas, helm and kubectl judge it: CORPUS=folder with files.tsv
	@tests/kubernetes/run.sh "$(CORPUS)"

# MUSTER=PATH uses an existing program. RATE=N sets the shop's highest number of requests per second.
examples: setup $(if $(MUSTER),,build) ## Run the larger examples on three Docker hosts and check their results: EXAMPLE=shop
	@python3 -B -m tests.examples $(if $(RESULTS),--results "$(RESULTS)") $(EXAMPLE)

demo: setup build ## Show muster on three Docker hosts, one of which loses its power
	@tests/cluster/demo.sh

lab: setup ## Start three Docker hosts to try things on (tests/cluster/lab.sh says how)
	@tests/cluster/lab.sh up $(or $(HOSTS),3)
	@tests/cluster/lab.sh status
	@echo "enter one: tests/cluster/lab.sh exec h1 bash    remove them: tests/cluster/lab.sh down"

bench: setup ## Measure muster beside plain Docker and Docker Swarm
	@$(CARGO) build --release --locked
	@tests/cluster/bench.sh $(FIGURES)

conform: setup build ## Run HTTP conformance suites on a web address: H1SPEC=command H2SPEC=command
	@tests/cluster/conform.sh

# Optimised, with every assertion on; what it is linked with is as the other tests have it.
OPTIMISED := $(foreach crate,muster muster-core muster-docker muster-swarm, \
	--config 'profile.dev.package.$(crate).opt-level=3' --config 'profile.dev.package.$(crate).codegen-units=4')

sim: ## Simulate hosts in virtual time: SEEDS=200 SEED=1 HOSTS=5
	@MUSTER_SIM_SEEDS=$(SEEDS) MUSTER_SIM_SEED=$(SEED) MUSTER_SIM_HOSTS=$(HOSTS) \
		$(CARGO) test $(OPTIMISED) --locked \
		-p muster --test sim -- --nocapture

scale: ## Simulate 1000 hosts and a year of updates, which takes long: HOSTS=1000 PART=year|configs|replicas|churn
	@MUSTER_SIM_HOSTS=$(HOSTS) $(CARGO) test $(OPTIMISED) --locked \
		-p muster --test sim -- --ignored --nocapture --test-threads=1 scale_$(PART)

fuzz: ## Feed broken input to a parser: TARGET=load SECONDS=60
	@tests/fuzz/run.sh $(TARGET) $(SECONDS)

clean: ## Remove the build, the lab and its images
	@tests/cluster/lab.sh down
	@$(CARGO) clean
	@rm -rf --one-file-system .lab
