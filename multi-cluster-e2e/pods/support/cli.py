"""Runs the CLI as an operator does, outside of the checkout."""

import json
import subprocess
from typing import Any

from support.lab import COMMAND_SECONDS, ENVIRONMENT, HERE, STATE, kubectl, run

EAST, WEST = "--context=kind-east", "--context=kind-west"
# The objects of each cluster before the installation.
INVENTORY = STATE / "inventory.json"
# Kubernetes creates and removes these by itself.
TRANSIENT = {"events", "events.events.k8s.io", "componentstatuses", "certificatesigningrequests.certificates.k8s.io"}


def start(*arguments: str) -> subprocess.Popen[str]:
    pipe = subprocess.PIPE
    environment = ENVIRONMENT | {"KUBERC": str(HERE / "support/kuberc.yaml")}
    return subprocess.Popen(["isthmus", *arguments], env=environment, cwd="/", stdout=pipe, stderr=pipe, text=True)


def isthmus(*arguments: str, seconds: int = COMMAND_SECONDS) -> str:
    process = start(*arguments)
    output, progress = process.communicate(timeout=seconds)
    assert process.returncode == 0, progress + output
    return output


def report(*arguments: str, seconds: int = COMMAND_SECONDS) -> Any:
    return json.loads(isthmus(*arguments, "--output=json", seconds=seconds))


def problems() -> dict[str, str]:
    """The text of each problem in `isthmus check`."""
    found = json.loads(run("isthmus", "check", "--output=json", check=False).stdout)["problems"]
    return {problem["problem"]: problem["text"] for problem in found}


def fails(*arguments: str, cause: str, next_step: str) -> None:
    process = start(*arguments)
    output = "".join(reversed(process.communicate(timeout=COMMAND_SECONDS)))
    assert process.returncode not in (0, 101), output
    after_cause = output.partition(cause)[2]
    assert next_step in after_cause, output
    print("\n" + output[output.rfind("\n", 0, output.find(cause)) + 1 :])


def inventory(cluster: str) -> set[str]:
    """All objects of a cluster."""
    kinds = set(kubectl("api-resources", "--verbs=list", "-o", "name", cluster=cluster).split()) - TRANSIENT
    objects = json.loads(kubectl("get", ",".join(kinds), "--all-namespaces", "-o", "json", cluster=cluster))["items"]
    return {f"{item['kind']} {item['metadata'].get('namespace', '')}/{item['metadata']['name']}" for item in objects}
