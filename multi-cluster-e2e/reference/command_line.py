"""The page of the CLI, from its help texts."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from markdown import page

# Options of each command, which only the first section lists.
GLOBAL = re.compile(r"^ +(?:--servers|--identity|--home|--agents|-o, --output|-h, --help)\b.*\n(?:(?: {10}.*)?\n)*", re.MULTILINE)


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True, env={"COLUMNS": "100"}).stdout


def commands(binary: Path, *verbs: str) -> Iterator[str]:
    text = re.sub(r" +$", "", output(binary, *verbs, "--help"), flags=re.MULTILINE)
    shown = re.sub(r"(?:Global o|O)ptions:\n(?=\S|\Z)", "", GLOBAL.sub("", text)) if verbs else text
    yield f"## {' '.join(['isthmus', *verbs])}\n\n```text\n{shown.strip()}\n```"
    # The first page has its commands in groups.
    listed = text.partition("\nCommands:\n")[2].partition("\n\n")[0] if verbs else text.partition("\nGlobal options:")[0]
    for verb in re.findall(r"^  ([a-z-]+)", listed, re.MULTILINE):
        if verb != "help":
            yield from commands(binary, *verbs, verb)


def reference(binaries: Path) -> str:
    return page(
        "Command line",
        "The output of `--help`. All commands accept the options of the first section.",
        *commands(binaries / "isthmus"),
    )
