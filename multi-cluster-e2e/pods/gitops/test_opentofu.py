"""The Helm provider of OpenTofu installs the repository's values, in one apply."""

import json
from functools import partial
from pathlib import Path

from support import kind
from support.cli import isthmus
from support.gitops import RELEASES, Repository, deploy, is_reached
from support.lab import DEPLOY, STATE, SYSTEM, Json, run, wait_for

CLUSTERS = ["east", "west"]


def configuration(repository: Repository, provider: str) -> Json:
    providers = []
    releases = {}
    for cluster in CLUSTERS:
        providers.append(
            {"alias": cluster, "kubernetes": {"config_path": str(STATE / "config"), "config_context": f"kind-{cluster}"}}
        )
        for release in RELEASES:
            releases[f"{cluster}-{release}"] = {
                "provider": f"helm.{cluster}",
                "name": release,
                "namespace": SYSTEM,
                "chart": str(repository.path / "chart"),
                "values": [file.read_text() for file in repository.value_files(cluster, release)],
            }

    return {
        "terraform": {"required_providers": {"helm": {"source": provider}}},
        "provider": {"helm": providers},
        "resource": {"helm_release": releases},
    }


def test_one_apply_installs_two_clusters(lab: kind.Lab, tmp_path: Path) -> None:
    tools = Path(run(DEPLOY / "setup/opentofu.sh").stdout.strip())
    lab.create("--clusters", ",".join(CLUSTERS), "--empty")
    repository = Repository.create(tmp_path, CLUSTERS, servers=["east"])
    for cluster in CLUSTERS:
        repository.deliver_secrets(cluster)

    [provider] = (tools / "plugins").glob("*/hashicorp/helm")
    source = str(provider.relative_to(tools / "plugins"))
    (tmp_path / "main.tf.json").write_text(json.dumps(configuration(repository, source)))
    tofu = partial(run, tools / "tofu", f"-chdir={tmp_path}")
    tofu("init", f"-plugin-dir={tools}/plugins")
    tofu("apply", "-auto-approve")
    tofu("plan", "-detailed-exitcode")

    for cluster in CLUSTERS:
        deploy(cluster)
    wait_for(partial(is_reached, "west"), True, 120)

    assert "commit these values" in isthmus("recover", "--context=kind-west", "--gitops", "--dry-run", "--force")
