import asyncio
import json
import re
import socket
import ssl
import time
import traceback

import pytest

from quire import AsyncQuire, Quire, QuireError
from quire._addresses import parse
from quire._brokers import Brokers

SECRET = "quire_" + "example" * 4


def port(broker):
    return int(broker.http.rpartition(":")[2])


def credential_url(broker):
    return re.search(r"quire://\S+", broker.run("access", "create", "app", "--role", "admin"))[0]


def test_credential_url_is_enough_for_secure_broker(start_broker, monkeypatch):
    broker = start_broker("--secure")
    monkeypatch.setenv("QUIRE_URL", credential_url(broker))
    monkeypatch.setenv("QUIRE_HTTP", "127.0.0.1:1")
    with Quire() as client:
        assert client.create("t")


def test_broker_of_another_cluster_is_not_trusted(start_broker):
    url, other = credential_url(start_broker("--secure")), start_broker("--secure")
    with (
        Quire(url, http_port=port(other)) as client,
        pytest.raises(QuireError, match=r"pinned.*CA was replaced") as raised,
    ):
        client.create("t")
    assert (raised.value.code, raised.value.unknown) == ("untrusted", False)


def test_pin_is_checked_on_every_connection(start_broker):
    broker = start_broker("--secure")
    with Quire(credential_url(broker), http_port=port(broker)) as client:
        client.create("t")
        broker.kill()
        broker.directory = broker.directory.with_name("impostor")
        broker.start()
        with pytest.raises(QuireError, match=r"untrusted.*CA was replaced, get the new pin"):
            client.describe("t")


def test_token_function_and_ssl_context_are_used(start_broker):
    broker = start_broker("--secure")
    url, context = credential_url(broker), ssl.create_default_context(cadata=broker.run("access", "ca"))
    with Quire(broker.http, token=lambda: url, ssl_context=context) as client:
        assert client.create("t")
    with Quire(broker.http, token=url) as client, pytest.raises(QuireError, match="untrusted"):
        client.create("t")
    with (
        Quire(f"https://{broker.http}", ssl_context=context) as client,
        pytest.raises(QuireError, match="login_needed"),
    ):
        client.create("t")


def test_quire_http_is_still_read(broker, monkeypatch):
    monkeypatch.delenv("QUIRE_URL", raising=False)
    monkeypatch.setenv("QUIRE_HTTP", broker.http)
    with Quire() as client:
        assert client.create("from-environment")


def test_addresses_are_parsed():
    assert parse("a:1, http://b/prefix/", False, 4680).urls == ["http://a:1", "http://b/prefix"]
    assert parse("a:1", True, 4680).urls == ["https://a:1"]
    parsed = parse(f"quire://t%2Fapp.{SECRET}@a:4600,[::1]:4600,c?pin={'A' * 43}\n", False, 9)
    assert (parsed.urls, parsed.token) == (["https://a:9", "https://[::1]:9", "https://c:9"], f"t/app.{SECRET}")


@pytest.mark.parametrize(
    "form", ["https://{}@a", "{}@a", "quire://{}@a b", "quire://{}@a?pin=x", "ftp://{}", "a?t={}", "a:{}", ""]
)
def test_invalid_address_is_rejected_without_being_quoted(form):
    with pytest.raises(QuireError, match="invalid_argument") as raised:
        Quire(form.format(SECRET))
    assert SECRET not in "".join(traceback.format_exception(raised.value))


@pytest.fixture
def cluster(start_broker, tmp_path):
    """Three secure nodes, of which the first has the topic t."""
    secret = tmp_path / "secret"
    secret.touch(0o600)
    secret.write_text("a secret of the tests, which is long enough")
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    peers = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    common = "--secure", "--secret-file", str(secret), "--join", peers[0]
    nodes = [start_broker("--node", f"n{i}", "--peer", peer, *common) for i, peer in enumerate(peers)]
    while json.loads(nodes[0].run("cluster", "status", "--json").splitlines()[0])["voters"] < 3:
        time.sleep(0.1)
    nodes[0].run("topic", "create", "t")
    return nodes


def test_url_that_names_one_node_reaches_the_others(cluster):
    url = re.sub(r"@[^?]+", f"@{cluster[2].listen}", cluster[0].url)
    with Quire(url) as blocking:
        client = AsyncQuire(url)
        blocking.topic("t").append("a")
        asyncio.run(client.topic("t").append("b"))
        cluster[2].kill()
        blocking.topic("t").append("c")
        asyncio.run(client.topic("t").append("d"))
        assert [record.text for record in blocking.topic("t").read(until_end=True)] == list("abcd")


def brokers_of(hosts, verified=True, more=()):
    return Brokers(parse([f"quire://app.{SECRET}@{hosts}", *more], False, None), verified)


def route(brokers, steps):
    hosts = []
    for _ in range(steps):
        hosts.append(brokers.current.removeprefix("https://"))
        brokers.move_on(brokers.current)
    return " ".join(hosts)


def test_one_spare_address_follows_each_round_of_given_ones():
    brokers = brokers_of("a:4600,a:4610")
    assert route(brokers, 6) == "a:4680 a:4610 a:4600 a:4680 a:4610 a:4600"
    brokers.learn(["a:4680", "b:4680", "http://c:4680", "d e", 7])
    assert route(brokers, 9) == "a:4680 a:4610 b:4680 a:4680 a:4610 a:4600 a:4680 a:4610 b:4680"


def test_addresses_are_learned_only_over_verified_connections():
    assert brokers_of("a:1").begin_refresh("https://a:1", 0)
    assert not brokers_of("a:1", verified=False).begin_refresh("https://a:1", 0)
    assert not brokers_of("a:1", more=["http://b:1"]).begin_refresh("http://b:1", 0)


def test_client_that_verifies_nothing_asks_for_no_addresses(start_broker):
    broker, context = start_broker("--secure"), ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with Quire(broker.url, ssl_context=context) as client:
        client.create("t")
        assert f"https://{broker.http}" not in client._inner._connection._brokers._spares


def test_stranger_at_spare_address_does_not_end_a_request():
    brokers, error = brokers_of("a:1"), QuireError("untrusted", "another cluster")
    assert brokers.soften("https://a:4680", error).again
    assert not brokers.soften("https://a:1", error).again
