#!/bin/sh
# Builds the files of a release for this machine's platform in dist/.
#
#   deploy/release/dist.sh [--cli-only]
#
#   --cli-only   only the archive of the CLI; the only choice on macOS
#
# The other files are the image as an archive for `docker load`, the chart, an SBOM (SPDX) of the crates in Cargo.lock, and the
# checksums. Nothing is published.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"
cd "$root"

case ${1:-} in
'') [ "$(uname -s)" = Linux ] || fail "only Linux builds the image; use --cli-only" 69 ;;
--cli-only) ;;
*) fail "unknown argument $1; usage: see the top of $0" 64 ;;
esac
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n1)
platform=$(uname -s | tr '[:upper:]' '[:lower:]')-$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
ISTHMUS_COMMIT=$(git describe --always --dirty --abbrev=8 --exclude '*')
export ISTHMUS_COMMIT
binaries=${CARGO_TARGET_DIR:-$root/target}/release
rm -rf dist
mkdir -p dist/cli

if [ $# = 0 ]; then
    engine=$(deploy/setup/engine.sh)
    export "$engine"
    image=$(deploy/images/build.sh)
    # With --output, only its owner could read the file.
    docker save "$image" >"dist/isthmus-image-$version-$platform.tar"
    gzip "dist/isthmus-image-$version-$platform.tar"
    tar -czf "dist/isthmus-node-$version-$platform.tar.gz" LICENSE -C "$binaries" isthmus-node
    tools=$(deploy/setup/kubernetes.sh helm syft)
    "$tools/helm" package deploy/chart --destination dist >&2
    SYFT_CHECK_FOR_APP_UPDATE=false "$tools/syft" scan --quiet file:Cargo.lock --source-name isthmus --source-version "$version" \
        --output "spdx-json=dist/isthmus-$version.spdx.json"
else
    "${CARGO:-cargo}" build --locked --release -p federation-cli
fi
strip -o dist/cli/isthmus "$binaries/isthmus"
cp LICENSE dist/cli
tar -C dist/cli -czf "dist/isthmus-cli-$version-$platform.tar.gz" isthmus LICENSE
rm -r dist/cli

cd dist
if command -v sha256sum >/dev/null 2>&1; then sha256sum isthmus*; else shasum -a 256 isthmus*; fi >SHA256SUMS
cat SHA256SUMS
