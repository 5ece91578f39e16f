"""Sends the same seeded requests to Anel, dynalite and moto, and reports where they differ.

    npx dynalite --host 127.0.0.1 --port 18001 --createTableMs 0 --deleteTableMs 0
    moto_server -H 127.0.0.1 -p 18002
    python -m tests.clients.dynamodb.compare --dynalite 18001 --moto 18002 --answers 50000

Results and error codes are compared. An answer of Anel that neither peer gives needs a look at
AWS's documentation; the exit code is 1 if there is one that `EXPLAINED` does not cover.
"""

import argparse
import json
import re
import sys
from collections import Counter
from contextlib import suppress
from decimal import Decimal, InvalidOperation

from anel import testing
from tests.clients.dynamodb.random_requests import DEFINITION, TABLE, RandomRequests
from tests.clients.dynamodb.wire import Wire, error_code

# Where both peers answer otherwise and AWS's documentation sides with Anel: the reason, and a
# pattern for the request with Anel's response.
EXPLAINED = {
    "only scalars have an order": r"operator or function: ([<>]=?|BETWEEN), operand type",
    "Expected takes only the types that its operator lists": r'"Expected".*is not valid for',
    "two missing attributes are not equal": r"[a-z\]] (=|<>|<=|>=) #?o\b",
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


class Comparison:
    def __init__(self, anel, peers):
        self._anel = anel
        self._peers = peers
        self.counts = Counter()
        self.differences = Counter()
        self.examples = {}

    def run(self, seed, answers):
        for server in (self._anel, *self._peers.values()):
            server.call("DeleteTable", {"TableName": TABLE})
            assert server.call("CreateTable", DEFINITION)[0] == 200
        requests = RandomRequests(seed)
        while self.counts["answers"] < answers:
            operation, request = requests.next()
            agreed = self._compare(operation, request)
            # An update's response shows only a part of what it did.
            if not agreed or operation == "UpdateItem":
                for key in written_keys(operation, request):
                    self._align(key)

    def _compare(self, operation, request):
        """Ask all servers; return whether all agree."""
        status, response = self._anel.call(operation, request)
        own = outcome(operation, request, status, response)
        theirs = {name: peer.call(operation, request) for name, peer in self._peers.items()}
        others = [
            n for n, answer in theirs.items() if outcome(operation, request, *answer) != own
        ]
        has_content = any(own.get(name) for name in ("Item", "Attributes", "Count")) or any(
            own.get("Responses", {}).values()
        )
        self.counts.update(
            ["answers", "error" if status != 200 else "data" if has_content else "empty"]
        )
        if others:
            kind = f"differs from {' and '.join(others)}"
            if len(others) == len(self._peers):
                text = json.dumps([operation, request, response])
                reasons = [
                    why for why, pattern in EXPLAINED.items() if re.search(pattern, text)
                ]
                kind = f"explained: {reasons[0]}" if reasons else "UNEXPLAINED"
            self._note(kind, operation, request, response, {n: theirs[n][1] for n in others})
        elif status != 200 and all(
            message_of(response) != message_of(r) for _, r in theirs.values()
        ):
            self._note("only the message differs", operation, request, response, theirs)
        return not others

    def _align(self, key):
        """Compare an item, and copy Anel's to the peers so that one difference is counted once."""
        request = {"TableName": TABLE, "Key": key}
        item = self._anel.call("GetItem", request)[1].get("Item")
        stale = [
            peer
            for peer in self._peers.values()
            if canonical(peer.call("GetItem", request)[1].get("Item")) != canonical(item)
        ]
        self.counts["items compared after a write"] += 1
        self.counts["items that both peers had otherwise"] += len(stale) == len(self._peers)
        for peer in stale:
            peer.call(
                *(
                    ("PutItem", {"TableName": TABLE, "Item": item})
                    if item
                    else ("DeleteItem", request)
                )
            )

    def _note(self, kind, operation, request, response, theirs):
        self.counts[kind] += 1
        answers = [
            response,
            *(each[1] if isinstance(each, tuple) else each for each in theirs.values()),
        ]
        gist = " / ".join(
            re.sub(r"\d+", "#", message_of(each))[:70] or "ok" for each in answers
        )
        group = (kind, operation, gist)
        self.differences[group] += 1
        example = json.dumps({"request": request, "anel": response, **theirs})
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
    for name, count in comparison.counts.items():
        print(f"{count:6}  {name}")
    return int(comparison.counts["UNEXPLAINED"] > 0)


if __name__ == "__main__":
    sys.exit(main())
