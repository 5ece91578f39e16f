"""What every operation of SQS works with: the caller, and the ways to name a queue."""

import re
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json, Shape, Structure, Text
from anel.doors.aws.sqs.broker import Broker
from anel.doors.aws.sqs.commands import NO_QUEUE, Command, Describe, Description, Reply
from anel.doors.aws.sqs.errors import SqsError, invalid_value, missing
from anel.security.permissions import Kind, Permission

ALL_QUEUES = Kind.QUEUE.prefix_path()
_NAME = re.compile(r"[A-Za-z0-9_-]{1,80}|[A-Za-z0-9_-]{1,75}\.fifo")
_ARN = re.compile(rf"arn:aws[a-z-]*+:sqs:[a-z0-9-]*+:[0-9]*+:({_NAME.pattern})")


class Context(NamedTuple):
    """One request's view of the queues; `creator` is the result of `Caller.require_or_creator`."""

    broker: Broker
    caller: Caller
    creator: str = ""

    def url(self, name: str) -> str:
        return f"{self.caller.endpoint}/{self.caller.account}/{name}"

    def arn(self, name: str) -> str:
        return self.caller.arn("sqs", name)

    def may(self, permission: Permission, name: str) -> bool:
        return self.caller.principal.may(permission, Kind.QUEUE.path(name))

    def require(self, permission: Permission, name: str) -> None:
        self.caller.require(permission, Kind.QUEUE.path(name))

    def require_move(self, permission: Permission, source: str, target: str) -> None:
        """Refuse to let messages move unless the caller may read them, and send them there.

        The operation's own permission suffices if it is on all queues, unless the move would
        bring messages that the caller may not read into a queue that it may read.
        """
        is_for_all = self.caller.principal.may(permission, ALL_QUEUES)
        if not is_for_all:
            self.require(Permission.MODIFY, target)
        if not is_for_all or self.may(Permission.SELECT, target):
            self.require(Permission.SELECT, source)

    async def ask(self, request: Json, command: Command) -> Reply:
        """Run a command on the request's queue."""
        return await self.ask_queue(queue_of(request), command)

    async def ask_queue(self, name: str, command: Command) -> Reply:
        return await self.broker.ask(name, command, self.caller.has_left)

    async def describe(self, name: str) -> Description | None:
        return (await self.broker.run(name, Describe())).description

    async def creator_of(self, name: str) -> str:
        self.broker.check_ready()
        description = await self.describe(name) if is_queue_name(name) else None
        return description.settings.creator if description else ""

    async def sees(self, name: str) -> bool:
        """Return whether listings show a queue to the caller's region."""
        found = await self.describe(name) if self.caller.hides_other_regions else None
        return found is None or self.caller.sees(found.settings.home)

    async def check_region(self, name: str) -> None:
        if is_queue_name(name) and (found := await self.describe(name)):
            not_found = partial(SqsError, NO_QUEUE.code)
            self.caller.check_region(f"queue {name}", found.settings.home, not_found)

    async def existing(self, name: str) -> Description:
        description = await self.describe(name) if is_queue_name(name) else None
        if description is None:
            raise SqsError(NO_QUEUE.code, NO_QUEUE.message)
        return description


def is_queue_name(name: str) -> bool:
    return bool(_NAME.fullmatch(name))


def queue_of(request: Json) -> str:
    """Return the last part of the request's QueueUrl; its host and account do not matter."""
    name: str = required(request, "QueueUrl").rstrip("/").rpartition("/")[2]
    if not is_queue_name(name):
        raise SqsError(NO_QUEUE.code, NO_QUEUE.message)
    return name


class Operation(NamedTuple):
    """One SQS operation. Its shape checks only JSON types, since SQS has its own errors.

    Attributes:
        on: Returns the queue that `permissions` are needed on. None for a listing, which needs
            them on some queue, and shows only those.
    """

    run: Callable[[Context, Json], Awaitable[Json]]
    shape: Structure
    permissions: tuple[Permission, ...]
    on: Callable[[Json], str] | None


def operation(
    run: Callable[[Context, Json], Awaitable[Json]],
    members: Mapping[str, Shape],
    *permissions: Permission,
    on: Callable[[Json], str] | None = queue_of,
) -> Operation:
    return Operation(run, Structure({"QueueUrl": Text(), **members}), permissions, on)


def queue_in_arn(arn: object) -> str:
    """Return the name in a queue's ARN, or "" if it is none."""
    found = _ARN.fullmatch(arn) if isinstance(arn, str) else None
    return found[1] if found else ""


def required(request: Json, member: str) -> Any:
    if request.get(member) in (None, "", [], {}):
        raise missing(member)
    return request[member]


def bounded(request: Json, member: str, least: int, most: int) -> int | None:
    value: int | None = request.get(member)
    if value is not None and not least <= value <= most:
        raise invalid_value(member, value, f"Must be between {least} and {most}, if provided")
    return value
