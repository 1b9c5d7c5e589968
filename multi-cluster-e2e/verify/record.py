"""The file passed.txt, with the last pass of each part."""

import math
import subprocess
from dataclasses import dataclass
from pathlib import Path

from parts import PARTS, ROOT

FILE = Path(__file__).with_name("passed.txt")
HEADER = "# The last pass of each part of `make verify`, which writes this file. The times do not include builds.\n"
NEVER = "never"


@dataclass(frozen=True)
class Pass:
    commit: str
    seconds: int


def parse(text: str) -> dict[str, Pass]:
    passes = {}
    for line in text.splitlines():
        match line.partition("#")[0].split():
            case []:
                pass
            case [_, commit] if commit == NEVER:
                pass
            case [name, commit, seconds, "s"] if seconds.isdecimal():
                passes[name] = Pass(commit, int(seconds))
            case _:
                raise ValueError(f"{FILE} has an invalid line; correct or remove it: {line}")
    return passes


def render(passes: dict[str, Pass]) -> str:
    """Only the parts that exist."""
    text = HEADER
    for name in sorted(part.name for part in PARTS):
        last = passes.get(name)
        text += f"{name:<20} {last.commit} {last.seconds:>5} s\n" if last else f"{name:<20} {NEVER}\n"
    return text


def read() -> dict[str, Pass]:
    return parse(FILE.read_text())


def save(name: str, result: Pass) -> None:
    FILE.write_text(render(read() | {name: result}))


def git(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True, check=False)


def tested_commit() -> str | None:
    """None if the working tree differs from its commit, apart from the files that the parts write."""
    status = git("status", "--porcelain", "--", ".", f":!{FILE.relative_to(ROOT)}", ":!docs/conformance")
    if status.returncode != 0 or status.stdout:
        return None
    return git("rev-parse", "--short=8", "HEAD").stdout.strip()


def age(last: Pass | None) -> float:
    """The number of commits since the pass. It is infinite without a pass, and if this clone lacks the commit."""
    if last is None:
        return math.inf
    count = git("rev-list", "--count", f"{last.commit}..HEAD", "--")
    return int(count.stdout) if count.returncode == 0 else math.inf
