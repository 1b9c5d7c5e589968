"""Prints the CPU time of two node proxies beside that of two sidecars, on a TCP port. Needs a release build without access logs."""

from statistics import median

import pytest

from support.callers import LOCAL, LOCAL_AMBIENT, Caller
from support.lab import docker, host, nodes

pytestmark = pytest.mark.usefixtures("all_pods")
ROUNDS = 3
TICK_MICROSECONDS = 10_000
# The number of operations, and further arguments of redis-benchmark.
LOADS = {
    "request": (100_000, "-c 16 -t ping_inline"),
    "new connection": (1_500, "-c 4 -t ping_inline -k 0"),
    "megabyte": (1_000, "-c 4 -t set -d 1000000"),
}


def ticks(program: str) -> int:
    """Of all such processes in west. Idle Envoys add little."""
    stats = "".join(docker("exec", node, "sh", "-c", "cat /proc/[0-9]*/stat; true") for node in nodes())
    return sum(int(value) for line in stats.splitlines() if f"({program})" in line for value in line.split()[13:15])


@pytest.mark.parametrize("load", LOADS)
def test_cost(load: str) -> None:
    count, arguments = LOADS[load]

    def microseconds(caller: Caller, program: str) -> float:
        address, before = caller.call("addresses", host("server", caller.namespace))[0], ticks(program)
        assert "requests per second" in caller.exec("redis-benchmark", "-q", "-h", address, "-n", str(count), *arguments.split())
        return (ticks(program) - before) * TICK_MICROSECONDS / count

    rounds = [(microseconds(LOCAL_AMBIENT, "isthmus-node"), microseconds(LOCAL, "envoy")) for _ in range(ROUNDS)]
    ambient, sidecars = map(median, zip(*rounds, strict=True))
    print(f"\nCPU per {load}: node proxies {ambient:.1f} us, sidecars {sidecars:.1f} us, ratio {ambient / sidecars:.2f}")
