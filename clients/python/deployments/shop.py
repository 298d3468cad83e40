"""A Django site with clients at module level, for test_servers.py. Each view stores its name and its parameter."""

import asyncio
import os

import django
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpRequest, HttpResponse
from django.urls import path

from quire import AsyncQuire, Quire

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    LOGGING={
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"]},
    },
)
django.setup()

quire = Quire()
orders, async_orders = quire.topic("orders"), AsyncQuire().topic("orders")
producer, async_producer = orders.producer(), async_orders.producer()
# With --preload, the workers inherit a connection, and records that are still queued.
quire.create("orders")
quire.create("jobs")
producer.send(f"import {os.getpid()}")


def query() -> None:
    """Django rejects a query in a thread that has a running event loop."""
    if "SHOP_WITHOUT_DATABASE" not in os.environ:
        connection.cursor().execute("select 1")


def append(request: HttpRequest, n: int) -> HttpResponse:
    orders.append(f"append {n}")
    query()
    return HttpResponse()


def send(request: HttpRequest, n: int) -> HttpResponse:
    producer.send(f"send {n}")
    query()
    return HttpResponse()


def work(request: HttpRequest) -> HttpResponse:
    """Wait for a job, during which the server must serve other requests."""
    jobs = quire.topic("jobs").queue("q").jobs()
    return HttpResponse("".join(jobs.stop() or job.text for job in jobs))


async def async_append(request: HttpRequest, n: int) -> HttpResponse:
    await async_orders.append(f"async-append {n}")
    return HttpResponse()


async def async_send(request: HttpRequest, n: int) -> HttpResponse:
    await async_producer.send(f"async-send {n}")
    return HttpResponse()


async def in_thread(request: HttpRequest, n: int) -> HttpResponse:
    await asyncio.to_thread(orders.append, f"in-thread {n}")
    return HttpResponse()


views = append, send, async_append, async_send, in_thread
urlpatterns = [path("work", work), *(path(f"{view.__name__.replace('_', '-')}/<int:n>", view) for view in views)]
wsgi, asgi = get_wsgi_application(), get_asgi_application()
