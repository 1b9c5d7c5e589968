"""Runs calls side by side, for each line of its input. The optional argument is the maximum number of concurrent calls.

A line is a JSON list of `[start in seconds, module.function, argument...]`. The answer is an empty line at once, and then a line
with the results.
"""

import importlib
import json
import os
import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any

from workload import QUIET_SECONDS


def result(run: Future[Any]) -> Any:
    error = run.exception() if run.done() else TimeoutError()
    return {"error": " ".join(repr(error).split())[:200]} if error else run.result()


def run_all(calls: list[list[Any]]) -> list[Any]:
    pool = ThreadPoolExecutor(int(sys.argv[1]) if sys.argv[1:] else len(calls))
    began = time.monotonic()

    runs = []
    for start, name, *arguments in calls:
        time.sleep(max(0, began + start - time.monotonic()))
        module, function = name.split(".")
        runs.append(pool.submit(getattr(importlib.import_module(f"workload.{module}"), function), *arguments))

    # A call of `Caller.during` lasts as long as its test.
    wait(runs, QUIET_SECONDS + 60 if len(runs) > 1 else None)
    return [result(run) for run in runs]


def main() -> None:
    importlib.import_module("workload.calls")
    for line in sys.stdin:
        print(flush=True)

        # The end of the child closes the connections of its calls, and ends those that hang.
        if os.fork() == 0:
            os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
            print(json.dumps(run_all(json.loads(line))), flush=True)
            os._exit(0)

        _, status = os.wait()
        if status != 0:
            sys.exit(1)


main()
