#!/bin/sh
# Prints a value for RUSTUP_TOOLCHAIN if rustup cannot provide the compiler of rust-toolchain.toml, and otherwise nothing.
# The value is rustup's default toolchain. tools.sh checks that it is new enough.
set -eu
cd "$(dirname "$0")"
. ./common.sh

command -v rustup >/dev/null 2>&1 || exit 0
# This installs the pinned compiler, if rustup is allowed and able to.
! cargo --version >/dev/null 2>&1 || exit 0

default=$(rustup default | cut -d' ' -f1)
say "rustup cannot install the compiler of rust-toolchain.toml; using $default"
printf '%s\n' "$default"
