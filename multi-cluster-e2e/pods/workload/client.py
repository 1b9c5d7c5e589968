"""Runs calls side by side. Input: a JSON list of `[start in seconds, module.function, argument...]`. Output: their results.

The optional argument is the maximum number of concurrent calls.
"""

import importlib
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait

from workload import QUIET_SECONDS


def main() -> None:
    calls = json.load(sys.stdin)
    pool, runs, began = ThreadPoolExecutor(int(sys.argv[1]) if sys.argv[1:] else len(calls)), [], time.monotonic()
    for start, name, *arguments in calls:
        time.sleep(max(0, began + start - time.monotonic()))
        module, function = name.split(".")
        runs.append(pool.submit(getattr(importlib.import_module(f"workload.{module}"), function), *arguments))
    # A call of `Caller.during` lasts as long as its test.
    wait(runs, QUIET_SECONDS + 60 if len(runs) > 1 else None)
    errors = [run.exception() if run.done() else TimeoutError() for run in runs]
    results = [
        {"error": " ".join(repr(error).split())[:200]} if error else run.result() for run, error in zip(runs, errors, strict=True)
    ]
    print(json.dumps(results), flush=True)
    os._exit(0)


main()
