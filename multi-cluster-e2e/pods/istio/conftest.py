from collections.abc import Iterator

import pytest

from support.istio import EAST, configured_as_istio


@pytest.fixture(scope="package")
def istio_semantics(sidecar_pods: None) -> Iterator[None]:
    with configured_as_istio(EAST):
        yield
