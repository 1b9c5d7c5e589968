"""A virtual machine in the network of the lab, without a route to pods. Two containers stand in for it."""

from pathlib import Path

from support.lab import HERE, MACHINE, MACHINE_APP, MACHINE_HOST, STATE, WORKER, address, docker, kubectl, run, wait_for

LABEL = f"--label=isthmus.dev/lab={STATE}"


def shell(script: str, stdin: str = "") -> str:
    return docker("exec", "-i", MACHINE_HOST, "sh", "-c", script, stdin=stdin)


def boot() -> None:
    docker("start", MACHINE_HOST)
    wait_for(lambda: shell("systemctl is-active basic.target || true"), "active\n")
    docker("start", MACHINE_APP)


def token(*options: str) -> str:
    kubectl("-n", MACHINE, "delete", "workloadentry", "one", "--ignore-not-found", "--cascade=foreground")
    machine = [f"{MACHINE}/server", "--name", "one", "--address", address(MACHINE, "server"), "--context", "kind-west"]
    return run("isthmus", "machine", "token", *machine, *options).stdout


def join(text: str) -> str:
    return shell("cat >/opt/token; /opt/isthmus-node join /opt/token 2>&1; echo $?", text)


def has_joined() -> bool:
    return bool(kubectl("-n", MACHINE, "get", "workloadentries", "-o", "name"))


def create(binaries: Path) -> None:
    remove()
    image = docker("inspect", "--format={{.Config.Image}}", WORKER).strip()
    as_node = ["--privileged", "--tty", "--cgroupns=private", "--tmpfs=/run", "--tmpfs=/tmp", "--volume=/var", "--network=kind"]
    docker("create", LABEL, "--name", MACHINE_HOST, *as_node, image)
    docker("cp", str(binaries / "isthmus-node"), f"{MACHINE_HOST}:/opt/")
    servers = ["--workdir=/opt", "isthmus-workload:kind", "python3", "-m", "workload.servers", "all"]
    docker("create", LABEL, "--name", MACHINE_APP, f"--network=container:{MACHINE_HOST}", *servers)
    docker("cp", str(HERE / "workload"), f"{MACHINE_APP}:/opt/")
    boot()
    assert (output := join(token())).endswith("has joined\n0\n"), output
    shell("sed -i /access_log/s/false/true/ /etc/isthmus-node.toml; systemctl restart isthmus-node")


def upgrade(binaries: Path) -> None:
    """As in docs/tasks/machines.md."""
    docker("cp", str(binaries / "isthmus-node"), f"{MACHINE_HOST}:/opt/")
    shell("install /opt/isthmus-node /usr/local/bin/ && systemctl restart isthmus-node")


def remove() -> None:
    docker("rm", "--force", "--volumes", MACHINE_APP, MACHINE_HOST)
