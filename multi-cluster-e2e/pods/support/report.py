"""The table at the end of a run, and the error and `isthmus gather` archive of each failure. They are saved beside the JUnit file."""

import os
import subprocess
from collections import Counter, defaultdict
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest

from support.lab import ROOT, STATE, run

COMMIT = pytest.StashKey[str]()
# The columns, by pytest's name for the outcome.
COLUMNS = {"passed": "passed", "failed": "failed", "error": "errors", "xfailed": "expected", "skipped": "skipped"}
GATHER_SECONDS = 60


def directory(config: pytest.Config) -> Path:
    return Path(config.option.xmlpath).resolve().parent


def pytest_sessionstart(session: pytest.Session) -> None:
    commit = run("git", "-C", ROOT, "describe", "--always", "--dirty", "--exclude=*", check=False).stdout.strip()
    session.config.stash[COMMIT] = commit or "unknown"
    directory(session.config).mkdir(parents=True, exist_ok=True)
    for file in directory(session.config).glob("failed-*"):
        file.unlink()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    # The parameters of a test often fail together, and so do all tests that need a failed fixture.
    name = item.originalname if report.when == "call" else f"{item.path.parent.name}-{report.when}"
    stem = directory(item.config) / f"failed-{name}"
    if report.failed:
        # pytest prints it only at the end of the run.
        with stem.with_suffix(".txt").open("a") as file:
            print(item.nodeid, report.longreprtext, report.capstdout, sep="\n", file=file)
        if (STATE / "ca").exists() and not stem.with_suffix(".tar.gz").exists():
            with suppress(subprocess.TimeoutExpired):
                run("isthmus", "gather", f"--file={stem}.tar.gz", check=False, seconds=GATHER_SECONDS)
    return report


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Adds a skipped test to the list that `deploy/setup/stages.sh` prints."""
    log = os.environ.get("ISTHMUS_SKIP_LOG")
    # The details of an expected failure are not a tuple.
    if log and report.skipped and isinstance(report.longrepr, tuple):
        _file, _line, reason = report.longrepr
        with Path(log).open("a") as file:
            print(f"{report.nodeid}:", *reason.split(), file=file)


def row(name: str, reports: list[tuple[str, pytest.TestReport]]) -> str:
    minutes, seconds = divmod(round(reports[-1][1].stop - reports[0][1].start), 60)
    counts = Counter(outcome for outcome, _ in reports)
    return f"{name:<13}{minutes:>3}:{seconds:02}" + "".join(f"{counts[outcome]:>9}" for outcome in COLUMNS)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> Generator[None, None, None]:
    yield
    entries = ((outcome, entry) for outcome, entries in terminalreporter.stats.items() for entry in entries)
    reports = sorted((pair for pair in entries if isinstance(pair[1], pytest.TestReport)), key=lambda pair: pair[1].start)
    if not reports:
        return
    phases = defaultdict(list)
    for outcome, report in reports:
        phases[report.nodeid.partition("/")[0]].append((outcome, report))
    inotify = Path("/proc/sys/fs/inotify/max_user_instances")
    lines = [
        f"{'phase':<13}{'time':>6}" + "".join(f"{title:>9}" for title in COLUMNS.values()),
        *(row(name, of_phase) for name, of_phase in phases.items()),
        row("total", reports),
        *(f"failed: {report.nodeid}" for _, report in reports if report.failed),
        f"commit {config.stash[COMMIT]}",
        *([f"fs.inotify.max_user_instances is {inotify.read_text().strip()}"] if inotify.exists() else []),
    ]
    (directory(config) / "summary.txt").write_text("\n".join(lines) + "\n")
    terminalreporter.write_sep("=", f"saved in {directory(config)}")
    terminalreporter.write_line("\n".join(lines))
