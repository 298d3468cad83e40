"""Addresses that pass to another cluster."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quire import Quire, QuireError


class Node(ThreadingHTTPServer):
    """A broker without topics, which notes its cluster whenever it serves a request."""

    def __init__(self, served):
        super().__init__(("127.0.0.1", 0), Handler)
        self.cluster, self.served = "own", served
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        cluster = self.server.cluster
        if cluster == "down":
            return
        if accepted := self.headers.get("Quire-Cluster", cluster) == cluster:
            self.server.served.append(cluster)
        body = b"" if accepted else b'{"code":"unavailable","again":true}'
        self.send_response(200 if accepted else 503)
        self.send_header("Quire-Cluster", cluster)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.mark.parametrize(
    ("now", "expected"),
    [
        ("other own", ["own"]),
        ("other down", []),
        ("other other own", ["own"]),
        ("other", ["other"]),
        ("down other other", ["other"]),
    ],
)
def test_client_follows_only_a_replacement_of_its_cluster(now, expected):
    served = []
    nodes = [Node(served) for _ in now.split()]
    try:
        with Quire(
            [f"http://127.0.0.1:{n.server_port}" for n in nodes], retry_timeout=20 if expected else 0.5
        ) as client:
            list(client.topics())
            served.clear()
            for node, cluster in zip(nodes, now.split(), strict=True):
                node.cluster = cluster
            if expected:
                list(client.topics())
            else:
                with pytest.raises(QuireError):
                    list(client.topics())
        assert served == expected
    finally:
        for node in nodes:
            node.shutdown()
            node.server_close()
