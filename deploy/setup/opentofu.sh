#!/bin/sh
# Provides OpenTofu and its Helm provider for the test of an installation, and prints their directory.
#
#   deploy/setup/opentofu.sh
#
# Downloads the pinned packages from conda-forge to the cache. Requires micromamba, mamba or conda on Linux x86-64.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

TOFU=opentofu=1.11.5=ha770c72_0
TOFU_SHA256=3134ad6622c0075c5b2a85f1a329b55c843a21c7f7686b5f05aec829e8cf741a
PROVIDER=terraform-provider-helm=3.1.2=h520bb56_0
PROVIDER_SHA256=8b31da2461781dc5eddd5a78b64a5d0101d0fd0652450fe0340f0834f29ee4f3

directory=$(cache_directory)/$TOFU
if [ ! -x "$directory/tofu" ]; then
    mkdir -p "$directory"
    work=$(mktemp -d "$directory/.fetch.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    from_conda "$work" tofu "$TOFU" "$TOFU_SHA256" || fail 'install micromamba, so that OpenTofu can be downloaded' 69

    "$(find_conda)" create --quiet --yes --no-deps --prefix "$work/provider" --channel conda-forge "$PROVIDER" >&2
    binary=$(find "$work/provider/plugins" -type f -name 'terraform-provider-helm*')
    printf '%s  %s\n' "$PROVIDER_SHA256" "$binary" | sha256sum --check --status || fail "$PROVIDER does not have the pinned hash"

    rm -rf "$directory/plugins"
    mv "$work/provider/plugins" "$directory/plugins"
    mv -f "$work/tofu" "$directory/tofu"
fi
printf '%s\n' "$directory"
