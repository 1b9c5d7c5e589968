# Entry points for all tasks. `make` without a target lists them.

CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)
# Additional arguments, for example: make lab ARGS="--servers 5", make bench ARGS="propagation -o json".
ARGS ?=
# Number of seeds for `make sim` and `make traffic-sim`.
SEEDS ?= 1000
# Duration of each target of `make fuzz`.
FUZZ_SECONDS ?= 300
# The parts of `make verify` and `make soak`; multi-cluster-e2e/verify/parts.py has their names.
PARTS ?=
# The time for `make verify`, without builds. With PARTS, it has no limit by default.
MINUTES ?= $(if $(PARTS),,45)
# These parts are also targets.
POD_PARTS := slow $(subst _,-,$(patsubst multi-cluster-e2e/pods/soak/test_%.py,%,$(wildcard multi-cluster-e2e/pods/soak/test_*.py)))
# The test binaries of the two conformance suites.
export MCS_SUITE ?= $(SUITE)
export GATEWAY_SUITE ?= $(SUITE)
PYTEST := multi-cluster-e2e/pods/run.sh
VERIFY := "$$(deploy/setup/python.sh)/python" multi-cluster-e2e/verify/main.py
# `make check` checks the files that differ from this commit.
BASE ?= HEAD

FALLBACK := $(shell deploy/setup/toolchain.sh)
ifneq ($(FALLBACK),)
export RUSTUP_TOOLCHAIN := $(FALLBACK)
endif

# Each build selects the workspace, so that all builds use the same features of the dependencies.
BUILD := $(CARGO) build --locked --workspace
SHIPPED := isthmus isthmus-agent isthmus-gateway isthmus-node isthmus-server
LAB := $(addprefix --bin ,$(SHIPPED) isthmus-lab)

# Clippy has its own directory, so that it does not hold the lock that the builds of the tests wait for.
CLIPPY := $(CARGO) clippy --locked --all-targets --target-dir $(TARGET)/lint

NEXTEST := "$$(deploy/setup/nextest.sh)" nextest run --locked --workspace --tests
# Many tests wait for timeouts, so more of them run than there are cores.
export NEXTEST_TEST_THREADS ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))
# The Rust tests that are slow, or need root, Go or installed software. `make test-system` runs them, and `make test` all others.
SYSTEM_CRATES := $(addprefix multi-cluster-e2e-,bench fuzz history kube lab packets scenarios sim torture)
SYSTEM_TESTS := $(foreach crate,$(SYSTEM_CRATES),package($(crate)) |) \
	(binary_id(federation-server::it) & test(/^dashboard::/)) | test(/real_disks|power_failure|haproxy/) | \
	test(/renewed_certificate_of_the_same_key|only_the_kubelet_bypasses|rejects_or_ignores_the_rules|exceed_the_limit_of_an_argument/)
# These system tests check the simulator and the benchmarks, not the product. They are parts of `make verify`.
SIMULATOR_TESTS := package(multi-cluster-e2e-sim) & test(/finds_every_planted_defect|runs_of_a_seed_are_identical/)
BENCHMARK_TESTS := binary_id(multi-cluster-e2e-bench::small_runs)
# The longest system tests are a part too, so that `.ci/run` ends within 90 minutes on two slow cores.
LONG_TESTS := test(/^monitoring::(night|lost_servers|health_views)::|^kubernetes::(silent_api_server|permissions)::/) | \
	test(/install_suits_each_platform|more_entries_than_their_disks_hold|removed_and_reinstalled|resumes_watches_after_api_server/) | \
	test(/rotation_continues_with_each_new_leader|leader_outlasts_the_api_server|never_exceeds_its_ramp_up_share/)

.DEFAULT_GOAL := help
.PHONY: help lab test lint test-system check e2e soak verify lab-programs programs test-programs optimized rust-tests system-tests docs docs-check site chart-check \
	verify-check lab-check pod-tests lint-rust lint-scripts check-changes default-failover with-telemetry wan kernel simulator benchmarks long-tests $(POD_PARTS) fixtures torture bench sim traffic-sim fuzz setup envoy \
	acme istio-crds kubernetes prometheus chromium luacheck namespace-tools network-tools build dist fmt deny clean kind kind-down images conformance \
	gateway-conformance interop upgrade

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-19s %s\n", $$1, $$2 }' Makefile

lab: envoy lab-programs ## Build and run three clusters and three federation servers as local processes, until Ctrl-C
	exec $(TARGET)/debug/isthmus-lab up --envoy $(ARGS)

test: ## Run the unit tests, the golden files, and the tests with real servers, Envoys and node proxies; needs no root
	@deploy/setup/stages.sh envoy namespace-tools lab-programs rust-tests lab-check

lint: ## Check formatting and lints
	@deploy/setup/stages.sh --keep-going lint-rust lint-scripts

test-system: ## Run the tests with API servers, long links, disk images, a browser and pods, and the simulation; needs root
	@deploy/setup/stages.sh setup programs docs-check site chart-check verify-check system-tests pod-tests

check: ## Lint and test what the working tree has changed; or a branch: make check BASE=origin/main; or a crate: make check CRATE=agent-xds
	@deploy/setup/stages.sh check-changes

e2e: optimized ## Test the whole product in one kind lab; or one phase, and keep the lab: make e2e ARGS="-m policy --keep"
	@ISTHMUS_REQUIRE=all $(PYTEST) --binaries=$(abspath $(TARGET))/optimized $(ARGS)

soak: ## Run the tests that need real time or outside suites; or some of them: make soak PARTS="churn flagger"
	@ISTHMUS_REQUIRE=all $(VERIFY) $(or $(PARTS),soak) $(ARGS)

verify: ## Run the parts of e2e and soak whose last pass is oldest, and record their passes: make verify MINUTES=45; or PARTS="nat churn"
	@$(VERIFY) $(addprefix --minutes=,$(MINUTES)) $(PARTS) $(ARGS)

# The stages of the targets above.
lab-programs:
	$(BUILD) $(LAB)

programs:
	$(BUILD) --bins

test-programs: setup programs
	$(NEXTEST) --no-run

optimized:
	$(BUILD) --profile optimized $(LAB)

# The only documentation tests are those of agent-objects.
rust-tests:
	$(NEXTEST) --profile $@ $(addprefix --exclude ,$(SYSTEM_CRATES)) --filterset 'not ($(SYSTEM_TESTS))' $(ARGS)
	$(CARGO) test --locked --doc -p agent-objects

system-tests:
	$(NEXTEST) --profile $@ --filterset '($(SYSTEM_TESTS)) - ($(SIMULATOR_TESTS)) - ($(BENCHMARK_TESTS)) - ($(LONG_TESTS))' $(ARGS)

# Only clippy compiles the examples, which take long to link.
lint-rust:
	$(CARGO) fmt --all -- --check
	$(CLIPPY) --workspace -- -D warnings

lint-scripts:
	multi-cluster-e2e/pods/lint.sh
	deploy/setup/luacheck.sh
	"$$(deploy/setup/kubernetes.sh actionlint)/actionlint" .github/workflows/*.yaml

check-changes:
	@CARGO='$(CARGO)' CLIPPY='$(CLIPPY)' MAKE='$(MAKE)' BASE='$(BASE)' CRATE='$(CRATE)' SYSTEM_TESTS='$(SYSTEM_TESTS)' deploy/setup/check.sh

docs-check:
	@"$$(deploy/setup/python.sh)/python" multi-cluster-e2e/reference/generate.py --check $(TARGET)/debug

chart-check:
	@deploy/chart/test.sh
	@deploy/kind/test.sh

verify-check:
	@"$$(deploy/setup/python.sh)/pytest" --quiet -p no:cacheprovider multi-cluster-e2e/verify

lab-check:
	$(TARGET)/debug/isthmus-lab check --require-envoy $(ARGS)

# `make test-system` also runs these scenarios.
default-failover: envoy programs
	$(NEXTEST) -- $(addprefix scenarios::,dead_link drain flapping_link killed_targets no_reachable_exporter packet_loss_to_servers partial_partition)

wan: network-tools programs ## Test connections, leases and the leader for ten minutes on long and lossy links (requires root)
	ISTHMUS_REQUIRE=all ISTHMUS_WAN_LONG=1 $(NEXTEST) --profile $@ --test-threads 3 wan::endurance wan::paths

kernel: namespace-tools test-programs ## Load the capture rules and connect under QEMU, on Debian's kernel with cgroup v2 (requires root)
	multi-cluster-e2e/kernel/run.sh $(TARGET)/debug

simulator: programs
	$(NEXTEST) --profile $@ --filterset '$(SIMULATOR_TESTS)'

benchmarks: envoy network-tools programs
	$(NEXTEST) --profile $@ --filterset '$(BENCHMARK_TESTS)'

long-tests: test-programs
	$(NEXTEST) --profile $@ --filterset '$(LONG_TESTS)' $(ARGS)

pod-tests:
	@$(PYTEST) --binaries=$(abspath $(TARGET))/debug -m smoke $(ARGS)

# Unlike `make soak`, these targets pass ARGS to pytest, and use a kept lab. The slow tests of the phase `install` continue with the
# state of its other tests.
$(POD_PARTS): optimized
	@ISTHMUS_REQUIRE=all $(PYTEST) --binaries=$(abspath $(TARGET))/optimized --junitxml=$(abspath $(TARGET))/soak/$@/junit.xml \
		$(if $(BOOKINFO),--bookinfo=$(abspath $(BOOKINFO))) $(if $(CERT_MANAGER),--cert-manager=$(abspath $(CERT_MANAGER))) \
		$(if $(ISTIOD),--istiod=$(abspath $(ISTIOD))) $(if $(METALLB),--metallb=$(abspath $(METALLB))) \
		$(if $(POLICY_ENGINE),--policy-engine=$(abspath $(POLICY_ENGINE))) \
		-m '$(if $(filter slow,$@),install or slow,$(subst -,_,$@))' $(ARGS)

# Telemetry changes all filter chains, so the tests of routes and policies run with it too.
with-telemetry: envoy
	ISTHMUS_TELEMETRY=1 $(NEXTEST) --profile $@ --filterset 'binary_id(agent-agent::it) & test(/(access|ingress|promotion|routing)::/)'

fixtures: ## Record the wire formats of this commit in federation/api/fixtures, after it was released
	rm -rf $(TARGET)/fixtures
	mkdir -p $(TARGET)/fixtures
	ISTHMUS_RECORD=$(abspath $(TARGET))/fixtures $(NEXTEST) previous_release
	cp -R $(TARGET)/fixtures/. federation/api/fixtures/$$(git rev-parse --short=8 HEAD)

torture: ## Inject faults into real servers under load, and check the recorded history: make torture ROUNDS=100 ARGS="--servers 5"
	$(BUILD) $(addprefix --bin ,isthmus isthmus-lab isthmus-server isthmus-torture)
	$(TARGET)/debug/isthmus-torture --rounds $(or $(ROUNDS),100) $(ARGS)

bench: envoy ## Run a benchmark with release builds: make bench ARGS=failover
	$(BUILD) --release $(LAB) --bin isthmus-bench
	$(TARGET)/release/isthmus-bench $(or $(ARGS),propagation)

sim: ## Simulate the federation with many seeds: make sim SEEDS=10000; or with one: make sim ARGS="--seed 17 --verbose"
	$(BUILD) --profile optimized --bin isthmus-sim
	$(TARGET)/optimized/isthmus-sim $(or $(ARGS),--seeds $(SEEDS))

traffic-sim: ## Simulate rollouts, promotions and faults, and check where requests go: make traffic-sim SEEDS=2000; or ARGS="--seed 17"
	$(BUILD) --profile optimized --bin isthmus-traffic-sim
	$(TARGET)/optimized/isthmus-traffic-sim $(or $(ARGS),--seeds $(SEEDS))

fuzz: ## Fuzz the parsers that run before authentication, 5 minutes for each target: make fuzz FUZZ_SECONDS=60 ARGS=dns
	@CARGO="$(CARGO)" multi-cluster-e2e/fuzz/run.sh $(FUZZ_SECONDS) $(ARGS)

setup: envoy prometheus kubernetes istio-crds chromium network-tools acme luacheck ## Check the installed tools, and install what the tests need: Envoy, Prometheus, Kubernetes, Istio's CRDs, a browser, HAProxy, Squid, Unbound, Pebble

envoy: ## Download the pinned Envoy to the cache, and print its path
	@deploy/setup/tools.sh
	@deploy/setup/envoy.sh

prometheus: ## Download Prometheus to the cache, and print its directory
	@deploy/setup/prometheus.sh

kubernetes: ## Put the pinned Kubernetes and etcd into the cache, and print their directory
	@deploy/setup/tools.sh --tests
	@deploy/setup/kubernetes.sh

# `docs-check` compares the table of Istio's fields with them.
istio-crds:
	@deploy/setup/istio-crds.sh

# Without a browser, the dashboard tests are skipped.
chromium: ## Find or install the browser for the dashboard tests
	@deploy/setup/chromium.sh || [ "$${ISTHMUS_REQUIRE:-}" != all ]

# Without them, the tests in network namespaces are skipped.
namespace-tools:
	@deploy/setup/namespace-tools.sh || [ "$${ISTHMUS_REQUIRE:-}" != all ]

acme:
	@deploy/setup/acme.sh

luacheck:
	@deploy/setup/luacheck.sh --install

# Without them, the tests with real packets or an HTTP proxy are skipped.
network-tools:
	@deploy/setup/network-tools.sh || [ "$${ISTHMUS_REQUIRE:-}" != all ]

build: ## Build the binaries of a release in target/release
	$(BUILD) --release $(addprefix --bin ,$(SHIPPED)) $(ARGS)

images: ## Build the container image isthmus; or for another CPU: make images PLATFORM=linux/arm64
	@deploy/images/build.sh $(if $(PLATFORM),--platform $(PLATFORM)) $(ARGS)

kind: ## Start three connected kind clusters with a sample application
	@deploy/kind/up.sh $(ARGS)

kind-down: ## Remove the kind clusters
	@deploy/kind/down.sh

conformance: ## Run the MCS-API conformance suite on two kind clusters, and save the report: make conformance SUITE=PATH
	@deploy/kind/conformance.sh "$(MCS_SUITE)" $(ARGS)

gateway-conformance: ## Run the Gateway API conformance suite on a kind cluster, and save the report: make gateway-conformance SUITE=PATH
	@deploy/kind/gateway-conformance.sh "$(GATEWAY_SUITE)" $(ARGS)

interop: ## Test SPIFFE federation with a SPIRE server in both directions: make interop SPIRE=PATH
	$(BUILD) --example spire
	$(TARGET)/debug/examples/spire "$(SPIRE)"

upgrade: envoy programs ## Run the binaries of an earlier release beside the current ones: make upgrade PREVIOUS=DIR
	@multi-cluster-e2e/upgrade.sh "$(PREVIOUS)" $(TARGET)/debug

docs: programs ## Generate the references in docs/reference
	@"$$(deploy/setup/python.sh)/python" multi-cluster-e2e/reference/generate.py $(TARGET)/debug

site: ## Build the manual as a site with search in target/site
	@NO_MKDOCS_2_WARNING=1 "$$(deploy/setup/python.sh)/mkdocs" build --config-file deploy/site/mkdocs.yml $(ARGS)

dist: ## Build the files of a release in dist/: CLI archive, image, chart and SBOM
	@deploy/release/dist.sh $(ARGS)

fmt: ## Format the sources
	$(CARGO) fmt --all

deny: ## Check licenses, advisories and sources of dependencies (requires cargo-deny)
	@if $(CARGO) deny --version >/dev/null 2>&1; then \
		$(CARGO) deny --locked check; \
	else \
		echo "cargo-deny is not installed, so nothing was checked; install it: cargo install --locked cargo-deny" >&2; exit 69; \
	fi

clean: ## Remove build results; the cache with Envoy and Kubernetes stays
	$(CARGO) clean
