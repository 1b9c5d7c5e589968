#!/bin/sh
# Lints the Lua scripts that run in Envoy. On Debian, root installs luacheck if it is missing.
set -eu
cd "$(dirname "$0")"
. ./common.sh

if ! command -v luacheck >/dev/null 2>&1 && ! (install_debian lua-check); then
    say "the Lua scripts were not checked"
    [ "${ISTHMUS_REQUIRE:-}" != all ]
    exit
fi
exec luacheck --quiet --std luajit --max-line-length 140 ../../agent
