"""A WSGI application whose client is used while gunicorn loads it, before the workers fork."""

import os

import anel

sessions = anel.Client(os.environ["RING_URL"], timeout_ms=60_000)
for user in range(8):
    sessions.set(f"session:/{user}", f"user {user}")


def application(environ, start_response):
    session = sessions.get(f"session:{environ['PATH_INFO']}")
    start_response("200 OK", [("Worker", str(os.getpid()))])
    return [session]
