#!/bin/sh
# Builds the container images and prints their names. isthmus:TAG has all binaries. isthmus:TAG-capture has only nft, for the init
# container of pods with a sidecar.
#
#   deploy/images/build.sh [--profile dev|release] [--from DIR] [--base IMAGE] [--tag TAG] [--platform linux/ARCH]
#                          [--sample] [--sample-base IMAGE] [--envoy PATH]
#
#   --profile       build profile (default: release)
#   --from          use the programs in DIR instead of building them: isthmus, isthmus-agent, isthmus-gateway, isthmus-node,
#                   isthmus-server, and isthmus-lab for --sample
#   --base          base image, whose libraries this machine's replace (default: scratch)
#   --tag           tag of the images isthmus and isthmus-sample (default: the version in Cargo.toml)
#   --platform      linux/amd64 or linux/arm64; cross-compiles, without emulation (default: the CPU of the container engine)
#   --sample        also build the sample application of the kind lab
#   --sample-base   its base image, with sh, curl and dig (default: nicolaka/netshoot:v0.15)
#   --envoy         also build isthmus-envoy with this Envoy, for clusters that cannot pull Envoy's own image
#
# On Linux with ldd, strip and nft, and for --platform with apt, cargo builds the binaries on this machine. Otherwise, it runs in a container.
# deploy/setup/engine.sh selects the container engine. Images are not pushed. Concurrent runs are safe.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"

profile=release from='' base='' tag='' platform='' envoy='' sample=false sample_base=docker.io/nicolaka/netshoot:v0.15
while [ $# -gt 0 ]; do
    case $1 in
    --sample)
        sample=true
        shift
        continue
        ;;
    --profile | --from | --base | --tag | --platform | --sample-base | --envoy) [ $# -ge 2 ] || fail "$1 requires a value" 64 ;;
    *) fail "unknown argument $1; usage: see the top of $0" 64 ;;
    esac
    case $1 in
    --profile) profile=$2 ;;
    --from) from=$2 ;;
    --base) base=$2 ;;
    --tag) tag=$2 ;;
    --platform) platform=$2 ;;
    --sample-base) sample_base=$2 ;;
    --envoy) envoy=$2 ;;
    esac
    shift 2
done
case $profile in dev | release) ;; *) fail "--profile must be dev or release, not $profile" 64 ;; esac
case $platform in '' | linux/amd64 | linux/arm64) ;; *) fail "--platform must be linux/amd64 or linux/arm64, not $platform" 64 ;; esac
[ -z "$platform" ] || [ "$sample$envoy" = false ] || fail "the images of the kind lab are for this machine; omit --platform" 64
[ -n "$tag" ] || tag=$(project_version "$root")

engine=$("$root/deploy/setup/engine.sh" --find)
export "$engine"
# Without buildx, use the engine's classic builder.
if docker buildx version >/dev/null 2>&1; then export DOCKER_BUILDKIT=1; else export DOCKER_BUILDKIT=0; fi

stage=$(mktemp -d "${TMPDIR:-/tmp}/isthmus-image.XXXXXX")
trap 'rm -rf "$stage"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

if builds_images_on_host && { [ -z "$platform" ] || command -v apt-get >/dev/null; }; then
    "$here/stage.sh" "$stage" "$profile" "$sample" "$from" "$envoy" "${platform#linux/}"
else
    [ -z "$from$envoy" ] || fail "--from and --envoy require Linux with ldd, strip and nft (Debian: apt install binutils nftables)" 69
    say "building the binaries in a container; the volumes isthmus-target and isthmus-crates keep the results"
    docker build --quiet --file "$here/Dockerfile" --target tools --tag isthmus-builder "$stage" >/dev/null
    commit=$(git -C "$root" rev-parse --short=8 HEAD 2>/dev/null) || commit=unknown
    # The files return through a pipe, so that they belong to this user. SELinux would deny access to the sources.
    # shellcheck disable=SC2016 # for the shell of the container
    docker run --rm --log-driver none --security-opt label=disable --env "ISTHMUS_COMMIT=$commit" --env CARGO_TARGET_DIR=/target \
        --env ISTHMUS_CACHE=/target/cache \
        --volume "$root:/source:ro" --volume isthmus-target:/target --volume isthmus-crates:/usr/local/cargo/registry isthmus-builder \
        sh -ec '/source/deploy/images/stage.sh /stage "$@" >&2; tar -C /stage -cf - .' \
        sh "$profile" "$sample" '' '' "${platform#linux/}" >"$stage/files.tar"
    tar -C "$stage" -xpf "$stage/files.tar"
fi

# build CONTEXT DOCKERFILE BASE NAME
build() {
    set -- "$1" "$2" "$4" ${3:+--build-arg "BASE=$3"} ${platform:+--platform "$platform"}
    context=$1 file=$2 name=$3
    shift 3
    docker build --quiet --file "$here/$file" --tag "$name" "$@" "$context" >"$stage/log" 2>&1 ||
        fail "could not build $name: $(cat "$stage/log"); if images cannot be pulled, use a local image for --sample-base"
    printf '%s\n' "$name"
}
build "$stage/isthmus" prebuilt.Dockerfile "$base" "isthmus:$tag"
build "$stage/capture" prebuilt.Dockerfile scratch "isthmus:$tag-capture"
[ -z "$envoy" ] || build "$stage/proxy" prebuilt.Dockerfile scratch "isthmus-envoy:$tag"
[ "$sample" = false ] || build "$stage/sample" sample.Dockerfile "$sample_base" "isthmus-sample:$tag"
