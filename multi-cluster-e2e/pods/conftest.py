"""Tests on real pods in the kind lab. See README.md."""

from collections.abc import Iterator

import pytest

import resources


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--keep", action="store_true", help="keep the pods for the next run")


@pytest.fixture(scope="session", autouse=True)
def shared_pods(pytestconfig: pytest.Config) -> Iterator[None]:
    resources.set_up()
    yield
    if not pytestconfig.getoption("keep"):
        resources.tear_down()
