"""Clients of AWS's services, which never retry. botocore encodes requests and decodes responses."""

import json
import re
from base64 import b64encode
from collections import defaultdict
from functools import cache, partial
from hashlib import md5
from urllib.parse import quote, urlencode

import botocore.parsers
import botocore.serialize
import botocore.session
from botocore.awsrequest import HeadersDict

from anel.doors.aws.service import ACCOUNT
from tests.simulation.pairs.aws import http


class RefusedError(Exception):
    """Its arguments are AWS's code and message."""


@cache
def _model(service):
    return botocore.session.get_session().get_service_model(service)


class Client:
    """Has a method for each operation, such as `GetItem`. Each request goes to another node.

    Args:
        common: Parameters of all requests whose operation has them.
    """

    def __init__(self, ring, service, **common):
        self.ring, self._model, self._common = ring, _model(service), common

    def __getattr__(self, name):
        return partial(self._call, self._model.operation_model(name))

    async def _call(self, operation, **parameters):
        known = operation.input_shape.members
        common = {name: value for name, value in self._common.items() if name in known}
        async with self.ring.connection("aws") as (reader, write):
            write(self._encode(operation, common | parameters))
            status, *lines = (
                (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            )
            headers = HeadersDict(line.split(": ", 1) for line in lines)
            has_body = operation.http["method"] != "HEAD"
            body = await reader.readexactly(int(headers.get("content-length", 0)) * has_body)
        response = {"status_code": int(status.split()[1]), "headers": headers, "body": body}
        if operation.has_streaming_output and response["status_code"] < 300:
            response["body"] = bytearray(body)  # The parser would decode `bytes` as text.
        parser = botocore.parsers.create_parser(self._model.protocol)
        parsed = parser.parse(response, operation.output_shape)
        if "Error" in parsed:
            raise RefusedError(parsed["Error"]["Code"], parsed["Error"]["Message"])
        return parsed

    def _encode(self, operation, parameters):
        serializer = botocore.serialize.create_serializer(self._model.protocol, False)
        request = serializer.serialize_to_request(parameters, operation)
        path, body = request["url_path"], request["body"]
        if query := urlencode(request["query_string"], quote_via=quote):
            path += ("&" if "?" in path else "?") + query
        body = urlencode(body).encode() if isinstance(body, dict) else body
        headers = request["headers"] | {"content-md5": b64encode(md5(body).digest()).decode()}
        line = f"{request['method']} {path}"
        # `http` counts characters, so it gets one for each byte.
        text = http(self._model.signing_name, line, body.decode("latin-1"), **headers).data
        return text.decode().encode("latin-1")


async def outcome(request):
    """Return a request's response, or the code of its error."""
    try:
        return await request
    except RefusedError as error:
        return error.args[0]


def succeeded(result):
    return isinstance(result, dict)


def codes(results):
    """Return the sorted codes of some outcomes, with "OK" for a success."""
    return sorted("OK" if succeeded(each) else each for each in results)


async def pages(call, markers, **request):
    """Yield all pages. `markers` maps the parameters that continue a listing to their sources."""
    following = {}
    while True:
        page = await call(**request, **following)
        yield page
        following = {name: page[source] for name, source in markers.items() if page.get(source)}
        if not following:
            return


def by_group(texts):
    """Return the numbers of each group, in the order of texts such as "GROUP NUMBER"."""
    found = defaultdict(list)
    for text in texts:
        group, number = map(int, re.findall(r"-?\d+", text))
        found[group].append(number)
    return found


class Queue(Client):
    """A client of one SQS queue."""

    def __init__(self, ring, name):
        super().__init__(ring, "sqs", QueueUrl=f"http://localhost/{ACCOUNT}/{name}")
        self.arn = f"arn:aws:sqs:us-east-1:{ACCOUNT}:{name}"
        self.is_fifo = name.endswith(".fifo")

    @classmethod
    async def create(cls, ring, name, **attributes):
        queue = cls(ring, name)
        attributes |= {"FifoQueue": "true"} if queue.is_fifo else {}
        texts = {key: str(value) for key, value in attributes.items()}
        await queue.CreateQueue(QueueName=name, Attributes=texts)
        return queue

    def as_dead_letter_queue(self, receives_max):
        return json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": receives_max})

    async def send(self, group, numbers):
        """Send one batch of the messages "GROUP NUMBER"."""
        entries = [{"Id": str(n), "MessageBody": f"{group} {n}"} for n in numbers]
        for entry in entries if self.is_fifo else ():
            entry["MessageGroupId"] = str(group)
            entry["MessageDeduplicationId"] = f"{group}-{entry['Id']}"
        assert not (await self.SendMessageBatch(Entries=entries)).get("Failed")

    async def receive(self, **options):
        request = {"MaxNumberOfMessages": 10, "AttributeNames": ["All"]} | options
        return (await self.ReceiveMessage(**request)).get("Messages", [])

    async def drain(self, wait_s=0):
        """Receive and delete messages until none comes, and return their bodies."""
        bodies = []
        while messages := await self.receive(WaitTimeSeconds=wait_s):
            bodies += [each["Body"] for each in messages]
            entries = [
                {"Id": str(n), "ReceiptHandle": each["ReceiptHandle"]}
                for n, each in enumerate(messages)
            ]
            assert not (await self.DeleteMessageBatch(Entries=entries)).get("Failed")
        return bodies

    async def count(self):
        name = "ApproximateNumberOfMessages"
        return int((await self.GetQueueAttributes(AttributeNames=[name]))["Attributes"][name])
