"""HTTP's multi-value maps, compared with the set of each key's values that nobody has replaced."""

import json
from collections import defaultdict

from tests.comparison.modelled import compare_clients
from tests.comparison.pipelined_http import HttpClient, Request
from tests.comparison.run import Run

_KEYS = [f"key{number}" for number in range(8)]
_TYPE = {"Content-Type": "text/plain"}


def compare(run: Run) -> int:
    return compare_clients(run, Map, pipelines=60)


class Map(HttpClient):
    port = "http"

    def create(self):
        self._values = defaultdict(set)
        self._reads = defaultdict(list)  # Of each key: ETags, with the values that they cover.
        yield from self._put()

    def short_actions(self):
        return {self._put: 1, self._get: 1}

    def long_actions(self):
        return {self._merge: 1}

    def check_all(self):
        for key in _KEYS:
            yield from self._get(key)

    def _request(self, method, key, value="", headers=()):
        return Request(method, f"/kv/{self.name}/{key}", value.encode(), _TYPE | dict(headers))

    def _get(self, key=None):
        key = key or self.often_again("key", _KEYS)
        response = yield self._request("GET", key)
        expected = self._values[key]
        self.expect("the status", response.status, (404, 200, 300)[min(len(expected), 2)])
        if expected:
            found = [response.body.decode()]
            if response.status == 300:
                found = [each["value"] for each in json.loads(response.body)["values"]]
            self.expect("the values", sorted(found), sorted(expected))
            self._reads[key].append((response.headers["etag"], frozenset(expected)))

    def _put(self):
        """Add a value, or replace what a read has returned, which may be outdated by now."""
        key = self.often_again("key", _KEYS)
        is_informed = self._reads[key] and self.chance(0.8)
        yield from self._write(key, self.pick(self._reads[key][-3:]) if is_informed else None)

    def _merge(self):
        key = self.often_again("key", _KEYS)
        yield from self._get(key)
        if self._values[key]:
            yield from self._write(key, self._reads[key][-1])
            yield from self._get(key)

    def _write(self, key, read):
        headers, covered = ({"If-Match": read[0]}, read[1]) if read else ({}, frozenset())
        value = (
            "" if read and self.chance(0.3) else self.random.randbytes(6).hex() + self.text()
        )
        response = yield self._request("PUT" if value else "DELETE", key, value, headers)
        self.require(response.status < 300, "the write is valid", response)
        self._values[key] = self._values[key] - covered | ({value} - {""})
