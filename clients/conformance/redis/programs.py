"""Python libraries that are built on Redis, each used as in its documentation."""
import os
import unittest
from concurrent.futures import ThreadPoolExecutor

import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from django.conf import settings
from django.core.cache import cache
from flask import Flask
from flask_limiter import Limiter

URL = "redis://" + os.environ["REDIS"]
settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}})


class Programs(unittest.TestCase):
    def test_redis_py_pipeline_and_transaction(self):
        r = redis.Redis.from_url(URL)
        self.assertEqual(r.pipeline().set("py:n", 0).incr("py:m").get("py:n").execute(), [True, 1, b"0"])

        def increment(pipe):
            n = int(pipe.get("py:n"))
            pipe.multi()
            pipe.set("py:n", n + 1)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda _: r.transaction(increment, "py:n"), range(40)))
        self.assertEqual(r.get("py:n"), b"40")

    def test_redis_py_lock(self):
        r = redis.Redis.from_url(URL)
        with r.lock("py:lock", timeout=600) as lock:
            self.assertFalse(r.lock("py:lock").acquire(blocking=False))
            self.assertTrue(lock.extend(600))
            self.assertGreater(r.ttl("py:lock"), 900)
            self.assertTrue(lock.reacquire())
        self.assertFalse(r.exists("py:lock"))

    def test_django_cache(self):
        cache.set_many({"a": 1, "b": [2]}, timeout=600)
        self.assertEqual(cache.incr("a"), 2)
        self.assertEqual(cache.get_many(["a", "b", "c"]), {"a": 2, "b": [2]})
        self.assertFalse(cache.add("a", 5))
        cache.delete_many(["a", "b"])
        self.assertIsNone(cache.get("b"))

    def test_celery_results(self):
        app = Celery(broker="memory://", backend=URL)
        app.conf.broker_transport_options = {"polling_interval": 0.05}

        @app.task
        def add(a, b):
            return a + b

        with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
            self.assertEqual(add.delay(2, 3).get(timeout=60), 5)

    def test_flask_limiter(self):
        app = Flask(__name__)
        limiter = Limiter(lambda: "ann", app=app, storage_uri=URL)

        @app.route("/")
        @limiter.limit("3 per hour")
        def index():
            return "ok"

        self.assertEqual([app.test_client().get("/").status_code for _ in range(5)], [200, 200, 200, 429, 429])


if __name__ == "__main__":
    unittest.main()
