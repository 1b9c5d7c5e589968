#!/bin/sh
# Provides Traefik for the test of an ingress controller, and prints its path.
#
#   deploy/setup/traefik.sh
#
# Downloads the pinned package from conda-forge to the cache. Requires micromamba, mamba or conda on Linux x86-64.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

PACKAGE=traefik=3.7.1=h1266ff2_0
SHA256=d7c2a9516e14603c86653449dbca21a8cdad7169c6a434d2178be9d36f81f158

directory=$(cache_directory)/$PACKAGE
if [ ! -x "$directory/traefik" ]; then
    mkdir -p "$directory"
    work=$(mktemp -d "$directory/.fetch.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    from_conda "$work" traefik "$PACKAGE" "$SHA256" || fail 'install micromamba, so that Traefik can be downloaded' 69
    mv -f "$work/traefik" "$directory/traefik"
fi
printf '%s\n' "$directory/traefik"
