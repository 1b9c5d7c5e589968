#!/bin/sh
# Checks the formatting, lints and types of the Python and Go sources here, in ../reference and in ../verify.
set -eu
cd "$(dirname "$0")"
tools=$(../../deploy/setup/python.sh)
for sources in . ../reference ../verify ../../deploy/site; do
    "$tools/ruff" format --config pyproject.toml --check "$sources"
    "$tools/ruff" check --config pyproject.toml --config "src = ['$sources']" "$sources"
    "$tools/mypy" "$sources"
done
if gofmt -l image | grep .; then exit 1; fi
CGO_ENABLED=0 go -C image vet
