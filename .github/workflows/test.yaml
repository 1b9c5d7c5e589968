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

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Free disk space for the build and the nodes
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Install Rust
        run: |
          rustup default "$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
          rustup component add clippy rustfmt
      - uses: actions/setup-go@v6
        with: {go-version-file: deploy/setup/kubernetes/go.mod, cache: false}
      # As root, for the tests in network namespaces.
      - name: make test
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" .ci/run
      - if: failure()
        run: sudo chmod -R a+rX target/e2e || true
      - if: failure()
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
