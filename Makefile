# Entry points for all tasks. `make` without a target lists them.

CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)
# Additional arguments, for example: make lab ARGS="--servers 5", make bench ARGS="propagation -o json".
ARGS ?=
# Number of seeds for `make sim`.
SEEDS ?= 1000
# The parts of `make soak`. Those in POD_PARTS are the marker `slow` and the files of multi-cluster-e2e/pods/soak.
POD_PARTS := slow $(subst _,-,$(patsubst multi-cluster-e2e/pods/soak/test_%.py,%,$(wildcard multi-cluster-e2e/pods/soak/test_*.py)))
PARTS ?= default-failover with-telemetry wan $(POD_PARTS) conformance gateway-conformance
# The test binaries of the two conformance suites.
MCS_SUITE ?= $(SUITE)
GATEWAY_SUITE ?= $(SUITE)
PYTEST := multi-cluster-e2e/pods/run.sh
# The binaries that a lab runs.
LAB := $(addprefix -p ,federation-server federation-cli agent-agent east-west-gateway-gateway multi-cluster-e2e-lab)

.DEFAULT_GOAL := help
.PHONY: help lab test e2e soak programs optimized next docs docs-check chart-check dist rust-tests lint-and-rust-tests lab-check pod-tests default-failover \
	with-telemetry wan $(POD_PARTS) network-tools check torture bench sim setup envoy istio-crds kubernetes prometheus chromium build fmt lint \
	deny clean kind kind-down images conformance gateway-conformance interop upgrade

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-19s %s\n", $$1, $$2 }' Makefile

lab: envoy ## Build and run three clusters and three federation servers as local processes, until Ctrl-C
	$(CARGO) build --locked $(LAB)
	exec $(TARGET)/debug/isthmus-lab up --envoy $(ARGS)

test: ## Run formatting checks, lints, all Rust tests, and end-to-end checks in the lab and on kind clusters
	@deploy/setup/stages.sh setup programs docs-check chart-check lint-and-rust-tests lab-check pod-tests

e2e: next ## Test the whole product in one kind lab; or one phase, and keep the lab: make e2e ARGS="-m policy --keep"
	@ISTHMUS_REQUIRE=all $(PYTEST) --binaries=$(abspath $(TARGET))/optimized --other-binaries=$(abspath $(TARGET))/next $(ARGS)

soak: ## Run the tests that need real time or outside suites; or some of them: make soak PARTS="churn flagger"
	@deploy/setup/stages.sh --keep-going $(PARTS)

# The stages of `test`, `e2e` and `soak`.
programs:
	$(CARGO) build --locked --workspace --bins

OPTIMIZED = $(CARGO) build --locked --profile optimized --workspace --exclude multi-cluster-e2e-sim
optimized:
	$(OPTIMIZED) $(addprefix --bin ,isthmus isthmus-agent isthmus-gateway isthmus-lab isthmus-node isthmus-server)

# The second build for the upgrade test: the agent, the gateway and the server without debug assertions. A debug build overloads two cores.
# Cargo writes both builds to the same files, so the first one is restored at the end.
next: optimized
	$(OPTIMIZED) $(addprefix --bin isthmus-,agent gateway server) \
		$(patsubst %,--config profile.optimized.package.%.debug-assertions=false,agent-agent east-west-gateway-gateway federation-server)
	mkdir -p $(TARGET)/next && cp $(addprefix $(TARGET)/optimized/,isthmus isthmus-agent isthmus-gateway isthmus-node isthmus-server) $(TARGET)/next
	$(MAKE) optimized

# Many tests wait for timeouts, so more of them run than there are cores. Clippy checks the examples, which take long to link.
# The only documentation tests are those of agent-objects.
rust-tests:
	RUST_TEST_THREADS=$$((2 * $$(nproc))) $(CARGO) test --locked --workspace --tests --no-fail-fast
	$(CARGO) test --locked --doc -p multi-cluster-e2e-features -p agent-objects

# The lints get the CPU while the tests wait for timeouts.
lint-and-rust-tests:
	@nice -n 19 $(MAKE) lint & $(MAKE) rust-tests; status=$$?; wait $$! || { echo "make lint has failed" >&2; exit 1; }; exit $$status

docs-check:
	@"$$(deploy/setup/python.sh)/python" multi-cluster-e2e/reference/generate.py --check $(TARGET)/debug

chart-check:
	@deploy/chart/test.sh
	@deploy/kind/test.sh

lab-check:
	$(TARGET)/debug/isthmus-lab check --require-envoy $(ARGS)

# The default FailoverPolicy follows measured latency, which parallel tests distort.
default-failover: envoy programs
	ISTHMUS_DEFAULT_FAILOVER=1 $(CARGO) test --locked -p multi-cluster-e2e-features -p multi-cluster-e2e-scenarios --test it -- --test-threads 1 \
		$(addprefix scenarios::,dead_link drain flapping_link killed_targets no_reachable_exporter packet_loss_to_servers partial_partition)

wan: network-tools programs ## Test connections, leases and the leader for ten minutes on long and lossy links (requires root)
	ISTHMUS_REQUIRE=all ISTHMUS_WAN_LONG=1 $(CARGO) test --locked -p multi-cluster-e2e-features -p multi-cluster-e2e-scenarios --test it -- \
		--test-threads 3 wan::endurance wan::paths

pod-tests:
	@$(PYTEST) --binaries=$(abspath $(TARGET))/debug -m smoke $(ARGS)

# The slow tests of the phase `install` continue with the state of its other tests.
$(POD_PARTS): optimized
	@ISTHMUS_REQUIRE=all $(PYTEST) --binaries=$(abspath $(TARGET))/optimized --junitxml=$(abspath $(TARGET))/soak/$@/junit.xml \
		$(if $(BOOKINFO),--bookinfo=$(abspath $(BOOKINFO))) $(if $(CERT_MANAGER),--cert-manager=$(abspath $(CERT_MANAGER))) \
		-m '$(if $(filter slow,$@),install or slow,$(subst -,_,$@))' $(ARGS)

# Telemetry changes all filter chains, so the tests of routes and policies run with it too.
with-telemetry: envoy
	ISTHMUS_TELEMETRY=1 $(CARGO) test --locked -p multi-cluster-e2e-features -p agent-agent --test it -- access:: ingress:: routing::

# With the package `features`, cargo reuses the dependencies that other targets built. The agent's tests start other binaries.
check: $(if $(filter agent-agent,$(CRATE)),programs) ## Lint a crate and the crates that use it, and run its tests: make check CRATE=federation-model
	$(if $(CRATE),,$(error name a crate: make check CRATE=federation-model))
	$(CARGO) clippy --locked --all-targets -p multi-cluster-e2e-features \
		$$($(CARGO) tree --locked --workspace --invert $(CRATE) --depth 1 --prefix none | awk 'NF { print "-p", $$1 }' | sort -u) -- -D warnings
	$(CARGO) test --locked --all-targets -p multi-cluster-e2e-features -p $(CRATE)

torture: ## Inject faults into real servers under load, and check the recorded history: make torture ROUNDS=100 ARGS="--servers 5"
	$(CARGO) build --locked -p multi-cluster-e2e-torture -p multi-cluster-e2e-lab -p federation-server -p federation-cli
	$(TARGET)/debug/isthmus-torture --rounds $(or $(ROUNDS),100) $(ARGS)

bench: envoy ## Run a benchmark with release builds: make bench ARGS=failover
	$(CARGO) build --locked --release --workspace --exclude multi-cluster-e2e-sim --bins
	$(TARGET)/release/isthmus-bench $(or $(ARGS),propagation)

sim: ## Simulate the federation with many seeds: make sim SEEDS=10000; or with one: make sim ARGS="--seed 17 --verbose"
	$(CARGO) build --locked --profile optimized -p multi-cluster-e2e-sim
	$(TARGET)/optimized/isthmus-sim $(or $(ARGS),--seeds $(SEEDS))

setup: envoy prometheus kubernetes istio-crds chromium network-tools ## Check the installed tools, and install what the tests need: Envoy, Prometheus, Kubernetes, Istio's CRDs, a browser, HAProxy, Squid, Unbound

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

# Without them, the tests with real packets or an HTTP proxy are skipped.
network-tools:
	@deploy/setup/network-tools.sh || [ "$${ISTHMUS_REQUIRE:-}" != all ]

build: ## Build all binaries for release
	$(CARGO) build --locked --release --workspace --exclude multi-cluster-e2e-sim --bins

images: ## Build the container image isthmus
	@deploy/images/build.sh $(ARGS)

kind: ## Start three connected kind clusters with a sample application
	@deploy/kind/up.sh $(ARGS)

kind-down: ## Remove the kind clusters
	@deploy/kind/down.sh

conformance: ## Run the MCS-API conformance suite on two kind clusters, and save the report: make conformance SUITE=PATH
	@deploy/kind/conformance.sh "$(MCS_SUITE)" $(ARGS)

gateway-conformance: ## Run the Gateway API conformance suite on a kind cluster, and save the report: make gateway-conformance SUITE=PATH
	@deploy/kind/gateway-conformance.sh "$(GATEWAY_SUITE)" $(ARGS)

interop: ## Test SPIFFE federation with a SPIRE server in both directions: make interop SPIRE=PATH
	$(CARGO) build --locked --workspace --example spire
	$(TARGET)/debug/examples/spire "$(SPIRE)"

upgrade: envoy programs ## Run the binaries of an earlier release beside the current ones: make upgrade PREVIOUS=DIR
	@multi-cluster-e2e/upgrade.sh "$(PREVIOUS)" $(TARGET)/debug

docs: programs ## Generate the references in docs/reference
	@"$$(deploy/setup/python.sh)/python" multi-cluster-e2e/reference/generate.py $(TARGET)/debug

dist: ## Build the files of a release in dist/: CLI archive, image, chart, SBOM and checksums
	@deploy/release/dist.sh $(ARGS)

fmt: ## Format the sources
	$(CARGO) fmt --all

lint: ## Check formatting and lints
	$(CARGO) fmt --all -- --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	multi-cluster-e2e/pods/lint.sh
	deploy/setup/luacheck.sh
	"$$(deploy/setup/kubernetes.sh actionlint)/actionlint" .github/workflows/*.yaml

deny: ## Check licenses, advisories and sources of dependencies (requires cargo-deny)
	@if $(CARGO) deny --version >/dev/null 2>&1; then \
		$(CARGO) deny --locked check; \
	else \
		echo "cargo-deny is not installed, so nothing was checked; install it: cargo install --locked cargo-deny" >&2; exit 69; \
	fi

clean: ## Remove build results; the cache with Envoy and Kubernetes stays
	$(CARGO) clean
