"""SQS in the query protocol of SDKs from before November 2023."""

from contextlib import closing
from hashlib import md5
from http.client import HTTPConnection
from urllib.parse import urlencode, urlsplit
from uuid import uuid4
from xml.etree.ElementTree import fromstring

import pytest

XML = {"": "http://queue.amazonaws.com/doc/2012-11-05/"}
HEADERS = {
    "Content-Type": "application/x-www-form-urlencoded; charset=utf-8",
    "Authorization": "AWS4-HMAC-SHA256 Credential=any/20230101/us-east-1/sqs/aws4_request",
}


@pytest.fixture
def queue(sqs):
    return sqs.create_queue(QueueName=uuid4().hex)["QueueUrl"]


def post(url, action, fields=None):
    """Post a form to a URL, and return the element of its result or its error."""
    parts, form = urlsplit(url), {"Action": action, "Version": "2012-11-05", **(fields or {})}
    with closing(HTTPConnection(parts.netloc)) as connection:
        connection.request("POST", parts.path or "/", urlencode(form), HEADERS)
        response = connection.getresponse()
        name = f"{action}Result" if response.status == 200 else "Error"
        return fromstring(response.read()).find(name, XML)


def texts(element, path):
    return [each.text for each in element.findall(path, XML)]


def test_a_queue_is_created_described_tagged_and_listed(local, sqs):
    fields = {"QueueName": "older", "Tag.1.Key": "team", "Tag.1.Value": "a"}
    fields |= {"Attribute.1.Name": "DelaySeconds", "Attribute.1.Value": "5"}
    (url,) = texts(post(local.url, "CreateQueue", fields), "QueueUrl")
    asked = {"QueueUrl": url, "AttributeName.1": "DelaySeconds"}
    described = post(local.url, "GetQueueAttributes", asked)
    assert texts(described, "Attribute/*") == ["DelaySeconds", "5"]
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"team": "a"}
    post(url, "UntagQueue", {"TagKey.1": "team"})
    post(url, "TagQueue", {"Tag.Key": "not XML \0", "Tag.Value": "b"})
    assert texts(post(url, "ListQueueTags"), "Tag/Key") == ["not XML \ufffd"]
    assert texts(post(local.url, "ListQueues", {"QueueNamePrefix": "older"}), "QueueUrl") == [
        url
    ]


def test_a_message_keeps_its_bytes_and_attributes(queue):
    body = " <a>&amp;\r\n\t\u00e9\U0001f600+%\r"
    attribute = {"Name": "a.b", "Value.DataType": "Binary", "Value.BinaryValue": "AAE="}
    fields = {f"MessageAttribute.1.{name}": value for name, value in attribute.items()}
    sent = post(queue, "SendMessage", fields | {"MessageBody": body, "DelaySeconds": 0})
    assert texts(sent, "MD5OfMessageBody") == [md5(body.encode()).hexdigest()]
    asked = {"AttributeName": "ApproximateReceiveCount", "MessageAttributeName.1": "All"}
    (message,) = post(queue, "ReceiveMessage", asked).findall("Message", XML)
    assert texts(message, "Body") == [body]
    assert texts(message, "Attribute/*") == ["ApproximateReceiveCount", "1"]
    assert texts(message, "MessageAttribute/Name") == ["a.b"]
    assert texts(message, "MessageAttribute/Value/BinaryValue") == ["AAE="]


def test_the_entries_of_a_batch_keep_their_order_and_fail_singly(queue):
    fields = {}
    for number in range(10, 0, -1):
        fields[f"SendMessageBatchRequestEntry.{number}.Id"] = number
        fields[f"SendMessageBatchRequestEntry.{number}.MessageBody"] = "x" * (number - 1)
    result = post(queue, "SendMessageBatch", fields)
    assert texts(result, "SendMessageBatchResultEntry/Id") == list(map(str, range(2, 11)))
    assert texts(result, "BatchResultErrorEntry/*")[:3] == ["1", "true", "MissingParameter"]


@pytest.mark.parametrize(
    ("action", "fields", "code"),
    [
        ("GetQueueUrl", {"QueueName": "none"}, "AWS.SimpleQueueService.NonExistentQueue"),
        ("AddPermission", {}, "AWS.SimpleQueueService.UnsupportedOperation"),
        ("DeleteMessageBatch", {}, "AWS.SimpleQueueService.EmptyBatchRequest"),
        ("ReceiveMessage", {"WaitTimeSeconds": "soon"}, "InvalidParameterValue"),
        ("ReceiveMessage", {"AttributeName.1x": "All"}, "InvalidParameter"),
        ("SetQueueAttributes", {"Attribute.1.Value": "1"}, "InvalidAttributeName"),
        (
            "SendMessage",
            {"MessageBody": "x", "MessageAttribute.1.Name": "a"},
            "InvalidParameterValue",
        ),
    ],
)
def test_errors_have_the_codes_of_the_query_protocol(queue, action, fields, code):
    assert texts(post(queue, action, fields), "Code") == [code]
