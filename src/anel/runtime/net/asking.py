"""Asks the node at an internode address for its hello, without linking with it."""

import asyncio
import ssl

from msgspec.structs import replace

from anel.config import NodeConfig
from anel.env import Address, NodeId
from anel.errors import PeerRefused
from anel.internode.handshake import (
    GREETING_BYTES_MAX,
    QUESTION,
    GreetingDecoder,
    Hello,
    Refusal,
    encode_hello,
)
from anel.runtime.net.certificates import NODE_NAME, read_credentials
from anel.runtime.net.peer_user import check_listening_user

TIMEOUT_S = 3.0


async def ask_hello(
    config: NodeConfig,
    address: Address,
    asker: NodeId | None = None,
    *,
    only_reports: bool = False,
) -> Hello:
    """Ask a node who it is, with the certificate that `config` names, if any.

    With `asker`, the hello also says whether the node's ring lacks that node. An answer can make a
    node give up its data, so where passwords are required it must come from a user who could link
    (`anel.runtime.net.peer_user`), unless the caller `only_reports` it.

    Raises:
        OSError: The address cannot be reached, or does not answer in time.
        PeerRefused: The node refused the question, or another user runs it.
        RemoteProtocolError: The peer is not an Anel node.
    """
    question = QUESTION if asker is None else replace(QUESTION, node_id=asker)
    checks_user = config.passwords == "required" and not only_reports
    try:
        async with asyncio.timeout(TIMEOUT_S):
            greeting = await _greeting_at(config, address, question, checks_user=checks_user)
    except TimeoutError:
        raise TimeoutError("timed out") from None
    if isinstance(greeting, Refusal):
        raise PeerRefused(greeting.reason)
    return greeting


async def _greeting_at(
    config: NodeConfig, address: Address, question: Hello, *, checks_user: bool
) -> Hello | Refusal:
    decoder = GreetingDecoder()
    reader, writer = await _connect(config, address)
    try:
        if checks_user:
            await check_listening_user(writer.transport)
        writer.write(encode_hello(question))
        while data := await reader.read(GREETING_BYTES_MAX):
            if found := decoder.receive(data):
                return found[0]
    finally:
        writer.transport.abort()  # A clean close of TLS would wait for the peer.
    raise ConnectionError("it closed the connection")


async def _connect(
    config: NodeConfig, address: Address
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if config.tls.between_nodes != "off":
        context = read_credentials(config.tls).to_nodes
        try:
            return await asyncio.open_connection(
                *address, ssl=context, server_hostname=NODE_NAME
            )
        except ssl.SSLError, ConnectionResetError, ConnectionAbortedError:
            if config.tls.between_nodes == "required":
                raise
    return await asyncio.open_connection(*address)
