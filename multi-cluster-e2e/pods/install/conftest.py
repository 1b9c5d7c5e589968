import json

import pytest

from support import kind
from support.cli import INVENTORY, inventory
from support.lab import clusters


@pytest.fixture(scope="package", autouse=True)
def empty_clusters(lab: kind.Lab) -> None:
    lab.create(*kind.OPTIONS, "--empty")
    INVENTORY.write_text(json.dumps({cluster: sorted(inventory(cluster)) for cluster in clusters()}))
