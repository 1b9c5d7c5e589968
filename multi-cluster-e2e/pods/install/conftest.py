import json
from collections.abc import Iterator

import pytest

from support import kind, resources
from support.cli import INVENTORY, inventory
from support.lab import POOL, clusters


@pytest.fixture(scope="package", autouse=True)
def empty_clusters(lab: kind.Lab) -> Iterator[None]:
    lab.create(*kind.OPTIONS, "--empty")
    INVENTORY.write_text(json.dumps({cluster: sorted(inventory(cluster)) for cluster in clusters()}))
    # For later phases. This one leaves CPU time unused.
    image = POOL.submit(resources.load_image)
    yield
    image.result()
