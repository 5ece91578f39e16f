"""A small client for the JSON routes of a node's HTTP port."""

import json
from base64 import b64encode
from http.client import HTTPConnection
from urllib.parse import urlencode


class HttpClient:
    """Asks one node of an `anel.testing` ring, as a role if a (name, password) pair is given."""

    def __init__(self, node, login=None):
        self._address = node.address("http")
        self._headers = {"Content-Type": "application/json"}
        if login:
            token = b64encode(":".join(login).encode()).decode()
            self._headers["Authorization"] = f"Basic {token}"

    def send(self, method, route, body=None, headers=(), **query):
        """Return the status and the body."""
        connection = HTTPConnection(*self._address, timeout=120)
        try:
            target = f"{route}?{urlencode(query, doseq=True)}"
            connection.request(method, target, body, self._headers | dict(headers))
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def get(self, route, **query):
        status, body = self.send("GET", route, **query)
        assert status == 200, body
        return json.loads(body)
