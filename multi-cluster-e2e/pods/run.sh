#!/bin/sh
# Runs pytest with these arguments, without a build. See CONTRIBUTING.md.
set -eu
cd "$(dirname "$0")"
tools=$(../../deploy/setup/python.sh)
exec "$tools/pytest" "$@"
