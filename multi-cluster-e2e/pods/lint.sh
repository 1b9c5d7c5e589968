#!/bin/sh
# Checks the formatting, lints and types of the Python and Go sources here.
set -eu
cd "$(dirname "$0")"
tools=$(../../deploy/setup/python.sh)
"$tools/ruff" format --check
"$tools/ruff" check
"$tools/mypy" .
if gofmt -l image | grep .; then exit 1; fi
CGO_ENABLED=0 go -C image vet
