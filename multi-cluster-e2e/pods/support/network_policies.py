"""The NetworkPolicies of docs/operations/network-policies.md."""

import shlex

from support import cli, guides
from support.callers import Caller
from support.lab import Json
from support.resources import resource
from workload import HTTP


def reaches(caller: Caller, name: str, port: int = HTTP) -> bool:
    return isinstance(caller.call("responder", name, "", "/", port), str)


def deny_all(namespace: str) -> Json:
    return resource("NetworkPolicy", "deny", namespace, podSelector={}, policyTypes=["Ingress", "Egress"])


def printed_policies(namespace: str, cluster: str, *options: str) -> list[Json]:
    [command] = [
        line for block in guides.blocks("operations/network-policies.md") for line in block.splitlines() if " apply " in line
    ]
    arguments = shlex.split(command.partition("|")[0].replace("shop", namespace))[1:]
    return list(cli.report(*arguments, f"--context=kind-{cluster}", *options)["items"])
