import os
import re
import subprocess
from itertools import count

import pytest

from quire import Quire


class Broker:
    """A `quire serve` process on loopback. QUIRE names the binary."""

    def __init__(self, directory, *flags):
        self.directory, self.flags = directory, flags
        self.listen = self.http = "127.0.0.1:0"
        self.start()

    def start(self):
        args = ["serve", "--data", self.directory, "--listen", self.listen, "--http", self.http, *self.flags]
        self.process = subprocess.Popen([os.environ["QUIRE"], *args], stderr=subprocess.PIPE, text=True)
        ready = next(line for line in self.process.stderr if line.startswith("quire ready"))
        self.listen, self.http = (re.search(f" {name}=(\\S+)", ready)[1] for name in ("listen", "http"))
        self.url, self.port = f"http://{self.http}", int(self.http.rpartition(":")[2])

    def kill(self):
        self.process.kill()
        self.process.communicate()

    def run(self, *args):
        command = [os.environ["QUIRE"], "--addr", f"@{self.directory}/admin-url", *args]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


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
    broker = Broker(tmp_path_factory.mktemp("broker") / "data")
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
