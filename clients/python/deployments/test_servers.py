"""The client under real servers, over TLS with a credential URL. It needs django, gunicorn, gevent and uvicorn."""

import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from quire import Quire
from quire.testing import Broker

HERE = Path(__file__).parent
BLOCKING_VIEWS = ["append", "send"]
ALL_VIEWS = [*BLOCKING_VIEWS, "async-append", "async-send", "in-thread"]
REQUESTS = 30

GUNICORN = "gunicorn shop:wsgi --bind fd://{fd} --workers 2 --timeout 120"
UVICORN = "uvicorn shop:asgi --fd {fd} --lifespan off"
GEVENT = f"{GUNICORN} --workers 1 --worker-class gevent"
# Under gevent, Django itself cannot run async views, or use a database if it was imported before the patches.
SERVERS = {
    "gunicorn-preload": (f"{GUNICORN} --preload", ALL_VIEWS),
    "gunicorn-preload-threads": (f"{GUNICORN} --preload --threads 4", ALL_VIEWS),
    "gunicorn-gevent": (GEVENT, BLOCKING_VIEWS),
    "gunicorn-preload-gevent": (f"{GEVENT} --preload --config gevent_patch.py", BLOCKING_VIEWS),
    "gunicorn-preload-late-gevent": (f"{GEVENT} --preload --env SHOP_WITHOUT_DATABASE=1", BLOCKING_VIEWS),
    "uvicorn": (UVICORN, ALL_VIEWS),
    "uvicorn-workers": (f"{UVICORN} --workers 2 --timeout-worker-healthcheck 60", ALL_VIEWS),
}


@pytest.fixture
def client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Quire]:
    with Broker(tmp_path / "broker", "--secure") as broker, Quire(broker.url) as client:
        monkeypatch.setenv("QUIRE_URL", broker.url)
        client.create("orders")
        client.create("jobs")
        client.topic("jobs").queue("q").configure(max_attempts=5)
        yield client


@contextmanager
def serving(command: str, log: Path) -> Iterator[httpx.Client]:
    """Run a server, and stop it gracefully."""
    with socket.create_server(("127.0.0.1", 0)) as listener, log.open("wb") as output:
        args = [sys.executable, "-m", *command.format(fd=listener.fileno()).split()]
        env = {**os.environ, "HOME": str(log.parent)}
        server = subprocess.Popen(args, cwd=HERE, env=env, pass_fds=[listener.fileno()], stdout=output, stderr=output)
        try:
            url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            with httpx.Client(base_url=url, timeout=120, headers={"Connection": "close"}, trust_env=False) as http:
                yield http
        finally:
            server.terminate()
            try:
                server.wait(90)
            finally:
                server.kill()
                print(log.read_text())


def stored(client: Quire) -> list[str]:
    return sorted(record.text for record in client.topic("orders").read(until_end=True))


@pytest.mark.parametrize("server", SERVERS)
def test_each_request_is_stored_once(client: Quire, tmp_path: Path, server: str) -> None:
    command, views = SERVERS[server]
    paths = [f"{view}/{n}" for n in range(REQUESTS) for view in views]
    with ThreadPoolExecutor(8) as threads, serving(command, tmp_path / "log") as http:
        waiting = threads.submit(http.get, "work")
        while not client.topic("jobs").queue("q").describe()["consumers"]:
            assert not waiting.done()
            time.sleep(0.1)
        try:
            assert {response.status_code for response in threads.map(http.get, paths)} == {200}
        finally:
            client.topic("jobs").append("a job")
        assert waiting.result().text == "a job"
        deadline = time.monotonic() + 30
        for view in views:  # uvicorn exits by a signal, without the hooks that send queued records
            while "uvicorn" in server and sum(text.startswith(f"{view} ") for text in stored(client)) < REQUESTS:
                assert time.monotonic() < deadline
                time.sleep(0.1)
    records = stored(client)
    assert len(set(records)) == len(records)
    assert [text for text in records if not text.startswith("import")] == sorted(p.replace("/", " ") for p in paths)
    assert client.topic("jobs").queue("q").describe()["depth"] == 0
    assert "Traceback" not in (tmp_path / "log").read_text()


def test_gevent_worker_keeps_its_leases_and_stops(client: Quire) -> None:
    for n in range(20):
        client.topic("jobs").append(f"job {n}")
    done = subprocess.run([sys.executable, HERE / "gevent_worker.py"], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
    assert stored(client) == sorted(f"job {n} in attempt 1" for n in range(20))


def test_fork_under_gevent_stores_each_record_once(client: Quire) -> None:
    done = subprocess.run([sys.executable, HERE / "gevent_fork.py"], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")
    assert stored(client) == sorted(["first", "child", *map(str, range(25_000))])
