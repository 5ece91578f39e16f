"""Where passwords are required, a policy that denies or masks is refused, or named if stored."""

import json
from contextlib import ExitStack, closing

import pytest
from msgspec.structs import replace

from anel.config import Aws
from anel.doors.aws import stored_denials
from anel.doors.aws.denials import denies, masks_or_blocks
from anel.doors.aws.service import Caller
from anel.runtime.host import denial_search
from anel.runtime.net import ports
from anel.security.roles import OWNER
from anel.testing.local_ring import LocalRing
from tests.kit.aws import connect, refused

ALLOWING = json.dumps({"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "*"}]})
DENYING = ALLOWING.replace("Allow", "Deny")
AUDITING = json.dumps({"Statement": [{"Operation": {"Audit": {"SampleRate": "99"}}}]})
MASKING = AUDITING.replace("Audit", "Deidentify")
SETTING = "aws.accept_unenforced_settings"


class ClosedRing(LocalRing):
    """A ring that requires passwords, with an open AWS port."""

    def _make(self, config):
        closed = {"passwords": "required", "insecure_open_ports": ["aws"], "aws": Aws()}
        return super()._make(replace(config, **closed))


@pytest.fixture
def ring(monkeypatch):
    monkeypatch.setattr(denial_search, "_PAUSE_MS", 20)
    monkeypatch.setattr(stored_denials, "_PAUSE_MS", 20)
    monkeypatch.setattr(stored_denials, "_SHORT_PAUSE_MS", 20)
    with ClosedRing(1, store="memory", replication=1) as ring:
        yield ring


@pytest.fixture
def clients(ring):
    url = "http://{}:{}".format(*ring.nodes[0].address("aws"))
    with ExitStack() as stack:
        yield [
            stack.enter_context(closing(connect(url, name))) for name in ("sqs", "sns", "s3")
        ]


@pytest.mark.parametrize(
    "policy",
    [
        DENYING,
        '{"Statement": {"Effect": "Deny"}}',
        '{"Statement": [{"Effect": "Allow"}, {"\\u0045ffect": "\\u0044eny"}]}',
        '[{"Effect": "Deny"}]',
        '{"Statement": [{"effect": "Deny"}]}',
        '{"Statement": [{"Effect": "Deny "}]}',
        '{"Statements": [{"Effect": "Deny"}]}',
    ],
)
def test_a_denial_is_recognised_in_every_spelling(policy):
    assert denies(policy)


def test_only_an_audit_holds_no_message_back():
    assert not any(map(masks_or_blocks, ("", '{"Statement": []}', AUDITING)))
    assert masks_or_blocks(MASKING.replace("Statement", "statement"))
    assert all(map(masks_or_blocks, (MASKING, AUDITING.replace("Audit", "Deny"), "{")))


def test_an_audit_may_define_its_own_identifiers():
    own = {"CustomDataIdentifier": [{"Name": "Badge", "Regex": "B[0-9]+"}]}
    assert not masks_or_blocks(json.dumps(json.loads(AUDITING) | {"Configuration": own}))


def test_only_policies_that_hold_nothing_back_are_accepted(clients):
    sqs, sns, _ = clients
    url = sqs.create_queue(QueueName="q", Attributes={"Policy": ALLOWING})["QueueUrl"]
    attributes = {"Attributes": {"Policy": ALLOWING}, "DataProtectionPolicy": AUDITING}
    arn = sns.create_topic(Name="t", **attributes)["TopicArn"]
    denial = {"Attributes": {"Policy": DENYING}}
    with refused(SETTING, "InvalidAttributeValue"):
        sqs.create_queue(QueueName="new", **denial)
    with refused(SETTING, "InvalidAttributeValue"):
        sqs.set_queue_attributes(QueueUrl=url, **denial)
    for attempt in (
        lambda: sns.create_topic(Name="new", **denial),
        lambda: sns.create_topic(Name="new", DataProtectionPolicy=MASKING),
        lambda: sns.set_topic_attributes(
            TopicArn=arn, AttributeName="Policy", AttributeValue=DENYING
        ),
        lambda: sns.put_data_protection_policy(ResourceArn=arn, DataProtectionPolicy=MASKING),
    ):
        with refused(SETTING, "InvalidParameter"):
            attempt()


def test_the_status_names_stored_denials_until_they_are_removed(ring, clients, monkeypatch):
    sqs, sns, s3 = clients
    s3.create_bucket(Bucket="files")
    sqs.create_queue(QueueName="plain", Attributes={"Policy": ALLOWING})
    with monkeypatch.context() as patch:
        patch.setattr(Caller, "check_unenforced", lambda *_: None)
        url = sqs.create_queue(QueueName="pay", Attributes={"Policy": DENYING})["QueueUrl"]
        arn = sns.create_topic(Name="mail", DataProtectionPolicy=MASKING)["TopicArn"]
        denial = json.loads(DENYING)
        denial["Statement"][0]["Resource"] = "arn:aws:s3:::files/*"
        s3.put_bucket_policy(Bucket="files", Policy=json.dumps(denial))

    def warnings(reader=OWNER.name):
        return " ".join(ring.nodes[0].server.running._admin.status(reader).warnings)

    assert ring.until(lambda: ": bucket files, queue pay, SNS topic mail. " in warnings())
    assert "NOT ENFORCED" not in ring.call(lambda: warnings("ana"))
    s3.delete_bucket_policy(Bucket="files")
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": ""})
    sns.put_data_protection_policy(ResourceArn=arn, DataProtectionPolicy="")
    assert ring.until(lambda: "NOT ENFORCED" not in warnings())


def test_a_node_names_stored_denials_before_any_client_opens_its_door(
    ring, clients, monkeypatch
):
    with monkeypatch.context() as patch:
        patch.setattr(Caller, "check_unenforced", lambda *_: None)
        clients[0].create_queue(QueueName="pay", Attributes={"Policy": DENYING})
    node = ring.nodes[0]
    node.stop()
    monkeypatch.setattr(ports, "is_loaded", lambda _: False)  # As in a new process.
    ring.restore()
    status = node.server.running._admin.status
    assert ring.until(lambda: ": queue pay. " in " ".join(status(OWNER.name).warnings))
    assert "aws" not in node.server.listeners
