"""The steps of Istio's guide to ambient mode, for an application with the Services `productpage` and `reviews` in east."""

from support.callers import Caller
from support.istio import EAST, OUTSIDER, status
from support.lab import Json, apply, kubectl, wait_for, wait_ready
from support.resources import resource

AMBIENT_MODE = {"istio.io/dataplane-mode": "ambient"}
# The status of a request without a response.
RESET = 0


def enroll(namespace: str, cluster: str = EAST) -> None:
    """What `istioctl waypoint apply --enroll-namespace --wait` does."""
    listener = {"name": "mesh", "port": 15008, "protocol": "HBONE"}
    gateway = resource("Gateway", "waypoint", namespace, gatewayClassName="istio-waypoint", listeners=[listener])
    gateway["metadata"]["labels"] = {"istio.io/waypoint-for": "service"}
    apply(gateway, cluster=cluster)
    wait_ready(namespace, "waypoint", cluster)
    kubectl("label", "--overwrite", "namespace", namespace, "istio.io/use-waypoint=waypoint", cluster=cluster)


def from_accounts(namespace: str, *accounts: str, domain: str = "cluster.local") -> Json:
    return {"from": [{"source": {"principals": [f"{domain}/ns/{namespace}/sa/{account}" for account in accounts]}}]}


def allow_to_pods(app: str, namespace: str, rule: Json) -> Json:
    return resource("AuthorizationPolicy", f"{app}-pods", namespace, selector={"matchLabels": {"app": app}}, rules=[rule])


def allow_to_service(name: str, namespace: str, account: str) -> Json:
    """Only GET."""
    rule = from_accounts(namespace, account) | {"to": [{"operation": {"methods": ["GET"]}}]}
    target = {"kind": "Service", "group": "", "name": name}
    return resource("AuthorizationPolicy", f"{name}-service", namespace, targetRefs=[target], rules=[rule])


def check_policies(namespace: str, gateway: str, account: str) -> None:
    """Adds the policies and the waypoint. `gateway` is the Deployment of the ingress gateway, and `account` that of the client."""
    client, page = Caller(EAST, namespace), f"productpage.{namespace}:9080/productpage"

    def statuses() -> list[int]:
        browser = status(OUTSIDER, f"{gateway}.{namespace}/productpage")
        return [browser, status(client, page), status(client, page, "-X", "DELETE"), status(OUTSIDER, page)]

    apply(allow_to_pods("productpage", namespace, from_accounts(namespace, gateway)), cluster=EAST)
    wait_for(statuses, [200, RESET, RESET, RESET])
    enroll(namespace)
    apply(allow_to_service("productpage", namespace, account), cluster=EAST)
    wait_for(statuses, [200, 403, 403, 403])
    apply(allow_to_pods("productpage", namespace, from_accounts(namespace, gateway, "waypoint")), cluster=EAST)
    wait_for(statuses, [200, 200, 403, 403])
