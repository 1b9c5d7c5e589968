#!/bin/sh
# Builds the container images and prints their names.
#
#   deploy/images/build.sh [--profile dev|release] [--from DIR] [--base IMAGE] [--tag TAG]
#                          [--sample] [--sample-base IMAGE] [--envoy PATH]
#
#   --profile       build profile (default: release)
#   --from          use the programs in DIR instead of building them: isthmus, isthmus-agent, isthmus-gateway, isthmus-node,
#                   isthmus-server, and isthmus-lab for --sample
#   --base          base image, whose libraries this machine's replace (default: scratch)
#   --tag           tag of the images isthmus and isthmus-sample (default: the version in Cargo.toml)
#   --sample        also build the sample application of the kind lab
#   --sample-base   its base image, with sh, curl and dig (default: nicolaka/netshoot:v0.15)
#   --envoy         also build isthmus-envoy with this Envoy, for clusters that cannot pull Envoy's own image
#
# On Linux, cargo builds the programs on this machine. Elsewhere, the container engine builds them with Dockerfile.
# DOCKER_HOST selects the container engine. Images are not pushed. Concurrent runs are safe.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"

profile=release from='' base='' tag='' envoy='' sample=false sample_base=nicolaka/netshoot:v0.15
while [ $# -gt 0 ]; do
    case $1 in
    --sample)
        sample=true
        shift
        continue
        ;;
    --profile | --from | --base | --tag | --sample-base | --envoy) [ $# -ge 2 ] || fail "$1 requires a value" 64 ;;
    *) fail "unknown argument $1; usage: see the top of $0" 64 ;;
    esac
    case $1 in
    --profile) profile=$2 ;;
    --from) from=$2 ;;
    --base) base=$2 ;;
    --tag) tag=$2 ;;
    --sample-base) sample_base=$2 ;;
    --envoy) envoy=$2 ;;
    esac
    shift 2
done
case $profile in
dev) built=debug ;;
release) built=release ;;
*) fail "--profile must be dev or release, not $profile" 64 ;;
esac
if [ -z "$tag" ]; then
    tag=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n1)
fi
need docker
docker version --format '{{.Server.Version}}' >/dev/null 2>&1 ||
    fail "no container engine responds (DOCKER_HOST is ${DOCKER_HOST:-not set}); start one, or run deploy/setup/engine.sh" 69
# Without buildx, use the engine's classic builder.
if docker buildx version >/dev/null 2>&1; then export DOCKER_BUILDKIT=1; else export DOCKER_BUILDKIT=0; fi

if [ "$(uname -s)" != Linux ]; then
    [ -z "$from$envoy" ] && [ "$sample" = false ] || fail "--from, --envoy and --sample require Linux" 69
    commit=$(git -C "$root" rev-parse --short=8 HEAD)
    docker build --file "$here/Dockerfile" --build-arg "COMMIT=$commit" --tag "isthmus:$tag" "$root" >&2
    printf '%s\n' "isthmus:$tag"
    exit 0
fi
for tool in ldd strip nft; do
    command -v "$tool" >/dev/null 2>&1 || fail "$tool is required but not installed (Debian: apt install binutils nftables)" 69
done

programs='isthmus isthmus-agent isthmus-gateway isthmus-server'
# Earlier releases lack it.
[ -n "$from" ] && [ ! -e "$from/isthmus-node" ] || programs="$programs isthmus-node"
if [ -z "$from" ]; then
    # The same packages as in other builds, so that cargo reuses the results, but only the binaries of the images.
    binaries=$programs
    [ "$sample" = false ] || binaries="$binaries isthmus-lab"
    # shellcheck disable=SC2046,SC2086 # one flag for each binary
    (cd "$root" && "${CARGO:-cargo}" build --locked --profile "$profile" --workspace --exclude multi-cluster-e2e-sim \
        $(printf -- '--bin %s ' $binaries)) >&2
    from=${CARGO_TARGET_DIR:-$root/target}/$built
fi

stage=$(mktemp -d "${TMPDIR:-/tmp}/isthmus-image.XXXXXX")
trap 'rm -rf "$stage"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# libraries PROGRAM: its shared libraries, with the loader last.
libraries() {
    ldd "$1" | awk '$2 == "=>" && $3 ~ /^\// { print $3 } $1 ~ /^\// { loader = $1 } END { if (loader) print loader }'
}

for program in $programs; do
    [ -x "$from/$program" ] || fail "$from/$program does not exist; build it first, or omit --from"
done
# The init container of sidecars redirects connections with nft.
# shellcheck disable=SC2086 # names
(cd "$from" && "$here/rootfs.sh" "$stage/isthmus/rootfs" $programs "$(command -v nft)")
# build CONTEXT DOCKERFILE BASE NAME
build() {
    set -- "$1" "$2" "$4" ${3:+--build-arg "BASE=$3"}
    context=$1 file=$2 name=$3
    shift 3
    docker build --quiet --file "$here/$file" --tag "$name" "$@" "$context" >"$stage/log" 2>&1 ||
        fail "could not build $name: $(cat "$stage/log"); if images cannot be pulled, use a local image for --sample-base"
    printf '%s\n' "$name"
}
build "$stage/isthmus" prebuilt.Dockerfile "$base" "isthmus:$tag"

if [ -n "$envoy" ]; then
    ln -s "$envoy" "$stage/envoy"
    "$here/rootfs.sh" "$stage/proxy/rootfs" "$stage/envoy"
    build "$stage/proxy" prebuilt.Dockerfile scratch "isthmus-envoy:$tag"
fi

if [ "$sample" = true ]; then
    own=$stage/sample/rootfs/opt/isthmus
    mkdir -p "$own"
    strip -o "$own/isthmus-lab" "$from/isthmus-lab"
    libraries "$from/isthmus-lab" | while read -r library; do
        install -D -m 755 "$(readlink -f "$library")" "$own/lib/$(basename "$library")"
    done
    loader=$(libraries "$from/isthmus-lab" | tail -n1)
    mkdir -p "$stage/sample/rootfs/usr/local/bin"
    printf '#!/bin/sh\nexec /opt/isthmus/lib/%s --library-path /opt/isthmus/lib /opt/isthmus/isthmus-lab "$@"\n' \
        "$(basename "$loader")" >"$stage/sample/rootfs/usr/local/bin/isthmus-lab"
    chmod 755 "$stage/sample/rootfs/usr/local/bin/isthmus-lab"
    build "$stage/sample" sample.Dockerfile "$sample_base" "isthmus-sample:$tag"
fi
