"""Fixtures that start a broker. pytest loads them when this package is installed."""

from collections.abc import Iterator

import pytest

from . import Quire
from .testing import Broker


@pytest.fixture
def quire_broker(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Broker]:
    """An empty broker for one test. QUIRE_URL names it, so a client that the test creates needs no address."""
    with Broker(tmp_path_factory.mktemp("quire")) as broker:
        monkeypatch.setenv("QUIRE_URL", broker.url)
        monkeypatch.setenv("QUIRE_ADDR", broker.listen)
        yield broker


@pytest.fixture
def quire_client(quire_broker: Broker) -> Iterator[Quire]:
    """A blocking client of quire_broker."""
    with Quire(quire_broker.url) as client:
        yield client
