"""Prints the latency that each path adds to a request through a plain Service. Needs an optimized build."""

from statistics import quantiles

import pytest

from support.callers import LOCAL_PLAIN, POD_CALLERS, Caller
from support.lab import host

pytestmark = pytest.mark.usefixtures("all_pods")
ROUNDS, REQUESTS = 5, 1000


def server(caller: Caller) -> str:
    """The server runs in west, in the mode of the caller."""
    return host("server", caller.namespace, "cluster" if caller.cluster == "west" else "clusterset")


def test_added_latency() -> None:
    """The paths take turns, so that other load affects them alike."""
    times: dict[Caller, list[float]] = {caller: [] for caller in POD_CALLERS}
    for _ in range(ROUNDS):
        for caller in POD_CALLERS:
            times[caller] += caller.call("latencies", server(caller), REQUESTS)

    plain = quantiles(times[LOCAL_PLAIN], n=100)
    for caller, samples in times.items():
        assert len(samples) == ROUNDS * REQUESTS
        own = quantiles(samples, n=100)
        print(f"\n{caller}: p50 {own[49]:.0f} us ({own[49] - plain[49]:+.0f}), p99 {own[98]:.0f} us ({own[98] - plain[98]:+.0f})")
