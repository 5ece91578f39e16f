"""POST /restore: passes an order (`anel.doors.kit.backups.restore_orders`) to the node."""

from collections.abc import Callable

import msgspec

from anel.doors.http.failure import respond_with
from anel.doors.kit.backups.restore_orders import Order, RestorePort
from anel.doors.kit.http import Response
from anel.security.audit import Actor


def restore(
    port: RestorePort, body: bytes, by: Actor, respond: Callable[[Response], None]
) -> None:
    """Answer POST /restore.

    Raises:
        msgspec.MsgspecError: The body is malformed.
    """
    order: Order = msgspec.json.decode(body, type=Order)

    async def answer() -> Response:
        return Response(msgspec.json.encode(await port.carry_out(order, by)))

    respond_with(answer, respond)
