"""`isthmus upgrade` of an installation of the previous release that has the defaults of release 0.2, by the printed steps.

Each test continues with the state of the previous one.
"""

import pytest

from support import kind
from support.cli import isthmus, report
from support.components import images, wait_rolled_out
from support.lab import MESHED, clusters, kubectl, replace_pods, run, wait_for
from support.load import EACH_PROXY, load, wait_for_all
from upgrade import previous
from upgrade.previous import NEW_IMAGE, OLD_IMAGE, UPGRADE_SECONDS

EARLIEST = "compatibilityVersion=0.3,imports.addresses=vip,server.drainsAreLastResort=false"
NEXT = f"--set=image.tag=next,sidecars.captureImage={NEW_IMAGE}"
CHOICES = "--set=exports.byLabel=namespaces,server.drainsAreLastResort=true"
# The Service of a deleted import, such as the probe of `isthmus install`, remains for five minutes after each change of the leader.
DELETED_IMPORT_SECONDS = 360


@pytest.fixture(scope="module", autouse=True)
def previous_release(lab: kind.Lab) -> kind.Lab:
    return previous.install(lab, EARLIEST)


def services_with_vips() -> list[str]:
    names = "--output=jsonpath={.items[?(@.spec.loadBalancerClass=='isthmus.dev/vip')].metadata.name}"
    return [name for cluster in clusters() for name in kubectl("get", "services", "-A", names, cluster=cluster).split()]


def test_upgrade_lists_the_defaults_and_stops_with_each_step() -> None:
    stopped = run("isthmus", "upgrade", NEXT, "--force", check=False)

    for setting in ("podVips", "login.apiGroup", "sidecars.clientAddress", "ambient.clientAddress", "gateway.accessLog"):
        assert setting in stopped.stderr
    for step in ("imports.keepVips=false", "exports.byLabel=off", "server.drainsAreLastResort=true"):
        assert step in stopped.stderr
    assert stopped.returncode == 1 and images() == {OLD_IMAGE}


def test_choices_do_not_override_the_stop_for_vips() -> None:
    stopped = run("isthmus", "upgrade", NEXT, CHOICES, check=False)
    assert stopped.returncode == 1 and "pods use the VIPs" in stopped.stderr


def test_upgrade_after_the_steps_fails_no_request(lab: kind.Lab, previous_release: kind.Lab) -> None:
    assert services_with_vips()
    previous_release.offer_cli()
    for step in ("imports.addresses=clusterIP", "imports.keepVips=false"):
        isthmus("upgrade", f"--set={step}", seconds=UPGRADE_SECONDS)
    wait_for(services_with_vips, [], DELETED_IMPORT_SECONDS)
    wait_for_all(EACH_PROXY)

    lab.offer_cli()
    with load(EACH_PROXY) as results:
        upgraded = report("upgrade", NEXT, CHOICES, seconds=UPGRADE_SECONDS)
        for cluster in ("east", "west"):
            wait_rolled_out(cluster)

    assert images() == {NEW_IMAGE}
    assert not results.failed("request", "lookup", "pod")
    assert "sidecars.clientAddress" in {changed["setting"] for changed in upgraded["changed_defaults"]}


def test_new_sidecars_work_beside_those_with_the_earliest_defaults() -> None:
    replace_pods(MESHED, "server")
    wait_for_all(EACH_PROXY)
