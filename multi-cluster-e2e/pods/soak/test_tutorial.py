"""Follows the four walk-throughs word for word in one lab, and compares the output that the pages show.

A block without a language has commands, and the `text` block after it has their output. A `yaml` block is saved under the name in
its first line. The output must contain the shown lines in their order. In these lines, `...` matches any text. The `sh` block
prepares the lab for the task pages, so it runs last.
"""

import os
import re
import shlex
import signal
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from support import guides, kind
from support.lab import DEPLOY, ENVIRONMENT, ROOT, wait_for

PAGES = [ROOT / f"docs/getting-started/{name}.md" for name in ("tutorial", "shared-root", "geo-failover", "latency-dashboard")]
# Fingerprints, dates, addresses, ports, revisions and measurements differ in each run.
VARYING = re.compile(
    r"[0-9a-f]{16,}|\d{4}-\d\d-\d\dT[\d:]+Z|\d+(\.\d+){3}|(?<=:)\d{4,5}\b|(?<=revision )\d+"
    r"|\d[\d.]* (µs|ms|s|min|days|B|kB|MB)\b"
)
# These commands change nothing. The page tells the reader to repeat them until a change has arrived.
REPEATABLE = re.compile(r"exec client -- curl |^isthmus (explain|incidents|latency|traffic|check)\b")
REPEAT_SECONDS = 90


@dataclass
class Block:
    language: str
    text: str
    shown: str = ""


def read_pages() -> list[Block]:
    blocks: list[Block] = []
    for language, text in guides.BLOCK.findall("".join(page.read_text(encoding="utf-8") for page in PAGES)):
        if language == "text":
            blocks[-1].shown = text
        else:
            blocks.append(Block(language, text))
    return blocks


def stable_lines(text: str) -> list[str]:
    return [" ".join(VARYING.sub("*", line).split()) for line in text.splitlines()]


def missing_line(shown: str, output: str) -> str | None:
    """Returns the first shown line that the output lacks."""
    remaining = iter(stable_lines(output))
    for line in stable_lines(shown):
        pattern = ".*".join(re.escape(part) for part in line.split("..."))
        if line not in ("", "...") and not any(re.fullmatch(pattern, found) for found in remaining):
            return line
    return None


class Shell:
    """The reader's shell. Only the `export` of the page leads it to a cluster."""

    def __init__(self, directory: Path) -> None:
        self.log = directory / "output"
        self.exports = ""
        absent = {"KUBECONFIG": f"{directory}/config", "ISTHMUS_HOME": f"{directory}/home"}
        self.environment = ENVIRONMENT | absent | {"PATH": os.environ["PATH"], "BROWSER": "true"}

    def start(self, commands: str) -> subprocess.Popen[bytes]:
        with self.log.open("w") as log:
            return subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", self.exports + commands],
                cwd=ROOT,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def output(self) -> str:
        return self.log.read_text(encoding="utf-8")

    def stop(self, process: subprocess.Popen[bytes]) -> None:
        """Presses Ctrl-C if the commands still run, and prints their output."""
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGINT)
        print(self.output().rstrip(), flush=True)
        process.wait(timeout=30)

    def run(self, block: Block) -> None:
        deadline = time.monotonic() + (REPEAT_SECONDS if REPEATABLE.search(block.text) else 0)
        while True:
            process = self.start(block.text)
            try:
                code = process.wait(timeout=600)
            finally:
                self.stop(process)
            missing = missing_line(block.shown, self.output())
            if code == 0 and missing is None:
                return
            assert time.monotonic() < deadline, f"{block.text}exit code: {code}; missing line: {missing}"
            time.sleep(2)

    def run_until_shown(self, block: Block) -> None:
        process = self.start(block.text)
        try:
            wait_for(lambda: missing_line(block.shown, self.output()), None)
        finally:
            self.stop(process)


def continue_with_tasks(preparation: Block, lab: kind.Lab, shell: Shell) -> None:
    shell.run(Block("", preparation.text.replace("make kind", f"{DEPLOY}/kind/up.sh --from {lab.binaries}")))
    shell.run(Block("", "kubectl config use-context kind-east\n" + "".join(guides.blocks("tasks/sidecars.md")[:2])))
    shell.run(Block("", "isthmus check\n"))


def test_tutorial_works_as_printed(lab: kind.Lab, tmp_path: Path, pytestconfig: pytest.Config) -> None:
    shell, began = Shell(tmp_path), time.monotonic()
    roots: set[str] = set()
    [preparation] = [block for block in read_pages() if block.language == "sh"]
    for block in read_pages():
        if block == preparation:
            continue

        print(f"\n--- {time.monotonic() - began:.0f} s\n{block.text}", flush=True)
        if block.language == "yaml":
            (ROOT / block.text.split()[1]).write_text(block.text)
        elif block.text.startswith("make kind "):
            # The same script as in the Makefile, with the binaries under test.
            lab.create(*shlex.split(block.text)[2].removeprefix("ARGS=").split())
        elif block.text.startswith("export "):
            shell.exports += block.text
        elif block.text == "isthmus dashboard\n":
            shell.run_until_shown(block)
        elif block.text == "make kind-down\n":
            continue_with_tasks(preparation, lab, shell)
            if not pytestconfig.option.keep:
                shell.run(block)
        else:
            shell.run(block)
            roots.update(re.findall(r"CN=Isthmus Root \w+", shell.output()))
    assert len(roots) == 1, f"the clusters must share one root CA: {roots}"
