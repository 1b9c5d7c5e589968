"""A node restarts while its node proxy is missing."""

import pytest

from support import kind
from support.ambient import SERVER, condition, patch_daemon_set, reaches, strict, system
from support.callers import LOCAL, LOCAL_AMBIENT, LOCAL_PLAIN
from support.lab import PLAIN, WORKER, applied, docker, host, kubectl, wait_for


@pytest.mark.usefixtures("few_pods")
def test_pod_that_joined_while_running_fails_closed_after_a_reboot(lab: kind.Lab) -> None:
    label, target = ["-n", PLAIN, "label", "pods", "-l", "app=server"], host("server", PLAIN)
    kubectl(*label, "istio.io/dataplane-mode=ambient")
    wait_for(lambda: condition(PLAIN, "server"), "True")
    with applied(strict(PLAIN)):
        wait_for(lambda: reaches(LOCAL_PLAIN, target), False)
        with LOCAL_PLAIN.during("load", target, False) as plaintext:
            patch_daemon_set(nodeSelector={"missing": "label"})
            try:
                system("delete", "pods", "-l", "app.kubernetes.io/name=isthmus-node", "--grace-period=1")
                lab.reboot(WORKER)
                wait_for(lambda: "waits for the pod isthmus-node" in kubectl("-n", PLAIN, "get", "events"), True, seconds=180)
                wait_for(lambda: reaches(LOCAL_PLAIN, host("server")), True, seconds=180)
            finally:
                patch_daemon_set(nodeSelector={"missing": None})
            wait_for(lambda: reaches(LOCAL, target) and reaches(LOCAL_AMBIENT, SERVER), True, seconds=180)
    assert plaintext.result() and "200" not in plaintext.result()
    kubectl(*label, "istio.io/dataplane-mode-")
    wait_for(lambda: "isthmus.conflist" in docker("exec", WORKER, "ls", "/etc/cni/net.d"), False)
