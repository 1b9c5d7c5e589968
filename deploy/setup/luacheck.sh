#!/bin/sh
# Lints the Lua scripts that run in Envoy. On Debian, root installs luacheck if it is missing. With --install, only installs it.
set -eu
cd "$(dirname "$0")"
. ./common.sh

if ! command -v luacheck >/dev/null 2>&1 && ! (install_debian lua-check); then
    skip "luacheck is not installed"
fi
[ "${1:-}" != --install ] || exit 0
exec luacheck --quiet --std luajit --max-line-length 140 ../../agent
