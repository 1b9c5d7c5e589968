"""The parts of `make e2e` and `make soak`, in the order in which they run. CONTRIBUTING.md says what each one tests."""

import os
import shutil
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
BINARIES = TARGET / "optimized"

Command = tuple[str, ...]


class Lab(Enum):
    # The part uses the kind lab of the previous part, and creates it only if it is missing.
    SHARED = auto()
    # The part creates a kind lab, or needs the machine for itself.
    OWN = auto()


@dataclass(frozen=True)
class Part:
    name: str
    command: Command
    lab: Lab
    # Runs before the command. Its time does not count.
    build: Command = ("make", "optimized")
    programs: tuple[str, ...] = ()
    # Environment variables that name outside software.
    variables: tuple[str, ...] = ()

    def missing(self) -> list[str]:
        search_path = f"{os.environ['PATH']}:/usr/sbin"
        programs = [name for name in self.programs if not shutil.which(name, path=search_path)]
        return programs + [f"{name}=..." for name in self.variables if not os.environ.get(name)]


def results_directory(name: str) -> Path:
    return TARGET / "verify" / name


def on_pods(
    name: str,
    markers: str = "",
    lab: Lab = Lab.SHARED,
    *,
    options: Command = (),
    build: Command = Part.build,
    programs: tuple[str, ...] = (),
    variables: tuple[str, ...] = (),
) -> Part:
    """By default, the marker of the tests is the name of the part."""
    command = (
        "multi-cluster-e2e/pods/run.sh",
        f"--binaries={BINARIES}",
        f"--junitxml={results_directory(name)}/junit.xml",
        "--keep",
        "-m",
        markers or name.replace("-", "_"),
        *options,
    )
    return Part(name, command, lab, build, programs, variables)


def phase(name: str, lab: Lab = Lab.SHARED) -> Part:
    return on_pods(name, f"{name.replace('-', '_')} and not slow and not soak", lab)


def with_software(name: str, variable: str, lab: Lab = Lab.SHARED, programs: tuple[str, ...] = ()) -> Part:
    """The option of the tests has the name of the variable."""
    option = variable.lower().replace("_", "-")
    path = Path(os.environ.get(variable, "")).resolve()
    return on_pods(name, lab=lab, options=(f"--{option}={path}",), programs=programs, variables=(variable,))


def upgrade_from(commit: str) -> Part:
    build = ("sh", "-c", f"make optimized && deploy/setup/release.sh {commit}")
    return on_pods("upgrade", lab=Lab.OWN, build=build)


def in_rust(name: str) -> Part:
    """The Makefile has a target with this name."""
    return Part(name, ("make", name), Lab.OWN, build=("make", "test-programs"))


def conformance(name: str, variable: str) -> Part:
    return Part(name, ("make", name, f"ARGS=--from {BINARIES}"), Lab.OWN, variables=(variable,))


PREVIOUS_RELEASE = (ROOT / "multi-cluster-e2e/pods/upgrade/previous-release").read_text().strip()
# The phase `uninstall` compares the clusters with what the phase `install` has found in them.
INSTALL = on_pods("install", "install or uninstall", Lab.OWN)

E2E_WITH_ALL_PODS = [
    phase(name) for name in "sample transparency telemetry policy endpoints platforms access ambient isolation istio".split()
]
SLOW_WITH_ALL_PODS = [
    on_pods("slow-platforms", "slow and platforms"),
    on_pods("slow-others", "slow and not (install or platforms or disruption)"),
    on_pods("slow-disruption", "slow and disruption"),
]
E2E_WITH_FEW_PODS = [phase(name) for name in ("disruption", "nat", "global-dns", "labels", "defaults")]
# From `large-mesh` on, these parts leave pods or chart values behind that would disturb the earlier parts.
SOAK_IN_SHARED_LAB = [
    on_pods("http-proxy", programs=("squid",)),
    on_pods("databases"),
    on_pods("monitoring"),
    on_pods("flagger"),
    on_pods("alerts"),
    # It rotates the CA that the agent of west creates, and `slow-disruption` leaves a CA from a Secret behind.
    on_pods("outages", lab=Lab.OWN),
    on_pods("large-mesh"),
    with_software("metallb", "METALLB"),
    with_software("cert-manager", "CERT_MANAGER"),
    on_pods("churn"),
    on_pods("ageing", programs=("faketime",)),
    with_software("bookinfo", "BOOKINFO"),
    with_software("policy-engine", "POLICY_ENGINE", programs=("iptables", "ipset")),
]
E2E_IN_OWN_LABS = [
    upgrade_from(PREVIOUS_RELEASE),
    phase("disaster", Lab.OWN),
    phase("gitops", Lab.OWN),
    phase("compromise", Lab.OWN),
]
SOAK_IN_OWN_LABS = [
    *(on_pods(name, lab=Lab.OWN) for name in ("tutorial", "install-guides", "three-clusters", "two-nats", "ipv6-only")),
    *(on_pods(name, lab=Lab.OWN) for name in ("three-nodes", "slow-load-balancer")),
    with_software("cert-manager-recovery", "CERT_MANAGER", Lab.OWN),
    with_software("istiod", "ISTIOD", Lab.OWN),
    on_pods("publish", lab=Lab.OWN, programs=("docker-registry", "qemu-aarch64-static", "cosign")),
    conformance("conformance", "MCS_SUITE"),
    conformance("gateway-conformance", "GATEWAY_SUITE"),
    *map(in_rust, ("wan", "kernel", "with-telemetry", "simulator", "benchmarks", "long-tests")),
]

PARTS = [
    *E2E_WITH_ALL_PODS,
    *SLOW_WITH_ALL_PODS,
    *E2E_WITH_FEW_PODS,
    *SOAK_IN_SHARED_LAB,
    INSTALL,
    *E2E_IN_OWN_LABS,
    *SOAK_IN_OWN_LABS,
]
GROUPS = {
    "e2e": [INSTALL, *E2E_WITH_ALL_PODS, *E2E_WITH_FEW_PODS, *E2E_IN_OWN_LABS],
    "soak": [INSTALL, *SLOW_WITH_ALL_PODS, *SOAK_IN_SHARED_LAB, *SOAK_IN_OWN_LABS],
    "slow": [INSTALL, *SLOW_WITH_ALL_PODS],
}


def named(names: list[str]) -> list[Part]:
    """The parts with these names and those of the groups with these names, in their order. Raises KeyError for another name."""
    by_name = {part.name: [part] for part in PARTS} | GROUPS
    wanted = [part for name in names for part in by_name[name.replace("_", "-")]]
    return [part for part in PARTS if part in wanted]
