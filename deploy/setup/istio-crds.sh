#!/bin/sh
# Downloads the pinned version of Istio's API to the cache of Go, and prints the path of the file with its CRDs.
#
#   deploy/setup/istio-crds.sh
set -eu
. "$(dirname "$0")/common.sh"

MODULE=istio.io/api@v1.32.0
HASH='h1:37mJvg9I0biYZAEQF+MATs4FNeCpXEIVO3LFpVb6iNM='

need go
module=$(GOTOOLCHAIN=local go -C / mod download -json "$MODULE") ||
    fail "go could not download $MODULE; check that the module proxy is reachable: $module" 69
field() { printf '%s\n' "$module" | sed -n "s/.*\"$1\": \"\(.*\)\".*/\1/p"; }
[ "$(field Sum)" = "$HASH" ] || fail "$MODULE does not have the pinned hash $HASH"
printf '%s\n' "$(field Dir)/kubernetes/customresourcedefinitions.gen.yaml"
