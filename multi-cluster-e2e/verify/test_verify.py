"""The choice of parts, the record, and that each test on pods belongs to a part."""

import math
import subprocess
from pathlib import Path

import pytest

import record
from parts import PARTS, ROOT, named
from record import Pass
from schedule import Candidate, fitting, take_next

COLLECT = ("multi-cluster-e2e/pods/run.sh", "--collect-only", "-qq")


def names(candidates: list[Candidate]) -> list[str]:
    return [candidate.name for candidate in candidates]


def test_oldest_parts_get_the_time_and_keep_their_order() -> None:
    candidates = [Candidate("new", 1, 10), Candidate("old", 5, 30), Candidate("long", 3, 40), Candidate("never", math.inf, 20)]

    assert names(fitting(candidates, 50)) == ["old", "never"]
    assert names(fitting(candidates, 60)) == ["new", "old", "never"]
    assert names(fitting(candidates, math.inf)) == names(candidates)
    assert fitting(candidates, 5) == []


def test_slow_part_takes_its_time_from_the_newest_candidate() -> None:
    first, new, old = Candidate("first", 2, 10), Candidate("new", 1, 10), Candidate("old", 9, 10)
    candidates = [first, new, old]

    assert take_next(candidates, 30) == first
    assert take_next(candidates, 15) == old
    assert take_next(candidates, 15) is None


def test_record_lists_each_part_once() -> None:
    passes = {"churn": Pass("0123abcd", 900)}

    assert record.parse(record.render(passes | {"removed": Pass("0123abcd", 1)})) == passes
    assert record.render(record.read()) == record.FILE.read_text()


def test_record_with_a_merge_conflict_is_rejected() -> None:
    with pytest.raises(ValueError, match="<<<<<<<"):
        record.parse("<<<<<<< HEAD\n")


def test_pass_at_an_unknown_commit_is_oldest() -> None:
    assert record.age(Pass("0" * 8, 1)) == record.age(None) == math.inf


def test_groups_and_parts_run_in_the_order_of_the_table() -> None:
    names = [part.name for part in named(["slow", "global_dns"])]
    assert names == ["slow-platforms", "slow-others", "slow-disruption", "global-dns", "install"]


def collected(markers: str, directory: Path) -> set[str]:
    command = [*COLLECT, f"--junitxml={directory}/junit.xml", "-m", markers]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return {line for line in output.splitlines() if "::" in line}


def test_each_test_on_pods_belongs_to_a_part(tmp_path: Path) -> None:
    selections = [part.command[part.command.index("-m") + 1] for part in PARTS if "-m" in part.command]
    all_markers = " or ".join(f"({markers})" for markers in selections)
    of_parts = collected(all_markers, tmp_path)

    assert of_parts
    assert of_parts == collected("not cost", tmp_path)
