"""Resources with an ordinary error each. Every case is about a service of its own, which west exports."""

from collections.abc import Callable
from dataclasses import dataclass

from support.lab import SYSTEM, Json
from support.resources import resource
from support.sample import DEMO

REJECTS, WARNS = "rejects", "warns"


@dataclass(frozen=True)
class Case:
    name: str
    make: Callable[[str], Json]
    # A part of the cause, in each place that reports it.
    cause: str
    # What the webhook does. None: only a running agent knows the error.
    webhook: str | None = WARNS
    # Whether the manifests alone show the error.
    in_files: bool = False

    @property
    def service(self) -> str:
        return f"case-{self.name}"

    @property
    def resource(self) -> Json:
        return self.make(self.service)


def service(name: str) -> Json:
    return resource("Service", name, DEMO, selector={"app": "echo"}, ports=[{"name": "http", "port": 80, "targetPort": "http"}])


def with_metadata(base: Json, **metadata: Json) -> Json:
    return base | {"metadata": base["metadata"] | metadata}


def export(annotations: Json) -> Callable[[str], Json]:
    return lambda name: with_metadata(resource("ServiceExport", name, DEMO), annotations=annotations)


def failover(**spec: object) -> Callable[[str], Json]:
    return lambda name: resource("FailoverPolicy", name, DEMO, services=[name], **spec)


def labeled_export(name: str) -> Json:
    return with_metadata(resource("ServiceExport", name, DEMO), labels={"isthmus.dev/scope": "west"})


def annotated_service(name: str) -> Json:
    return with_metadata(service(name), annotations={"isthmus.dev/failover": "Manual"})


def misspelled_service(name: str) -> Json:
    return resource("FailoverPolicy", name, DEMO, services=[name[:-1]], threshold=50)


def limit(name: str) -> Json:
    return resource("RateLimitPolicy", name, DEMO, selector={"matchLabels": {"app": "ecoh"}}, limits=[{"requests": 1}])


def namespace(_: str) -> Json:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": DEMO, "labels": {"isthmus.dev/inject": "true"}}}


MEANT_SCOPE = "did you mean isthmus.dev/scope?"
CASES = [
    Case("letter", export({"isthmus.dev/capcity": "100rps"}), "did you mean isthmus.dev/capacity?", REJECTS, True),
    Case("upper-case", export({"isthmus.dev/Scope": "west"}), MEANT_SCOPE, REJECTS, True),
    Case("domain", export({"isthmus.io/scope": "west"}), MEANT_SCOPE, REJECTS, True),
    Case("separator", export({"isthmus.dev/scope": "east west"}), "separated by commas", REJECTS, True),
    Case("mode", export({"isthmus.dev/failover": "manaul"}), "neither Automatic nor Manual", REJECTS, True),
    Case("label", labeled_export, "must be an annotation", REJECTS, True),
    Case("unit", export({"isthmus.dev/capacity": "1k"}), "isthmus.dev/capacity has no effect", WARNS, True),
    Case("wrong-kind", annotated_service, "must be an annotation of the ServiceExport", WARNS, True),
    Case("context", export({"isthmus.dev/scope": "east,kind-west"}), "kind-west; did you mean west?"),
    Case("export-name", lambda name: resource("ServiceExport", name[:-1], DEMO), "here is no Service", None, True),
    Case("export-default", lambda name: resource("ServiceExport", name, "default"), "here is no Service", None, True),
    Case("weights", failover(weights={"wset": 95, "east": 5}), "wset has joined; did you mean west?"),
    Case("contexts", failover(clusters=["kind-west", "east"]), "kind-west has joined; did you mean west?"),
    Case("region", failover(allowedRegions=["nowhere"]), "no cluster is in region nowhere"),
    Case("policy-service", misspelled_service, "did you mean demo/case-policy-service?"),
    Case("policy-default", lambda name: resource("FailoverPolicy", name, "default", threshold=50), "of the namespace default"),
    Case("override", lambda name: resource("TrafficOverride", name, SYSTEM, cluster="wets", percent=0), "did you mean west?"),
    Case("selector", limit, "no pod with a sidecar has these labels", None),
    Case("label-value", namespace, "is neither enabled nor disabled", WARNS, True),
]
