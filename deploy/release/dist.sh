#!/bin/sh
# Builds the files of a release for one platform in dist/. Nothing is published.
#
#   deploy/release/dist.sh [--platform linux/ARCH] [--image REPOSITORY] [--manual URL]
#
#   --platform   linux/amd64 or linux/arm64 (default: this machine's)
#   --image      where publish.sh will push the image; it becomes the default of the CLI and the chart
#   --manual     the address of the site; hints and alerts then link to its pages
#
# On macOS, the only file is the archive of the CLI. On Linux, the others are isthmus-node, the images as an archive for `docker load`, the
# chart, and an SBOM (SPDX) of the crates in Cargo.lock. The files of other platforms stay.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"
cd "$root"

system=$(uname -s | tr '[:upper:]' '[:lower:]')
architecture=$(host_architecture) repository=isthmus manual=''
while [ $# -gt 0 ]; do
    [ $# -ge 2 ] || fail "$1 requires a value; usage: see the top of $0" 64
    case $1 in
    --platform)
        [ "$system" = linux ] || fail "only Linux builds for another platform; omit --platform" 64
        architecture=${2#linux/}
        ;;
    --image) repository=$2 ;;
    --manual) manual=$2 ;;
    *) fail "unknown argument $1; usage: see the top of $0" 64 ;;
    esac
    shift 2
done
case $repository in *[!a-z0-9._:/-]*) fail "$repository is not the name of a repository; use lowercase letters" 64 ;; esac
case $manual in *[!A-Za-z0-9._~:/%-]*) fail "$manual is not the address of a site" 64 ;; esac

version=$(project_version "$root")
suffix=$version-$system-$architecture
target=${CARGO_TARGET_DIR:-$root/target}
ISTHMUS_COMMIT=$(git describe --always --dirty --abbrev=8 --exclude '*')
# The CLI contains this copy of the chart.
ISTHMUS_CHART=$target/published-chart
export ISTHMUS_COMMIT ISTHMUS_CHART

mkdir -p dist "$target"
rm -rf "$ISTHMUS_CHART"
cp -R deploy/chart "$ISTHMUS_CHART"
sed "s|^  repository: isthmus\$|  repository: $repository|; s|^manualUrl: .*|manualUrl: \"$manual\"|" deploy/chart/values.yaml >"$ISTHMUS_CHART/values.yaml"
[ "$repository" = isthmus ] || printf 'annotations:\n  isthmus.dev/published-image: "%s"\n' "$repository" >>"$ISTHMUS_CHART/Chart.yaml"

if [ "$system" = linux ]; then
    engine=$(deploy/setup/engine.sh)
    export "$engine"
    binaries=$(deploy/setup/cross.sh "$architecture" release isthmus isthmus-agent isthmus-gateway isthmus-node isthmus-server)
    images=$(deploy/images/build.sh --platform "linux/$architecture" --from "$binaries" --tag "$version-$architecture")
    # With --output, only its owner could read the file.
    # shellcheck disable=SC2086 # names
    docker save $images >"dist/isthmus-image-$suffix.tar"
    gzip --force "dist/isthmus-image-$suffix.tar"
    tar -czf "dist/isthmus-node-$suffix.tar.gz" LICENSE -C "$binaries" isthmus-node

    tools=$(deploy/setup/kubernetes.sh helm syft)
    "$tools/helm" package "$ISTHMUS_CHART" --destination dist >&2
    SYFT_CHECK_FOR_APP_UPDATE=false "$tools/syft" scan --quiet file:Cargo.lock --source-name isthmus --source-version "$version" \
        --output "spdx-json=dist/isthmus-$version.spdx.json"
else
    "${CARGO:-cargo}" build --locked --release -p federation-cli --config "profile.release.strip='symbols'"
    binaries=$target/release
fi
tar -czf "dist/isthmus-cli-$suffix.tar.gz" LICENSE -C "$binaries" isthmus

ls dist
