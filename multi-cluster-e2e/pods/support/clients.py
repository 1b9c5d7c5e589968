"""Keeps the processes of `workload/client.py` for later calls. `kubectl exec` and the start of Python cost more than most calls."""

import subprocess
import tempfile
import threading
from collections import defaultdict
from contextlib import suppress

from support.lab import COMMAND_SECONDS, ENVIRONMENT

Command = tuple[str, ...]
# The stream to an idle process can be dead without notice, for example after a test has cut off its node.
IDLE_ACCEPT_SECONDS = 30


class Client:
    def __init__(self, command: Command) -> None:
        self.errors = tempfile.TemporaryFile("w+")
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=self.errors, text=True, env=ENVIRONMENT)

    def read_line(self, seconds: int) -> str:
        """Empty if the process has ended or the time is over."""
        assert self.process.stdout
        timeout = threading.Timer(seconds, self.process.kill)
        timeout.start()
        try:
            return self.process.stdout.readline()
        finally:
            timeout.cancel()

    def accepts(self, line: str, seconds: int) -> bool:
        with suppress(BrokenPipeError):
            print(line, file=self.process.stdin, flush=True)
        return self.read_line(seconds) == "\n"

    def close(self) -> str:
        """Returns the error output."""
        with suppress(BrokenPipeError), self.process:
            self.process.kill()
        with self.errors:
            self.errors.seek(0)
            return self.errors.read()


IDLE: defaultdict[Command, list[Client]] = defaultdict(list)


def take_idle(command: Command) -> Client | None:
    try:
        return IDLE[command].pop()
    except IndexError:
        return None


def submit(command: Command, line: str) -> Client:
    """Only calls that have not begun are repeated, so that a pod that ends during a call fails the test."""
    while client := take_idle(command):
        if client.accepts(line, IDLE_ACCEPT_SECONDS):
            return client
        client.close()

    client = Client(command)
    assert client.accepts(line, COMMAND_SECONDS), f"{command}: {client.close()}"
    return client


def ask(command: Command, line: str) -> str:
    client = submit(command, line)
    answer = client.read_line(COMMAND_SECONDS)
    assert answer, f"{command}: {client.close()}"

    IDLE[command].append(client)
    return answer
