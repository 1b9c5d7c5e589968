# Runs each part of `make verify` in a job of its own, each week and for each release. A part that lacks outside software fails.
# The repository needs the variable SUITES_URL, the address of a .tar.gz file with the software that CONTRIBUTING.md lists:
# the directories bookinfo, cert-manager, istiod and metallb, and the binaries kube-router, mcs.test and gateway.test.
name: verify

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"
  ISTHMUS_REQUIRE: all

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: list
        run: echo "parts=$(python3 multi-cluster-e2e/verify/main.py --list)" >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    env:
      PART: ${{ matrix.part }}
    steps:
      # The upgrade tests build the previous release from the history.
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with: {shared-key: verify}
      - uses: actions/setup-go@v6
        with: {go-version-file: deploy/setup/kubernetes/go.mod, cache: false}
      # For Prometheus and Jaeger.
      - uses: mamba-org/setup-micromamba@v2
      - if: matrix.part == 'publish'
        uses: sigstore/cosign-installer@v4.0.0
      - name: Install the packages of the parts
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          sudo sysctl fs.inotify.max_user_instances=512
          sudo apt-get update
          sudo apt-get install --yes docker-registry faketime ipset nftables qemu-user-static squid

      - name: Download the outside suites
        if: contains(fromJSON('["bookinfo", "cert-manager", "cert-manager-recovery", "conformance", "gateway-conformance", "istiod", "metallb", "policy-engine"]'), matrix.part)
        env:
          SUITES_URL: ${{ vars.SUITES_URL }}
        run: |
          curl -fsSL "${SUITES_URL:?set the variable SUITES_URL of the repository}" | tar -xz -C "$RUNNER_TEMP"
          {
            echo "BOOKINFO=$RUNNER_TEMP/bookinfo"
            echo "CERT_MANAGER=$RUNNER_TEMP/cert-manager"
            echo "ISTIOD=$RUNNER_TEMP/istiod"
            echo "METALLB=$RUNNER_TEMP/metallb"
            echo "POLICY_ENGINE=$RUNNER_TEMP/kube-router"
            echo "MCS_SUITE=$RUNNER_TEMP/mcs.test"
            echo "GATEWAY_SUITE=$RUNNER_TEMP/gateway.test"
          } >>"$GITHUB_ENV"

      # As a new user does: without root, and with the public images of the nodes and of Envoy.
      - name: Follow the tutorial
        if: matrix.part == 'tutorial'
        run: make verify PARTS=tutorial
      - name: Run the part on the node image of the tests
        if: matrix.part != 'tutorial'
        run: |
          trap 'sudo chown -R "$USER" target ~/.cache ~/.cargo' EXIT
          # shellcheck disable=SC2016 # for the shell of root
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" sh -ec 'deploy/setup/node-image.sh; make verify PARTS="$PART"'

      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: verify-${{ matrix.part }}
          path: |
            target/verify
            target/nextest
          if-no-files-found: ignore
