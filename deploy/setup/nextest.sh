#!/bin/sh
# Provides the test runner cargo-nextest, and prints its path.
#
# Tries, in this order: the cache; PATH; conda-forge, if micromamba, mamba or conda is installed; and `cargo install`, which takes
# several minutes. Concurrent runs are safe.
set -eu
. "$(dirname "$0")/common.sh"

VERSION=0.9.132
BUILD=hb17b654_0
SHA256=e087c328735a7c9665f6dec276656dc1283c159ee11b94891e8aa39ed71bf029

directory=$(cache_directory)/nextest-$VERSION
program=$directory/cargo-nextest
mkdir -p "$directory"
one_at_a_time "$directory/.lock"

if [ ! -x "$program" ]; then
    # .config/nextest.toml rejects a version that is too old.
    ! command -v cargo-nextest || exit 0

    work=$(mktemp -d "$directory/.fetch.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM

    if find_conda >/dev/null && from_conda "$work" cargo-nextest "cargo-nextest=$VERSION=$BUILD" "$SHA256"; then
        mv -f "$work/cargo-nextest" "$program"
    else
        say "compiling cargo-nextest $VERSION"
        CARGO_PROFILE_DEV_DEBUG=false "${CARGO:-cargo}" install --locked --quiet --debug --root "$work" --target-dir "$work/target" \
            "cargo-nextest@$VERSION" >&2
        mv -f "$work/bin/cargo-nextest" "$program"
    fi
fi
printf '%s\n' "$program"
