"""SQS's queues and the SNS topic that feeds each, compared with a list of messages.

A queue may choose which messages a receive takes, so the model checks that choice and follows it.
"""

import json
import re
from collections import Counter
from dataclasses import dataclass
from itertools import count
from typing import NamedTuple
from urllib.parse import urlencode

from tests.clients.sqs.kit.compare import COUNTS
from tests.comparison.modelled import compare_clients
from tests.comparison.pipelined_http import HttpClient, Request, json_request, signed
from tests.comparison.run import Disturbed, Run

_LONG_S = 900  # No run takes so long.
_RECEIVES_MAX = 3  # Before a message becomes a dead letter.
_WAITING, _IN_FLIGHT, _DELAYED = _PHASES = "waiting", "in flight", "delayed"
_ARN = "arn:aws:sqs:us-east-1:000000000000:"
_REFUSED = "InvalidParameterValue"


def compare(run: Run) -> int:
    return compare_clients(run, Queue, pipelines=48)


@dataclass
class Message:
    body: str
    group: str
    phase: str
    receives: int = 0


class Receipt(NamedTuple):
    handle: str
    body: str
    receives: int


class Queue(HttpClient):
    def create(self):
        self._messages = {}  # By body, the oldest first.
        self._receipts = []
        self._deduplicated = set()
        self._numbers = count()
        self._is_fifo, self._has_dead_letters = self.chance(0.5), self.chance(0.5)
        suffix, attributes = "", {}
        if self._is_fifo:
            suffix, attributes = ".fifo", {"FifoQueue": "true"}
        name, dead = f"{self.name}{suffix}", f"{self.name}-dead{suffix}"
        self._dead_url = yield from self._create_queue(dead, attributes)
        redrive = {"deadLetterTargetArn": _ARN + dead, "maxReceiveCount": _RECEIVES_MAX}
        policy = {"RedrivePolicy": json.dumps(redrive)} if self._has_dead_letters else {}
        self._url = yield from self._create_queue(name, attributes | policy)
        fifo = _entries({"FifoTopic": "true"} if self._is_fifo else {})
        created = yield from self._sns("CreateTopic", Name=name, **fifo)
        self._topic = re.search("<TopicArn>(.*?)<", created)[1]
        wanted = _entries({"RawMessageDelivery": "true", "FilterPolicy": '{"colour": ["red"]}'})
        yield from self._sns(
            "Subscribe", TopicArn=self._topic, Protocol="sqs", Endpoint=_ARN + name, **wanted
        )

    def short_actions(self):
        return {
            self._send: 20,
            self._publish: 6,
            self._receive: 30,
            self._settle: 35 * bool(self._receipts),
            self._count: 8,
            self._purge: 0.5,
        }

    def long_actions(self):
        return {
            self._count: 10,
            self._drain: 2,
            self._poll_long: 1,
            self._let_reappear: 0.2,
            self._exhaust: self._has_dead_letters,
        }

    def check_all(self):
        yield from self._count()
        yield from self._drain()
        found = yield from self._succeed("ReceiveMessage", QueueUrl=self._dead_url)
        self.expect("the dead letters", found.get("Messages", []), [])

    def _request(self, operation, **request):
        if "QueueName" not in request:
            request = {"QueueUrl": self._url} | request
        return json_request("sqs", f"AmazonSQS.{operation}", request)

    def _succeed(self, operation, **request):
        response = yield self._request(operation, **request)
        self.require(response.status == 200, f"{operation} is valid", response.body)
        return response.document

    def _batch(self, operation, entries, **request):
        """Send one entry alone or all as a batch, and return their error codes."""
        if len(entries) == 1 and self.chance(0.8):
            response = yield self._request(operation, **entries[0], **request)
            return [
                None if response.status == 200 else response.document.removesuffix("Exception")
            ]
        numbered = [{"Id": str(n), **entry} for n, entry in enumerate(entries)]
        found = yield from self._succeed(f"{operation}Batch", Entries=numbered, **request)
        if any(not each["SenderFault"] for each in found.get("Failed", ())):
            raise Disturbed(f"a batch has failed in part: {found['Failed']}")
        codes = {each["Id"]: None for each in found.get("Successful", ())}
        codes |= {e["Id"]: e["Code"].rpartition(".")[2] for e in found.get("Failed", ())}
        return [codes.get(entry["Id"], "no answer") for entry in numbered]

    def _sns(self, action, **fields):
        headers = signed("sns") | {"Content-Type": "application/x-www-form-urlencoded"}
        body = urlencode({"Action": action, "Version": "2010-03-31", **fields}).encode()
        response = yield Request("POST", "/", body, headers)
        self.require(response.status == 200, f"{action} is valid", response.body)
        if b"<SenderFault>false" in response.body:
            raise Disturbed(f"a batch has failed in part: {response.body!r}")
        return response.body.decode()

    def _create_queue(self, name, attributes):
        found = yield from self._succeed("CreateQueue", QueueName=name, Attributes=attributes)
        return found["QueueUrl"]

    # Sending.

    def _draw_message(self):
        number = next(self._numbers)
        entry = {"MessageBody": f"{number}:{self.text(20_000)}"}
        if self._is_fifo:
            repeated = self.random.randint(0, number) if self.chance(0.1) else number
            entry |= {
                "MessageGroupId": self.pick("ghijk"),
                "MessageDeduplicationId": str(repeated),
            }
        return entry

    def _add(self, entry, source="queue", is_wanted=True):
        if self._is_fifo:
            if (once := (source, entry["MessageDeduplicationId"])) in self._deduplicated:
                return
            self._deduplicated.add(once)
        if not is_wanted:  # A topic deduplicates before it filters, so the id is used up.
            return
        body, phase = entry["MessageBody"], _DELAYED if "DelaySeconds" in entry else _WAITING
        self._messages[body] = Message(body, entry.get("MessageGroupId", ""), phase)

    def _send(self):
        entries = [self._draw_message() for _ in range(self.pick((1, 1, 1, 3, 10)))]
        if not self._is_fifo and self.chance(0.1):
            entries[0]["DelaySeconds"] = _LONG_S
        codes = yield from self._batch("SendMessage", entries)
        self.expect("SendMessage", codes, [None] * len(entries))
        for entry in entries:
            self._add(entry)

    def _publish(self):
        drawn = [(self._draw_message(), self.pick(("red", "red", "blue"))) for _ in range(4)]
        drawn, fields = drawn[: self.pick((1, 4))], {}
        for number, (entry, colour) in enumerate(drawn, 1):
            own = {name.removesuffix("Body"): value for name, value in entry.items()}
            attribute = {
                "Name": "colour",
                "Value.DataType": "String",
                "Value.StringValue": colour,
            }
            own |= {f"MessageAttributes.entry.1.{n}": value for n, value in attribute.items()}
            if len(drawn) > 1:
                prefix = f"PublishBatchRequestEntries.member.{number}"
                own = {f"{prefix}.{n}": value for n, value in (own | {"Id": number}).items()}
            fields |= own
        action = "PublishBatch" if len(drawn) > 1 else "Publish"
        text = yield from self._sns(action, TopicArn=self._topic, **fields)
        self.expect("the published", text.count("<MessageId>"), len(drawn))
        for entry, colour in drawn:
            self._add(entry, "topic", is_wanted=colour == "red")

    # Receiving.

    def _deliverable(self):
        """Return the waiting messages, apart from those of FIFO groups that have one in flight."""
        messages = self._messages.values()
        held = {each.group for each in messages if each.group and each.phase == _IN_FLIGHT}
        return [each for each in messages if each.phase == _WAITING and each.group not in held]

    def _receiving(self, most=10, visibility_s=_LONG_S, **more):
        wanted = {"MaxNumberOfMessages": most, "AttributeNames": ["ApproximateReceiveCount"]}
        return self._request("ReceiveMessage", VisibilityTimeout=visibility_s, **wanted, **more)

    def _receive(self):
        most = self.pick((1, 3, 10))
        visibility_s = 0 if not self._has_dead_letters and self.chance(0.2) else _LONG_S
        response = yield self._receiving(most, visibility_s)
        return self._take(response, most, _IN_FLIGHT if visibility_s else _WAITING)

    def _take(self, response, most=10, phase=_IN_FLIGHT):
        self.require(response.status == 200, "ReceiveMessage is valid", response.body)
        found, ready = response.document.get("Messages", []), self._deliverable()
        bodies = [each["Body"] for each in found]
        self.require(bool(ready) <= len(found) <= most, f"{len(ready)} messages wait", bodies)
        for each in found:
            message = self._messages.get(each["Body"])
            self.require(message in ready, f"{message} cannot be received", bodies)
            if self._is_fifo:
                first = next(other for other in ready if other.group == message.group)
                self.expect("the next of its group", message, first)
            ready.remove(message)
            message.phase, message.receives = phase, message.receives + 1
            receives = int(each["Attributes"]["ApproximateReceiveCount"])
            self.expect("ApproximateReceiveCount", receives, message.receives)
            self._receipts.append(Receipt(each["ReceiptHandle"], message.body, receives))
        return len(found)

    def _settle(self, receipts=None, visibility_s=None):
        """Delete messages, or change their visibility; by default by recent receipts."""
        if receipts is None:
            receipts = self.some(self._receipts[-15:], self.pick((1, 10)))
            visibility_s = self.pick((None, None, None, 0, 0, _LONG_S))
            if self._has_dead_letters and max(r.receives for r in receipts) >= _RECEIVES_MAX:
                visibility_s = None  # Only `_exhaust` makes dead letters.
        entries = [{"ReceiptHandle": receipt.handle} for receipt in receipts]
        if visibility_s is None:
            codes = yield from self._batch("DeleteMessage", entries)
            self.expect("DeleteMessage", codes, [self._delete(each) for each in receipts])
        else:
            entries = [entry | {"VisibilityTimeout": visibility_s} for entry in entries]
            codes = yield from self._batch("ChangeMessageVisibility", entries)
            expected = [self._hide(each, visibility_s) for each in receipts]
            self.expect("ChangeMessageVisibility", codes, expected)

    def _delete(self, receipt):
        if (message := self._messages.get(receipt.body)) is None:
            return None
        is_latest = receipt.receives == message.receives
        if self._is_fifo and not (is_latest and message.phase == _IN_FLIGHT):
            return _REFUSED
        del self._messages[receipt.body]
        return None

    def _hide(self, receipt, visibility_s):
        message = self._messages.get(receipt.body)
        if message is None or receipt.receives != message.receives:
            return _REFUSED
        if message.phase != _IN_FLIGHT:
            return "MessageNotInflight"
        message.phase = _IN_FLIGHT if visibility_s else _WAITING
        return None

    def _held(self):
        """Return the latest receipts of the messages in flight."""
        latest = {receipt.body: receipt for receipt in self._receipts}
        return [
            latest[body] for body, each in self._messages.items() if each.phase == _IN_FLIGHT
        ]

    def _counts(self):
        """Return the ring's counts and the model's."""
        found = yield from self._succeed("GetQueueAttributes", AttributeNames=COUNTS)
        phases = Counter(message.phase for message in self._messages.values())
        return [int(found["Attributes"][n]) for n in COUNTS], [phases[each] for each in _PHASES]

    def _count(self):
        self.expect(f"the counts {_PHASES}", *(yield from self._counts()))

    def _purge(self):
        yield from self._succeed("PurgeQueue")
        self._messages.clear()

    def _drain(self):
        while True:
            while held := self._held():
                yield from self._settle(held[:10])
            # Receives earlier in the pipeline may have taken messages since `_held` was asked.
            if not self._take((yield self._receiving())) and not self._held():
                return

    def _poll_long(self):
        """A poll that waits at one node gets the message that is sent through another."""
        yield from self._drain()
        connection = self.connect(self.random.randrange(self.run.kind.nodes))
        poll = self._receiving(WaitTimeSeconds=20)
        connection.send([poll])
        yield from self._count()
        entry = self._draw_message()
        if self._is_fifo:
            entry["MessageDeduplicationId"] = f"own-{next(self._numbers)}"
        yield from self._succeed("SendMessage", **entry)
        self._add(entry)
        response = connection.receive(poll)
        if response.status == 200 and not response.document.get("Messages"):
            raise Disturbed("a long poll ended without its message")
        self._take(response)

    def _let_reappear(self):
        yield from self._count()
        if held := [each for each in self._held() if each.receives < _RECEIVES_MAX][:10]:
            yield from self._settle(held, visibility_s=1)
            for receipt in held:
                self._messages[receipt.body].phase = _WAITING
            for _ in self.polling("the end of a visibility timeout"):
                found, expected = yield from self._counts()
                if found == expected:
                    return

    def _exhaust(self):
        """Receive all messages until they are dead letters, and take those off their queue."""
        yield from self._count()
        while held := self._held():
            yield from self._settle(held[:10], visibility_s=0)
        for _ in self.polling("the dead letters"):
            if not any(each.phase == _WAITING for each in self._messages.values()):
                break
            yield from self._receive_in_vain()
            while (yield from self._take_dead_letters()):
                pass
        # A message leaves its queue only after the other one has stored it.
        for _ in self.polling("the end of the moves"):
            found, expected = yield from self._counts()
            if found == expected:
                return

    def _receive_in_vain(self):
        while found := (yield self._receiving(visibility_s=0)).document.get("Messages"):
            for each in found:
                message = self._messages.get(each["Body"])
                is_alive = message and message.receives < _RECEIVES_MAX
                self.require(is_alive, f"{message} cannot be received", each)
                message.receives += 1

    def _take_dead_letters(self):
        response = yield self._receiving(QueueUrl=self._dead_url)
        found = response.document.get("Messages", [])
        for each in found:
            message = self._messages.get(each["Body"])
            is_dead = message and message.receives == _RECEIVES_MAX
            self.require(is_dead, f"{message} is no dead letter", each)
            del self._messages[message.body]
        if entries := [{"ReceiptHandle": each["ReceiptHandle"]} for each in found]:
            codes = yield from self._batch("DeleteMessage", entries, QueueUrl=self._dead_url)
            self.expect("DeleteMessage", codes, [None] * len(entries))
        return found


def _entries(attributes):
    """Return the fields of a map in SNS's query protocol."""
    return {
        f"Attributes.entry.{number}.{part}": text
        for number, pair in enumerate(attributes.items(), 1)
        for part, text in zip(("key", "value"), pair, strict=True)
    }
