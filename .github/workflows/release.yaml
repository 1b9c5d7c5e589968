# A tag such as v0.5.0 pushes and signs the image and the chart, deploys the manual, and attaches the other files to a draft release.
# Nothing is published unless all parts of verify.yaml pass on the tag.
# A maintainer publishes the draft. The repository needs the variable REGISTRY, the host of GitHub's container registry, and GitHub Pages.
# By default, the environment github-pages allows only the default branch, so add a deployment rule for the tags v*.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  addresses:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: read
    outputs:
      image: ${{ steps.image.outputs.name }}
      manual: ${{ steps.pages.outputs.base_url }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Compare the tag with the version
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - id: image
        env:
          REGISTRY: ${{ vars.REGISTRY }}
        run: echo "name=${REGISTRY:?set the variable REGISTRY of the repository}/${GITHUB_REPOSITORY_OWNER,,}/isthmus" >>"$GITHUB_OUTPUT"
      - id: pages
        uses: actions/configure-pages@v5

  build:
    needs: addresses
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Install Rust
        run: rustup toolchain install
      - if: runner.os == 'Linux'
        uses: actions/setup-go@v6
        with: {go-version-file: deploy/setup/kubernetes/go.mod, cache: false}
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install --yes nftables
      - run: make dist ARGS="--image ${{ needs.addresses.outputs.image }} --manual ${{ needs.addresses.outputs.manual }}"
      - name: Run the CLI
        run: |
          tar -xzf dist/isthmus-cli-*.tar.gz isthmus
          ./isthmus --version
          ./isthmus ca init --clusterset test --out "$RUNNER_TEMP/ca"
      - uses: actions/upload-artifact@v4
        with: {name: "dist-${{ matrix.runner }}", path: dist}

  verify:
    uses: ./.github/workflows/verify.yaml

  publish:
    needs: [addresses, build, verify]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
      IMAGE: ${{ needs.addresses.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      # Both Linux builds have a chart and an SBOM. Merged downloads would write them at the same time.
      - uses: actions/download-artifact@v5
        with: {pattern: "dist-*", path: platforms}
      - uses: sigstore/cosign-installer@v4.0.0
      - name: Push and sign
        run: |
          mkdir dist
          for platform in platforms/*; do cp "$platform"/* dist; done
          docker login "${IMAGE%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          deploy/release/publish.sh "$IMAGE"
      - name: Create the draft
        run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." dist/*

  manual:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: write
      id-token: write
    environment: github-pages
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: ISTHMUS_SOURCE_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" make site
      - uses: actions/upload-pages-artifact@v4
        with: {path: target/site}
      - uses: actions/deploy-pages@v4
