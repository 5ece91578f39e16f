"""Sends the same seeded requests to Anel, dynalite and moto, and reports where they differ.

    npx dynalite --host 127.0.0.1 --port 18001 --createTableMs 0 --deleteTableMs 0
    moto_server -H 127.0.0.1 -p 18002
    python -m tests.clients.dynamodb.kit.compare --dynalite 18001 --moto 18002 --answers 50000

Results, error codes and the items that writes leave behind are compared. An answer or an item of
Anel that neither peer has needs a look at AWS's documentation; the exit code is 1 if there is one
that `EXPLAINED` does not cover. Each group of differences is printed with its shortest example.
"""

import argparse
import json
import re
import sys
from collections import Counter
from contextlib import suppress
from decimal import Decimal, InvalidOperation

from anel import testing
from tests.clients.dynamodb.kit.random_requests import DEFINITION, TABLE, RandomRequests
from tests.clients.dynamodb.kit.wire import Wire, error_code

# Where both peers may answer otherwise, each perhaps for a fault of its own: the reason, and a
# pattern for the request with Anel's response. docs/reference/dynamodb.md has the main ones.
EXPLAINED = {
    "only scalars have an order": r"operator or function: ([<>]=?|BETWEEN), operand type",
    "Expected takes only the types that its operator lists": r'"Expected".*is not valid for',
    "two missing attributes are not equal": (
        r'"(Condition|Filter)Expression": "[^"]*[a-z\]] (=|<>|<=|>=) #?o\b'
    ),
    "false is a value, which dynalite overlooks": r"\by IN |attribute_type\(#?y,",
    "a query cannot filter by what its global index lacks": r"one or more filter attributes",
    "an unused default of an index key may have any type": r"#?g = if_not_exists\(#?g, ",
    "list indexes refer to the item before the update": r'"REMOVE #?l\[\d\][^"]* SET #?l\[',
}


def canonical(document):
    """Remove what may differ between correct servers: the order of sets, how numbers are spelled."""
    if isinstance(document, list):
        return [canonical(each) for each in document]
    if not isinstance(document, dict):
        return document
    if list(document) == ["N"]:
        with suppress(InvalidOperation):  # A peer may have let a string into a set of numbers.
            return {"N": format(Decimal(document["N"]).normalize() + 0, "f")}
    if list(document) == ["NS"]:
        return {"NS": sorted(canonical({"N": each})["N"] for each in document["NS"])}
    if list(document) in (["SS"], ["BS"]):
        return {kind: sorted(members) for kind, members in document.items()}
    return {name: canonical(member) for name, member in document.items()}


def outcome(operation, request, status, response):
    """Return the part of a response that every correct server must agree on."""
    if status != 200:
        return {"error": error_code(response) or status}
    found = canonical(response)
    found.pop("ConsumedCapacity", None)
    found = {name: member for name, member in found.items() if member != {} or name == "Item"}
    unordered = list(found.get("Responses", {}).values())
    if "Items" in found and (operation == "Scan" or "IndexName" in request):
        if operation == "Query":
            found["order"] = [item.get("r") for item in found["Items"] if "s" in item]
        unordered.append(found["Items"])
    for items in unordered:
        items.sort(key=lambda item: json.dumps(item, sort_keys=True))
    return found


def message_of(response):
    return response.get("message") or response.get("Message") or ""


def written_keys(operation, request):
    if operation == "BatchWriteItem":
        writes = [next(iter(each.values())) for each in request["RequestItems"][TABLE]]
    else:
        writes = [request] if operation in ("PutItem", "UpdateItem", "DeleteItem") else []
    items = [write.get("Item") or write["Key"] for write in writes]
    return [{"p": item["p"], "s": item["s"]} for item in items if "N" in item["s"]]


def gist_of(status, response):
    if status >= 500:
        return "crashed"
    return re.sub(r"\d+", "#", message_of(response))[:70] or "ok"


class Comparison:
    def __init__(self, anel, peers):
        self._servers = {**peers, "anel": anel}
        self._peers = peers
        self.counts = Counter()
        self.differences = Counter()
        self.examples = {}

    def run(self, seed, answers):
        self._ask_all("DeleteTable", {"TableName": TABLE})
        created = self._ask_all("CreateTable", DEFINITION)
        assert all(status == 200 for status, _ in created.values()), created
        requests = RandomRequests(seed)
        while self.counts["answers"] < answers:
            operation, request = requests.next()
            answered = self._ask_all(operation, request)
            agreed = self._compare(operation, request, answered)
            # An update's response shows only a part of what it did, unless it is the new item.
            is_shown = request.get("ReturnValues") == "ALL_NEW" and answered["anel"][0] == 200
            if not agreed or (operation == "UpdateItem" and not is_shown):
                for key in written_keys(operation, request):
                    self._align(key, operation, request, answered["anel"][1])

    def _ask_all(self, operation, request):
        """Return each server's status and response. The servers work at the same time."""
        for server in self._servers.values():
            server.ask(operation, request)
        return {name: server.answer() for name, server in self._servers.items()}

    def _compare(self, operation, request, answered):
        """Count an answer, and return whether all servers agree on it."""
        outcomes = {name: outcome(operation, request, *each) for name, each in answered.items()}
        own, (status, response) = outcomes["anel"], answered["anel"]
        others = [name for name in self._peers if outcomes[name] != own]
        has_content = any(own.get(name) for name in ("Item", "Attributes", "Count")) or any(
            own.get("Responses", {}).values()
        )
        self.counts.update(
            ["answers", "error" if status != 200 else "data" if has_content else "empty"]
        )
        if others:
            kind = self._kind(others, request, response)
            self._note(kind, operation, request, {n: answered[n] for n in ("anel", *others)})
        elif status != 200 and all(
            message_of(response) != message_of(answered[name][1]) for name in self._peers
        ):
            self._note("only the message differs", operation, request, answered)
        return not others

    def _align(self, key, operation, write, response):
        """Compare an item, and copy Anel's to the peers so that one difference is counted once."""
        request = {"TableName": TABLE, "Key": key}
        held = self._ask_all("GetItem", request)
        items = {name: canonical(found.get("Item")) for name, (_, found) in held.items()}
        stale = [name for name in self._peers if items[name] != items["anel"]]
        self.counts["items compared after a write"] += 1
        if stale:
            kind = f"item {self._kind(stale, write, response)}"
            self._note(kind, operation, write, {name: held[name] for name in ("anel", *stale)})
        for name in stale:
            if item := held["anel"][1].get("Item"):
                self._peers[name].call("PutItem", {"TableName": TABLE, "Item": item})
            else:
                self._peers[name].call("DeleteItem", request)

    def _kind(self, others, request, response):
        """Classify a difference from the peers `others`."""
        if len(others) < len(self._peers):
            return f"differs from {' and '.join(others)}"
        text = json.dumps([request, response])
        reasons = [why for why, pattern in EXPLAINED.items() if re.search(pattern, text)]
        return f"explained: {reasons[0]}" if reasons else "UNEXPLAINED"

    def _note(self, kind, operation, request, answered):
        self.counts[kind] += 1
        group = (kind, operation, " / ".join(gist_of(*each) for each in answered.values()))
        self.differences[group] += 1
        responses = {name: response for name, (_, response) in answered.items()}
        example = json.dumps({"request": request, **responses})
        self.examples[group] = min(self.examples.get(group, example), example, key=len)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--dynalite", type=int, required=True, help="its port on 127.0.0.1")
    parser.add_argument("--moto", type=int, required=True, help="its port on 127.0.0.1")
    parser.add_argument("--answers", type=int, default=5_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with testing.cluster(1, store="memory") as ring:
        peers = {"dynalite": Wire(options.dynalite), "moto": Wire(options.moto)}
        comparison = Comparison(Wire(ring.nodes[0].address("aws")[1]), peers)
        comparison.run(options.seed, options.answers)
    for group, count in sorted(comparison.differences.items()):
        print(f"{count:6}  {': '.join(group)}\n        {comparison.examples[group]}")
    for name, count in sorted(comparison.counts.items()):
        print(f"{count:6}  {name}")
    return int(any("UNEXPLAINED" in kind for kind in comparison.counts))


if __name__ == "__main__":
    sys.exit(main())
