from collections.abc import Iterator

import pytest

from labels import shop
from support.lab import clusters, kubectl, wait_for


@pytest.fixture(scope="package")
def unlabeled_shop(few_pods: None) -> Iterator[None]:
    shop.install()
    yield
    for cluster in clusters():
        kubectl("delete", "namespace", shop.SHOP, cluster=cluster)


@pytest.fixture
def labeled_shop(unlabeled_shop: None) -> None:
    shop.label(*shop.LABELS)
    wait_for(lambda: shop.failover_slices().items() >= dict.fromkeys(shop.SERVICES, 0).items(), True)
