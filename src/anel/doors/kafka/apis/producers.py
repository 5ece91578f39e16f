"""InitProducerId. An id is drawn at random, so no node keeps a counter."""

from anel.doors.kafka.apis.transactions.requests import fencing_handler, init_transactional
from anel.doors.kafka.broker import Call
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code
from anel.security.permissions import Kind, Permission

INIT_PRODUCER_ID = Api(
    22,
    "InitProducerId",
    (0, 5),
    flexible=2,
    usual=4,
    request="""
        transactional_id string?
        transaction_timeout_ms int32
        current_producer_id int64 3+ = -1
        current_producer_epoch int16 3+ = -1
    """,
    response="""
        throttle_time_ms int32
        error_code int16
        producer_id int64 = -1
        producer_epoch int16 = -1
    """,
)


async def init_producer_id(call: Call, request: Message) -> Message:
    if request["transactional_id"] is not None:
        return await init_transactional(call, request)
    call.require_some(Permission.MODIFY, Kind.KAFKA_TOPIC, Code.CLUSTER_AUTHORIZATION_FAILED)
    return {"producer_id": call.broker.new_producer_id(), "producer_epoch": 0}


HANDLERS = [fencing_handler(INIT_PRODUCER_ID, init_producer_id, 4)]
