"""POST /backup: passes an order (`anel.doors.kit.backups.backup_orders`) to the node."""

import msgspec

from anel.data.bucket_rows import BYTES
from anel.doors.http.failure import respond_with
from anel.doors.kit.backups.backup_orders import BackupPort, Data, Order
from anel.doors.kit.http import Respond, Response
from anel.errors import NotSupported


def backup(port: BackupPort | None, body: bytes, respond: Respond) -> None:
    """Answer POST /backup."""
    order = msgspec.json.decode(body, type=Order)
    if port is None:
        raise NotSupported("this node keeps its data in memory, so it cannot be backed up")

    async def answer() -> Response:
        reply = await port.carry_out(order)
        if isinstance(reply, Data):
            return Response(reply.data, BYTES)
        return Response(msgspec.json.encode(reply))

    respond_with(answer, respond)
