"""Options and the order of the tests. Each test has the marker of its directory, and in `soak` also the marker of its file."""

from pathlib import Path

import pytest
import yaml

pytest_plugins = ["support.fixtures", "support.report"]

HERE = Path(__file__).parent
# In the order in which they run. Tests that replace components come last.
PHASES = {
    "install": "`isthmus install` and `join` in empty clusters",
    "sample": "imports and the guides, with the sample application",
    "transparency": "applications on each path, compared with no mesh",
    "telemetry": "metrics, logs and traces",
    "policy": "the policy matrix, and policies that fail closed",
    "endpoints": "probes, load balancing and pods that end",
    "platforms": "emulated properties of other platforms",
    "access": "roles, grants, and the permissions of each component",
    "ambient": "node proxies, waypoints and machines",
    "isolation": "the resources of one namespace change nothing for the others",
    "istio": "both semantics, and Istio's gateways and extensions",
    "disruption": "crashes, rollouts, failed nodes and a CA rotation",
    "nat": "a cluster behind NAT, and a relay around a cut link",
    "global_dns": "one public name, spill-over and a rehearsed loss of a cluster",
    "labels": "an unchanged application that fails over with two labels, and shared routes",
    "defaults": "labels, exports and policies with the default values of the chart, without any proxy",
    "uninstall": "`isthmus uninstall`",
    "disaster": "the loss of the cluster with the only server, in a new lab",
    "gitops": "members and grants from Git, in new labs",
    "compromise": "the runbook for stolen credentials, in a new lab",
    "upgrade": "upgrades from the previous release with its defaults and with the earliest, each in a new lab",
    "soak": "tests that need real time, another lab or outside software",
    "cost": "measurements of CPU time and memory",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("isthmus")
    group.addoption("--binaries", type=Path, metavar="DIR", help="the build to test (default: what a running lab has)")
    group.addoption("--keep", action="store_true", help="do not remove a lab that this run creates")
    group.addoption("--all-cases", action="store_true", help="in the phase nat, test all behaviors and all kinds of rules")
    group.addoption("--bookinfo", type=Path, metavar="DIR", help="the directory samples/bookinfo of Istio's repository")
    group.addoption("--cert-manager", type=Path, metavar="DIR", help="see soak/test_cert_manager.py")
    group.addoption("--istiod", type=Path, metavar="DIR", help="see soak/test_istiod.py")
    group.addoption("--metallb", type=Path, metavar="DIR", help="see soak/test_metallb.py")
    group.addoption("--policy-engine", type=Path, metavar="FILE", help="see soak/test_policy_engine.py")


def soak_marker(file: Path) -> str:
    return file.stem.removeprefix("test_")


def pytest_configure(config: pytest.Config) -> None:
    # A test that is named by its id runs whatever its markers are. `isthmus-lab kind-check` names tests in this way.
    if any("::" in argument for argument in config.args):
        config.option.markexpr = ""
    parts = {soak_marker(file): "a part of `make soak`" for file in HERE.glob("soak/test_*.py")}
    suites = {"smoke": "the tests of `make test-system`", "slow": "tests of a phase that `make soak` runs instead of `make e2e`"}
    for name, meaning in (PHASES | parts | suites).items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    faults = yaml.safe_load((HERE / "expected_failures.yaml").read_text()) or {}
    # Istio's semantics stay until the end of their phase, so the tests of the default semantics come first.
    items.sort(
        key=lambda item: (list(PHASES).index(item.path.parent.name), "istio_semantics" in getattr(item, "fixturenames", ()))
    )
    for item in items:
        item.add_marker(item.path.parent.name)
        if item.path.parent.name == "soak":
            item.add_marker(soak_marker(item.path))
        if item.nodeid in faults:
            item.add_marker(pytest.mark.xfail(reason=faults.pop(item.nodeid), raises=AssertionError, strict=True))
    if faults and config.args_source != pytest.Config.ArgsSource.ARGS:
        raise pytest.UsageError(f"expected_failures.yaml names tests that do not exist: {list(faults)}")
