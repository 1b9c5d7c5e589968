#!/bin/sh
# Builds the image isthmus-workload, and loads it into the clusters east and west of the kind lab.
set -eu
image=$(cd "$(dirname "$0")" && pwd)
here=$image/../../../deploy/kind
. "$here/lib.sh"

[ -f "$state/env" ] || fail "there is no kind lab; start one: make kind"
export "$(grep ^DOCKER_HOST "$state/env")"
if docker buildx version >/dev/null 2>&1; then export DOCKER_BUILDKIT=1; else export DOCKER_BUILDKIT=0; fi
base=isthmus.local/base:bookworm
docker image inspect "$base" >/dev/null 2>&1 || base=debian:bookworm-slim
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
CGO_ENABLED=0 go -C "$image" build -buildvcs=false -o "$stage/grpc-go"
docker build --quiet --network host --build-arg "BASE=$base" --file "$image/Dockerfile" --tag isthmus-workload:kind "$stage" >/dev/null
load() { load_images "$1" isthmus-workload:kind; }
at_once load east west
