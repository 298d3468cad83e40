"""Forks under gevent while records are being sent, for test_servers.py."""

import gevent_patch  # noqa: F401

# isort: split
import os
import sys
import time

from quire import Quire

orders = Quire().topic("orders")
orders.append("first")
with orders.producer() as producer:
    for n in range(25_000):
        producer.send(n)
    if os.fork() == 0:
        producer.send("child").result()
        time.sleep(2)  # the copy of the parent's greenlet could run now
        sys.exit()
os.wait()
