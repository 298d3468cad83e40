from itertools import count

import pytest

from quire import Quire
from quire.testing import Broker


@pytest.fixture
def start_broker(tmp_path):
    brokers = []

    def start(*flags):
        brokers.append(Broker(tmp_path / str(len(brokers)), *flags))
        return brokers[-1]

    yield start
    for broker in brokers:
        broker.kill()


@pytest.fixture(scope="session")
def broker(tmp_path_factory):
    broker = Broker(tmp_path_factory.mktemp("broker"))
    yield broker
    broker.kill()


@pytest.fixture
def client(broker):
    with Quire(broker.url) as client:
        yield client


topic_numbers = count()


@pytest.fixture
def topic(client):
    name = f"topic-{next(topic_numbers)}"
    client.create(name)
    return client.topic(name)
