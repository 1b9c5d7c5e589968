"""Runs the parts of `make e2e` and `make soak` whose last pass is oldest, and records each pass in passed.txt.

examples:
  make verify MINUTES=45
  make verify MINUTES=45 ARGS=--dry-run
  make verify PARTS="ambient churn"

exit codes: 0 no part has failed, 1 a part has failed, 2 invalid arguments, 130 interrupted.
With ISTHMUS_REQUIRE=all, a part that lacks outside software fails.
"""

import argparse
import json
import math
import os
import subprocess
import sys
import time
from dataclasses import dataclass

import record
from parts import GROUPS, PARTS, ROOT, Command, Lab, Part, named, results_directory
from record import Pass
from schedule import Candidate, fitting, take_next

# The estimate for a part that has never passed.
UNKNOWN_SECONDS = 600
# Exists in a kind lab of the tests, but not in the lab of `make kind`.
TEST_LAB = ROOT / ".kind/tested-build"


@dataclass(frozen=True)
class Outcome:
    text: str
    has_failed: bool = False
    seconds: int = 0


def succeeds(command: Command) -> bool:
    environment = os.environ | {"ISTHMUS_REQUIRE": "all"}
    # The arguments of `make verify` are not meant for the targets that the parts call.
    for name in ("ARGS", "MAKEFLAGS", "MAKELEVEL"):
        environment.pop(name, None)
    return subprocess.run(command, cwd=ROOT, env=environment, check=False).returncode == 0


def remove_lab() -> None:
    if TEST_LAB.exists():
        succeeds(("deploy/kind/down.sh",))


def run_part(part: Part, commit: str | None) -> Outcome:
    print(f"\n=== {part.name}", flush=True)
    if part.lab is Lab.OWN:
        remove_lab()
    if not succeeds(part.build):
        return Outcome("FAILED to build", has_failed=True)

    started = time.monotonic()
    has_passed = succeeds(part.command)
    seconds = round(time.monotonic() - started)

    if not has_passed:
        directory = results_directory(part.name)
        return Outcome(f"FAILED; see {directory}" if directory.exists() else "FAILED", has_failed=True, seconds=seconds)
    if commit is None or commit != record.tested_commit():
        return Outcome("passed, but not recorded: commit your changes before a run", seconds=seconds)

    record.save(part.name, Pass(commit, seconds))
    return Outcome("passed", seconds=seconds)


def run_parts(candidates: list[Candidate], seconds: float, keeps_lab: bool, outcomes: dict[str, Outcome]) -> None:
    commit = record.tested_commit()
    # The lab of an earlier run has an unknown state.
    is_lab_damaged = True
    while candidate := take_next(candidates, seconds):
        if is_lab_damaged and not keeps_lab:
            remove_lab()

        [part] = named([candidate.name])
        outcomes[part.name] = Outcome("interrupted", has_failed=True)
        outcomes[part.name] = run_part(part, commit)
        is_lab_damaged = outcomes[part.name].has_failed
        seconds -= outcomes[part.name].seconds


def print_outcomes(parts: list[Part], outcomes: dict[str, Outcome]) -> None:
    print()
    for part in parts:
        if outcome := outcomes.get(part.name):
            duration = f"{outcome.seconds // 60:>3} min {outcome.seconds % 60:02} s" if outcome.seconds else ""
            print(f"  {part.name:<20} {duration:>12}  {outcome.text}")

    waiting = [part.name for part in parts if part.name not in outcomes]
    if waiting:
        print(f"\nLeft for a later run: {' '.join(waiting)}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make verify", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="PART", help=f"a part, or one of {', '.join(GROUPS)} (default: all parts)")
    parser.add_argument("--minutes", type=float, default=math.inf, help="the time for the parts, without their builds")
    parser.add_argument("--dry-run", action="store_true", help="only print the parts that would run")
    parser.add_argument("--list", action="store_true", help="only print the names of the parts, as JSON")
    parser.add_argument("--keep", action="store_true", help="use a kept kind lab, and keep it also after a failure")

    arguments = parser.parse_args()
    try:
        arguments.parts = named(arguments.names) if arguments.names else PARTS
    except KeyError as error:
        parser.error(f"there is no part {error}; the parts are: {' '.join(part.name for part in PARTS)}")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    if arguments.list:
        print(json.dumps([part.name for part in arguments.parts]))
        return 0

    passes = record.read()
    is_required = os.environ.get("ISTHMUS_REQUIRE") == "all"
    outcomes: dict[str, Outcome] = {}
    candidates: list[Candidate] = []
    for part in arguments.parts:
        last = passes.get(part.name)
        if missing := part.missing():
            outcomes[part.name] = Outcome(f"NOT RUN: it needs {', '.join(missing)}", has_failed=is_required)
        else:
            candidates.append(Candidate(part.name, record.age(last), last.seconds if last else UNKNOWN_SECONDS))

    seconds = arguments.minutes * 60
    if arguments.dry_run:
        for candidate in fitting(candidates, seconds):
            history = "no known pass" if candidate.age == math.inf else f"passed {candidate.age} commits ago"
            outcomes[candidate.name] = Outcome(f"would run: {history}", seconds=round(candidate.seconds))
        print_outcomes(arguments.parts, outcomes)
        return 0

    try:
        run_parts(candidates, seconds, arguments.keep, outcomes)
    except KeyboardInterrupt:
        return 130
    finally:
        if not arguments.keep:
            remove_lab()
        print_outcomes(arguments.parts, outcomes)
    return int(any(outcome.has_failed for outcome in outcomes.values()))


if __name__ == "__main__":
    sys.exit(main())
