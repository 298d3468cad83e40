import re
import ssl
import traceback

import pytest

from quire import Quire, QuireError
from quire._addresses import parse

SECRET = "quire_" + "example" * 4


def credential_url(broker):
    return re.search(r"quire://\S+", broker.run("access", "create", "app", "--role", "admin"))[0]


def test_credential_url_is_enough_for_secure_broker(start_broker, monkeypatch):
    broker = start_broker("--secure")
    monkeypatch.setenv("QUIRE_URL", credential_url(broker))
    monkeypatch.setenv("QUIRE_HTTP", "127.0.0.1:1")
    with Quire(http_port=broker.port) as client:
        assert client.create("t")


def test_broker_of_another_cluster_is_not_trusted(start_broker):
    url, other = credential_url(start_broker("--secure")), start_broker("--secure")
    with Quire(url, http_port=other.port) as client, pytest.raises(QuireError, match="pinned") as raised:
        client.create("t")
    assert (raised.value.code, raised.value.unknown) == ("untrusted", False)


def test_pin_is_checked_on_every_connection(start_broker):
    broker = start_broker("--secure")
    with Quire(credential_url(broker), http_port=broker.port) as client:
        client.create("t")
        broker.kill()
        broker.directory = broker.directory.with_name("impostor")
        broker.start()
        with pytest.raises(QuireError, match="untrusted"):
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
