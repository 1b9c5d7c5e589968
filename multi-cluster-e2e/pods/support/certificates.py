"""The CAs of clusters, and roots for them."""

import base64
import json
from pathlib import Path

from support.components import AGENT
from support.lab import SYSTEM, kubectl, run


def secret(name: str, cluster: str) -> dict[str, str]:
    data = json.loads(kubectl("-n", SYSTEM, "get", "secret", name, "-o", "jsonpath={.data}", cluster=cluster))
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def issuer_of_ca(cluster: str) -> str:
    """Of the CA that the agent uses."""
    return run("openssl", "x509", "-noout", "-issuer", stdin=secret(AGENT, cluster)["ca.pem"]).stdout


def create_root(directory: Path, name: str) -> None:
    directory.mkdir(exist_ok=True)
    key = ("-newkey", "rsa:2048", "-nodes", "-keyout", directory / "root-key.pem")
    usage = ("-addext", "keyUsage=critical,keyCertSign")
    run("openssl", "req", "-x509", "-subj", f"/CN={name}", "-days", "30", *usage, *key, "-out", directory / "root-cert.pem")
