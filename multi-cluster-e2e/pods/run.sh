#!/bin/sh
# Runs the tests in the kind lab. The arguments go to pytest. ISTHMUS_BIN is the directory of the CLI.
set -eu
cd "$(dirname "$0")"
tools=$(../../deploy/setup/python.sh)
image/build.sh
exec "$tools/pytest" "$@"
