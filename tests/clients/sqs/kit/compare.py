"""Sends the same seeded SQS requests to Anel, ElasticMQ and moto, and reports where they differ.

    ANEL_ELASTICMQ='FOLDER/*' python -m tests.clients.sqs.kit.compare --answers 20000

`moto_server` must be on the PATH; `bench.servers.elasticmq` says how to get ElasticMQ. Requests
come in short scenarios, each on new queues. A peer leaves a scenario at its first answer that may have
left it in another state. An answer of Anel that no peer gives needs a look at AWS's documentation;
the exit code is 1 if there is one that `EXPLAINED` does not cover.
"""

import argparse
import json
import re
import sys
import tempfile
from collections import Counter
from pathlib import Path
from random import Random

from anel import testing
from bench import servers
from tests.clients.dynamodb.kit.wire import HEADERS, Wire, error_code

# Where all peers may answer otherwise: the reason, and a pattern for the request with Anel's
# response. docs/reference/sqs.md has the main differences.
EXPLAINED = {
    "a receipt of a message that is gone or visible cannot hide it": (
        r"^..ChangeMessageVisibility.*(Message does not exist|isn't in flight)"
    ),
    "a FIFO queue refuses to delete with an expired receipt": r"receipt handle has expired",
    "deleting again, or with an older receipt, succeeds": (
        r'^..DeleteMessage.*(\{\}\]$|"Successful": \[\{)'
    ),
    "values out of range are refused": r"Must be between|Invalid value for the parameter",
    "batches and their ids are checked": r"EmptyBatchRequest|InvalidBatchEntryId|TooManyEntries",
    "bodies, attributes and ids are checked": (
        r"Invalid binary character|The message attribute '|parameter MessageBody|"
        r"must be shorter|can only include|not valid for this queue type"
    ),
}
SCENARIO_REQUESTS = 25
SQS_HEADERS = {name: value.replace("dynamodb", "sqs") for name, value in HEADERS.items()}
COUNTS = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]
SHOWN = ["ApproximateReceiveCount", "MessageGroupId", "MessageDeduplicationId"]
BODIES = ["a", "b", "ação 😀", "<&>\"'\t\n", " ", "x" * 1_500]
ATTRIBUTES = [
    ("text", {"DataType": "String", "StringValue": "ação"}),
    ("own.kind", {"DataType": "String.own", "StringValue": "a"}),
    ("own.number", {"DataType": "Number", "StringValue": "12"}),
    ("bytes", {"DataType": "Binary", "BinaryValue": "AP8="}),
]
BAD_ATTRIBUTES = [
    ("AWS.own", {"DataType": "String", "StringValue": "a"}),
    ("a b", {"DataType": "String", "StringValue": "a"}),
    ("empty", {"DataType": "String", "StringValue": ""}),
    ("kind", {"DataType": "Text", "StringValue": "a"}),
    ("number", {"DataType": "Number", "StringValue": "x"}),
]
SETTINGS = [
    {"VisibilityTimeout": "700"},
    {"MessageRetentionPeriod": "7200"},
    {"ReceiveMessageWaitTimeSeconds": "0"},
    {"MaximumMessageSize": "1024"},
    {"DelaySeconds": "0"},
]
BAD_SETTINGS = [
    {"VisibilityTimeout": "43201"},
    {"DelaySeconds": "901"},
    {"MessageRetentionPeriod": "59"},
    {"VisibilityTimeout": "soon"},
    {"Colour": "red"},
]


class Scenario:
    """Draws the requests on one queue and its dead-letter queue; they name both symbolically."""

    def __init__(self, random, name):
        self.random = random
        self.is_fifo = random.random() < 0.4
        self.name, self.dead = (f"{name}{end}{'.fifo' * self.is_fifo}" for end in ("", "-dead"))
        self.receipts = []  # Of each message that was received: its body.
        self._sent = 0

    def opening(self):
        attributes = {"VisibilityTimeout": "600"}
        if self.is_fifo:
            by_content = self.random.choice(["true", "true", "false"])
            attributes |= {"FifoQueue": "true", "ContentBasedDeduplication": by_content}
        yield "CreateQueue", {"QueueName": self.dead, "Attributes": attributes}
        if self.random.random() < 0.4:
            policy = {"deadLetterTargetArn": f"ARN({self.dead})", "maxReceiveCount": 2}
            attributes = attributes | {"RedrivePolicy": json.dumps(policy)}
        yield "CreateQueue", {"QueueName": self.name, "Attributes": attributes}

    def next(self):
        random, queue = self.random, {"QueueUrl": f"URL({self.name})"}
        if self._is_bad():
            queue = {"QueueUrl": "URL(missing)"}
        actions = {
            "SendMessage": self._message,
            "DeleteMessage": self._receipt,
            "ChangeMessageVisibility": self._visibility,
        }
        share = random.random()
        if share < 0.5:
            name = random.choice(["SendMessage", *actions]) if self.receipts else "SendMessage"
            if random.random() < 0.7:
                return name, queue | actions[name]()
            ids = self._choose(["a", "ab", "abc"], ["", "aa", "a.", "abcdefghijk"])
            entries = [{"Id": each, **actions[name]()} for each in ids]
            return f"{name}Batch", queue | {"Entries": entries}
        if share < 0.78:
            return "ReceiveMessage", queue | self._receive()
        tags = {random.choice("ab"): random.choice(["1", ""])}
        name, request = random.choice(
            [
                ("GetQueueAttributes", {"AttributeNames": COUNTS}),
                ("GetQueueAttributes", {"AttributeNames": COUNTS}),
                ("GetQueueAttributes", {"AttributeNames": self._settings_names()}),
                ("SetQueueAttributes", {"Attributes": self._choose(SETTINGS, BAD_SETTINGS)}),
                ("ReceiveMessage", {"QueueUrl": f"URL({self.dead})", **self._receive()}),
                ("ListDeadLetterSourceQueues", {"QueueUrl": f"URL({self.dead})"}),
                ("TagQueue", {"Tags": tags}),
                ("UntagQueue", {"TagKeys": list(tags)}),
                ("ListQueueTags", {}),
                ("GetQueueUrl", {"QueueName": self._choose([self.name], ["missing"])}),
                ("ListQueues", {"QueueNamePrefix": self.name.removesuffix(".fifo")}),
                ("CreateQueue", self._creation()),
            ]
        )
        has_url = name not in ("GetQueueUrl", "ListQueues", "CreateQueue")
        return name, queue | request if has_url else request

    def _is_bad(self):
        return self.random.random() < 0.015

    def _choose(self, good, bad):
        return self.random.choice(bad if self.random.random() < 0.03 else good)

    def _settings_names(self):
        return list(self._choose([{"VisibilityTimeout": 0, "DelaySeconds": 0}], [["Colour"]]))

    def _creation(self):
        attributes = {"VisibilityTimeout": self.random.choice(["600", "5"])}
        attributes |= {"FifoQueue": "true"} if self.is_fifo else {}
        return {
            "QueueName": self._choose([self.name], ["a b", "x" * 81]),
            "Attributes": attributes,
        }

    def _message(self):
        random = self.random
        self._sent += 1
        body = f"{self._sent}:{random.choice(BODIES)}"
        message = {"MessageBody": self._choose([body], ["", "\0"])}
        if random.random() < 0.3:
            some = [self._choose(ATTRIBUTES, BAD_ATTRIBUTES) for _ in range(2)]
            message["MessageAttributes"] = dict(some)
        if self.is_fifo and not self._is_bad():
            message["MessageGroupId"] = self._choose(["g", "g", "h"], ["a b", "x" * 129])
        if (self.is_fifo and random.random() < 0.8) or self._is_bad():
            message["MessageDeduplicationId"] = f"d{random.randrange(30)}"
        if (not self.is_fifo and random.random() < 0.1) or self._is_bad():
            message["DelaySeconds"] = self._choose([0, 900], [-1, 901])
        return message

    def _receive(self):
        # Which messages a partial receive takes is up to the server, so each takes them all.
        return {
            "MaxNumberOfMessages": self._choose([10], [0, 11]),
            "VisibilityTimeout": self._choose([600, 600, 0], [-1, 43_201]),
            "WaitTimeSeconds": self._choose([0], [-1, 21]),
            "AttributeNames": SHOWN,
            "MessageAttributeNames": self.random.choice(
                [["All"], [".*"], ["own.*"], ["text"], []]
            ),
        }

    def _receipt(self):
        index = self.random.randrange(len(self.receipts))
        # Mostly a recent receipt, which is still valid.
        index = max(index, self.random.randrange(len(self.receipts)))
        return {"ReceiptHandle": self._choose([f"RECEIPT({index})"], ["nonsense"])}

    def _visibility(self):
        return self._receipt() | {"VisibilityTimeout": self._choose([0, 0, 900], [-1, 43_201])}


class Server:
    """Translates a scenario's symbols into one server's URLs, ARNs and receipts, and back."""

    def __init__(self, port):
        self._wire = Wire(port, "AmazonSQS")
        self._base = self._call("CreateQueue", {"QueueName": "probe"})[1]["QueueUrl"][:-5]
        probe = {"QueueUrl": f"{self._base}probe", "AttributeNames": ["QueueArn"]}
        self._arn = self._call("GetQueueAttributes", probe)[1]["Attributes"]["QueueArn"][:-5]
        self.receipts = []

    def _call(self, operation, request):
        return self._wire.call(operation, request, SQS_HEADERS)

    def ask(self, operation, request):
        """Return the part of a response that correct servers agree on, and its text."""
        text = re.sub(r"URL\((.*?)\)", rf"{self._base}\1", json.dumps(request))
        text = re.sub(r"ARN\((.*?)\)", rf"{self._arn}\1", text)
        text = re.sub(r"RECEIPT\((\d+)\)", lambda found: self.receipts[int(found[1])], text)
        status, response = self._call(operation, text.encode())
        if status != 200:
            # What SDKs show: the code of the query protocol, if there is one.
            code = self._wire.headers.get("x-amzn-query-error", error_code(response))
            return {"error": _code(code.partition(";")[0]) or status}, response
        messages = response.get("Messages", [])
        messages.sort(key=lambda each: each.get("Attributes", {}).get("MessageGroupId", ""))
        if not request.get("QueueUrl", "").endswith(".fifo)"):
            messages.sort(key=lambda each: each["Body"])
        if request.get("QueueUrl", "").count("-dead") == 0:
            self.receipts += (each["ReceiptHandle"] for each in messages)
        else:
            for each in messages:  # A dead letter's is its message id, which each server draws.
                each.get("Attributes", {}).pop("MessageDeduplicationId", None)
        return _canonical(response), response


def _code(code):
    code = code.removeprefix("AWS.SimpleQueueService.").removesuffix("Exception")
    same = {"QueueDoesNotExist": "NonExistentQueue", "QueueNameExists": "QueueAlreadyExists"}
    return same.get(code, code)


def _canonical(document, name=""):
    if name in ("QueueUrls", "queueUrls", "Successful", "Failed"):
        return sorted((_canonical(each, name[:-1]) for each in document), key=json.dumps)
    if isinstance(document, list):
        return [_canonical(each) for each in document]
    if not isinstance(document, dict):
        is_url = name.lower() == "queueurl"
        return (
            document.rpartition("/")[2]
            if is_url
            else _code(document)
            if name == "Code"
            else document
        )
    own = ("MessageId", "ReceiptHandle", "SequenceNumber", "Message", "SenderFault")
    return {
        key: _canonical(member, key)
        for key, member in sorted(document.items())
        if key not in own and member not in (None, [], {})
    }


def _gist(outcome):
    failed = [each["Code"] for each in outcome.get("Failed", ())]
    return str(outcome.get("error") or (f"entry {min(failed)}" if failed else "ok"))


class Comparison:
    def __init__(self, anel, peers):
        self._anel, self._peers = anel, peers
        self.counts = Counter()
        self.differences = Counter()
        self.examples = {}

    def play(self, scenario):
        peers = dict(self._peers)
        for server in (self._anel, *peers.values()):
            server.receipts = []
        scenario.receipts = self._anel.receipts
        for operation, request in scenario.opening():
            self._compare(peers, operation, request)
        for _ in range(SCENARIO_REQUESTS):
            if peers:
                self._compare(peers, *scenario.next())

    def _compare(self, peers, operation, request):
        own, response = self._anel.ask(operation, request)
        answered = {name: peer.ask(operation, request) for name, peer in peers.items()}
        others = {name: each for name, each in answered.items() if each[0] != own}
        self.counts.update(["answers", "errors" if "error" in own else "results"])
        self.counts["messages"] += len(own.get("Messages", ()))
        if not others:
            return
        kind = f"differs from {' and '.join(others)}"
        if len(others) == len(self._peers):
            text = json.dumps([operation, request, response])
            reasons = [why for why, pattern in EXPLAINED.items() if re.search(pattern, text)]
            kind = f"explained: {reasons[0]}" if reasons else "UNEXPLAINED"
        self.counts[kind] += 1
        gists = " / ".join(
            _gist(each) for each in (own, *(each[0] for each in others.values()))
        )
        group = (kind, operation, gists)
        self.differences[group] += 1
        shown = {
            name: raw if "error" in found else found for name, (found, raw) in others.items()
        }
        example = json.dumps({"request": request, "anel": own, **shown}, ensure_ascii=False)
        self.examples[group] = min(self.examples.get(group, example), example, key=len)
        for name, (found, _) in others.items():
            is_read = operation.startswith(("Get", "List"))
            if not is_read and _effect(found) != _effect(own):
                del peers[name]


def _effect(outcome):
    """Return what an answer says about the server's state afterwards."""
    done = [each["Id"] for each in outcome.get("Successful", ())]
    return "error" in outcome, done, [each["Body"] for each in outcome.get("Messages", ())]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--answers", type=int, default=5_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    random = Random(options.seed)
    with (
        tempfile.TemporaryDirectory() as folder,
        servers.elasticmq(Path(folder)) as elasticmq,
        servers.moto(Path(folder)) as moto,
        testing.cluster(1, store="memory") as ring,
    ):
        if elasticmq is None or moto is None:
            parser.error("set ANEL_ELASTICMQ, and put moto_server on the PATH")
        peers = {each.name: Server(each.aws[0][1]) for each in (elasticmq, moto)}
        comparison = Comparison(Server(ring.nodes[0].address("aws")[1]), peers)
        while (answers := comparison.counts["answers"]) < options.answers:
            comparison.play(Scenario(random, f"q{answers:07}"))
    for group, count in sorted(comparison.differences.items()):
        print(f"{count:6}  {': '.join(group)}\n        {comparison.examples[group]}")
    for name, count in sorted(comparison.counts.items()):
        print(f"{count:6}  {name}")
    return int("UNEXPLAINED" in comparison.counts)


if __name__ == "__main__":
    sys.exit(main())
