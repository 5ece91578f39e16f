"""SNS topics and functions' checkpoints after damage (`anel.doors.kit.backups.mending`)."""

from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW
from anel.data.schema.schema import AWS
from anel.doors.aws.documents import CHECKPOINTS
from anel.doors.aws.sqs.broker import TOPICS
from anel.doors.kit.backups.mending import Check, Remains


def _topic_name(_: Remains, suffix: bytes) -> str:
    if suffix[:1] != ROW:
        return "all SNS topics"
    return f"SNS topic {decode_bytes(suffix, 2)[0].decode()}, with its subscriptions"


SNS_TOPIC = Check({f"{AWS}.{TOPICS}": "SNS topics"}, _topic_name)
CHECKPOINT = Check(
    {f"{AWS}.{CHECKPOINTS}": "checkpoints of functions"},
    lambda function, _: f"checkpoints of function {function.key.decode()}",
)
