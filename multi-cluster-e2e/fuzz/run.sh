#!/usr/bin/env bash
# Usage: run.sh SECONDS [TARGET...]. Runs each fuzz target for that time. Needs a C++ compiler for libFuzzer.
set -euo pipefail
cd "$(dirname "$0")/../.."

seconds=$1
shift
[ $# -gt 0 ] || set -- gateway dns credentials http_head admission
build=${CARGO_TARGET_DIR:-target}

# Cargo applies the wrapper only to the crates of the workspace, and caches them separately. It reuses all dependencies.
RUSTC_WORKSPACE_WRAPPER=$PWD/multi-cluster-e2e/fuzz/rustc.sh "${CARGO:-cargo}" build --locked \
	-p multi-cluster-e2e-features -p multi-cluster-e2e-fuzz --features libfuzzer-sys/link_libfuzzer

status=0
for target in "$@"; do
	directory=$build/fuzz/$target
	mkdir -p "$directory/corpus"
	echo "fuzzing $target for $seconds s"
	if FUZZ_TARGET=$target FUZZ_CORPUS=$directory/corpus "$build/debug/isthmus-fuzz" "$directory/corpus" \
		-max_total_time="$seconds" -max_len=65535 -len_control=0 -timeout=20 -artifact_prefix="$directory/" >"$directory/log" 2>&1; then
		grep -a '^#.*DONE' "$directory/log"
	else
		tail -n 25 "$directory/log"
		echo "$target has failed; to repeat an input: FUZZ_TARGET=$target $build/debug/isthmus-fuzz FILE" >&2
		status=1
	fi
done
exit $status
