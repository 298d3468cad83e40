"""Applies gevent's patches. It is imported first, or given to gunicorn as its configuration."""

from gevent import monkey

monkey.patch_all()
