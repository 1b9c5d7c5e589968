#!/bin/sh
# Pushes and signs the files that dist.sh has built for amd64 and arm64, and writes their signed checksums into dist/.
#
#   deploy/release/publish.sh REPOSITORY [COSIGN-FLAG...]
#
# For the REPOSITORY HOST/OWNER/isthmus, the images for both architectures are HOST/OWNER/isthmus:VERSION and :VERSION-capture, and the
# chart is oci://HOST/OWNER/charts/isthmus. Log in with `docker login` first.
# Without --key, cosign signs with the identity of the workflow.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"

[ $# -ge 1 ] || fail "usage: see the top of $0" 64
repository=$1
shift

need cosign helm
engine=$("$root/deploy/setup/engine.sh")
export "$engine"
version=$(project_version "$root")
charts=${repository%/*}/charts
cd "$root/dist"

# Another value would publish a chart and a CLI that name the wrong image.
helm show values "isthmus-$version.tgz" | grep -qxF "  repository: $repository" ||
    fail "dist/ was built for another repository; run: make dist ARGS=\"--image $repository\""
for architecture in amd64 arm64; do
    [ -f "isthmus-image-$version-linux-$architecture.tar.gz" ] || fail "dist/ has no image for $architecture; run dist.sh with --platform"
done
# As for the container engine, a registry on this machine needs no TLS.
case $repository in localhost:* | 127.0.0.1:*) plain=true ;; *) plain=false ;; esac

for architecture in amd64 arm64; do
    docker load --quiet --input "isthmus-image-$version-linux-$architecture.tar.gz" >&2
done

# push_image SUFFIX: pushes the image VERSION$SUFFIX for both architectures, and sets `image` to its name with the digest.
push_image() {
    for architecture in amd64 arm64; do
        docker tag "isthmus:$version-$architecture$1" "$repository:$version-$architecture$1"
        docker push --quiet "$repository:$version-$architecture$1" >&2
    done
    docker manifest create --amend --insecure="$plain" "$repository:$version$1" "$repository:$version-amd64$1" "$repository:$version-arm64$1" >&2
    pushed=$(docker manifest push --purge --insecure="$plain" "$repository:$version$1")
    image=$repository@$(printf '%s\n' "$pushed" | tail -n1)
}
push_image -capture
capture=$image
push_image ''

pushed=$(helm push --plain-http="$plain" "isthmus-$version.tgz" "oci://$charts" 2>&1) || fail "could not push the chart: $pushed"
chart=$charts/isthmus@$(printf '%s\n' "$pushed" | sed -n 's/^Digest: //p')

# A tag could move between the push and the signature.
cosign sign --yes --recursive "$@" "$image" "$capture"
cosign sign --yes "$@" "$chart"
sha256sum isthmus* >SHA256SUMS
cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json "$@" SHA256SUMS >&2

printf '%s\n' "$image" "$capture" "$chart"
