name: test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_INCREMENTAL: "0"
  ISTHMUS_REQUIRE: all

jobs:
  make:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        target: [test, lint, test-system]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Install the compiler of rust-toolchain.toml
        run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with: {key: "${{ matrix.target }}"}
      - name: Cache the downloaded tools
        uses: actions/cache@v4
        with:
          path: ~/.cache/isthmus
          key: tools-${{ matrix.target }}-${{ hashFiles('deploy/setup/**') }}
      - if: matrix.target != 'test'
        uses: actions/setup-go@v6
        with: {go-version-file: deploy/setup/kubernetes/go.mod, cache: false}

      - name: make test
        if: matrix.target == 'test'
        run: |
          # Ubuntu restricts user namespaces by default.
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          deploy/setup/as-user.sh make test
      - name: make lint
        if: matrix.target == 'lint'
        run: |
          sudo apt-get update
          sudo apt-get install --yes lua-check
          make lint
      # As root, for real packets, disk images and the node image.
      - name: make test-system
        if: matrix.target == 'test-system'
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          trap 'sudo chown -R "$USER" target ~/.cache/isthmus ~/.cargo' EXIT
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make test-system

      - if: failure() && matrix.target == 'test-system'
        uses: actions/upload-artifact@v4
        with: {name: tests-on-pods, path: target/e2e, if-no-files-found: ignore}

  deny:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: cargo deny
        uses: EmbarkStudios/cargo-deny-action@v2
        with: {arguments: --locked}
