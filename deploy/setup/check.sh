#!/bin/sh
# The script of `make check`: runs the lints and tests for the files that differ from the commit $BASE.
# $CRATE names crates instead. The Makefile provides the other variables.
set -eu
cd "$(dirname "$0")/../.."
. deploy/setup/common.sh

# The crates whose output the golden files show.
TRANSLATION='agent-ambient agent-diagnostics agent-exports agent-imports agent-ir agent-objects agent-policy agent-translate agent-xds'

changed=''
[ -n "$CRATE" ] || changed=$(git diff --name-only --no-renames "$BASE" -- && git ls-files --others --exclude-standard)
if [ -z "$CRATE$changed" ]; then
    say "no file differs from $BASE; to check commits too: make check BASE=origin/main"
    exit 0
fi

has_changed() { printf '%s\n' "$changed" | grep -qE "$1"; }

# A crate is named after its directory.
crates=$CRATE
for directory in $(printf '%s\n' "$changed" | cut -d/ -f1,2 | sort -u); do
    [ ! -f "$directory/Cargo.toml" ] || crates="$crates $(printf '%s' "$directory" | tr / -)"
done

# The rules of the repository apply to all files.
packages='-p multi-cluster-e2e-tidy'
filter='binary_id(multi-cluster-e2e-tidy::rules)'
linted=''
for crate in $crates; do
    linted="$linted -p $crate"
    filter="$filter | (package($crate) & not ($SYSTEM_TESTS))"

    case " $TRANSLATION " in
    *" $crate "*)
        packages="$packages -p agent-golden"
        filter="$filter | test(translation_matches_golden_files)"
        ;;
    esac

    # These tests start the binaries of other crates.
    case $crate in
    agent-agent | east-west-gateway-node) "$MAKE" --no-print-directory lab-programs envoy namespace-tools ;;
    agent-golden) "$MAKE" --no-print-directory envoy namespace-tools ;;
    esac
done

lint() {
    if [ -n "$linted" ]; then
        say "checking$crates"
        # shellcheck disable=SC2086 # one flag for each package
        "$CARGO" fmt $linted -- --check
        # shellcheck disable=SC2086
        $CLIPPY --quiet $linted -- -D warnings
    fi
    ! has_changed '\.(py|go|lua)$|^\.github/' || "$MAKE" --no-print-directory lint-scripts
}

# An incremental build mostly uses one core, so the lints run beside it.
lint &
lints=$!

status=0
# shellcheck disable=SC2086
"$(deploy/setup/nextest.sh)" nextest run --locked --tests $packages $linted --filterset "$filter" --status-level slow || status=$?
wait "$lints" || fail "the lints have failed; their messages are above"
[ "$status" = 0 ] || exit "$status"

! has_changed '^deploy/(chart|crds|kind)/' || "$MAKE" --no-print-directory chart-check
! has_changed '^Cargo\.(toml|lock)$' || say "the dependencies of all crates may have changed; also run: make test"
! has_changed '^multi-cluster-e2e/' || say "most tests of multi-cluster-e2e are system tests; also run: make test-system"
