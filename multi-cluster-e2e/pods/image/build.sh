#!/bin/sh
# Builds the image isthmus-workload, and loads it into the kind lab.
set -eu
image=$(cd "$(dirname "$0")" && pwd)
here=$image/../../../deploy/kind
. "$here/lib.sh"

use_lab
if docker buildx version >/dev/null 2>&1; then export DOCKER_BUILDKIT=1; else export DOCKER_BUILDKIT=0; fi
base=isthmus.local/base:bookworm
docker image inspect "$base" >/dev/null 2>&1 || base=debian:bookworm-slim
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
CGO_ENABLED=0 go -C "$image" build -buildvcs=false -o "$stage/grpc-go"
docker build --quiet --network host --build-arg "BASE=$base" --file "$image/Dockerfile" --tag isthmus-workload:kind "$stage" >/dev/null
"$here/load.sh" isthmus-workload:kind
