"""Load that runs in the background of a pod, so that it outlasts the API server: `python3 -m workload.traffic FLAG HOST...`.

It ends when /tmp/FLAG.end exists, and writes its counts and failures to /tmp/FLAG.json."""

import json
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from workload import HTTP, TCP
from workload.calls import addresses, read_until, send

INTERVAL_SECONDS = 1
TIMEOUT_SECONDS = 5
FLAG, *HOSTS = sys.argv[1:]
COUNTS: Counter[str] = Counter()
FAILURES: list[tuple[str, float, str, str]] = []


def is_running() -> bool:
    time.sleep(INTERVAL_SECONDS)
    return not Path(f"/tmp/{FLAG}.end").exists()


def attempt(kind: str, host: str, action: Callable[[], object]) -> None:
    """A failure has the time at which its attempt began, or at which its long connection ended."""
    started = time.time()
    COUNTS[kind] += 1
    try:
        action()
    except (OSError, HTTPException) as error:
        FAILURES.append((kind, time.time() if kind == "connection" else started, host, repr(error)))


def request(address: str) -> None:
    with closing(HTTPConnection(address, HTTP, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", "/")
        response = connection.getresponse()
        if response.status != 200:
            raise HTTPException(response.status, response.read())


def hold(address: str) -> None:
    with send(address, TCP, "") as connection:
        connection.settimeout(4 * TIMEOUT_SECONDS)
        while is_running():
            connection.sendall(b"ping\n")
            if not read_until(connection, "\n"):
                raise ConnectionError("closed")


def repeat(kind: str, host: str, action: Callable[[], object]) -> None:
    """Attempts start on time, also while earlier ones wait."""
    threads: list[threading.Thread] = []
    while is_running():
        threads = [*filter(threading.Thread.is_alive, threads), threading.Thread(target=attempt, args=(kind, host, action))]
        threads[-1].start()
        if kind == "connection":
            threads[-1].join()
    for thread in threads:
        thread.join()


def main() -> None:
    threads = []
    for host in HOSTS:
        work: list[tuple[str, str, Callable[[], object]]] = [("lookup", host, partial(addresses, host))]
        for address in addresses(host):
            path = f"{host} ({address})"
            work += [("request", path, partial(request, address)), ("connection", path, partial(hold, address))]
        threads += [threading.Thread(target=repeat, args=arguments) for arguments in work]
    for thread in threads:
        thread.start()
    Path(f"/tmp/{FLAG}.begun").touch()
    for thread in threads:
        thread.join()
    Path(f"/tmp/{FLAG}.part").write_text(json.dumps([COUNTS, FAILURES]))
    Path(f"/tmp/{FLAG}.part").rename(f"/tmp/{FLAG}.json")


main()
