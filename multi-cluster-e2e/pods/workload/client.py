"""Runs calls side by side. Input: a JSON list of `[module.function, argument...]`. Output: a JSON list of their results."""

import importlib
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait

from workload import QUIET_SECONDS


def main() -> None:
    calls = json.load(sys.stdin)
    pool, runs = ThreadPoolExecutor(len(calls)), []
    for name, *arguments in calls:
        module, function = name.split(".")
        runs.append(pool.submit(getattr(importlib.import_module(f"workload.{module}"), function), *arguments))
        # Spreads the start, because all clusters share the cores of one machine.
        time.sleep(float(sys.argv[1]))
    wait(runs, QUIET_SECONDS + 60)
    errors = [run.exception() if run.done() else TimeoutError() for run in runs]
    results = [
        {"error": " ".join(repr(error).split())[:200]} if error else run.result() for run, error in zip(runs, errors, strict=True)
    ]
    print(json.dumps(results), flush=True)
    os._exit(0)


main()
