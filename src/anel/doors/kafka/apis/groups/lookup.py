"""Finds the topics that a group subscribes to, since a group's program cannot read the catalog."""

from collections.abc import Iterable, Mapping

from anel.doors.kafka.broker import TO_SEE, Broker, Call
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import commands
from anel.doors.kafka.groups.commands import Interest, Reply, Topics, TopicShape
from anel.doors.kafka.patterns import matching
from anel.limits import KAFKA_SLICE_BATCHES
from anel.security.permissions import Kind
from anel.security.roles import Anyone

_ATTEMPTS_MAX = 4  # One more is needed whenever a new subscription has come in between.


def role_of(call: Call) -> str | None:
    """Return the client's role name, or None if it has not had to log in."""
    return None if isinstance(call.principal, Anyone) else call.principal.name


async def run_with_topics(
    call: Call, group_id: str, command: commands.Join | commands.ConsumerHeartbeat
) -> Reply:
    """Run a command; if the group asks for its topics, run it again with them."""
    broker = call.broker
    command.lookup.changed_ms = broker.topics.changed_ms
    for _ in range(_ATTEMPTS_MAX):
        reply = await broker.groups.run(group_id, command)
        if not reply.interests:
            return reply
        command.lookup.read_ms = broker.backend.now_ms()
        command.lookup.topics = await _find(broker, reply.interests)
    raise KafkaError(
        Code.COORDINATOR_LOAD_IN_PROGRESS, "the group's subscriptions keep changing"
    )


async def _find(broker: Broker, interests: Mapping[bytes, Interest]) -> Topics:
    patterns = dict.fromkeys(each.pattern for each in interests.values() if each.pattern)
    names = dict.fromkeys(name for each in interests.values() for name in each.names)
    if patterns or len(names) > KAFKA_SLICE_BATCHES:
        topics = await broker.topics.all()
    else:
        topics = await broker.topics.find(names, fresh=True)
    pause = broker.ring.let_others_run
    matches = {pattern: await matching(pattern, list(topics), pause) for pattern in patterns}
    selected = {}
    for key, each in interests.items():
        wanted = {*each.names, *matches.get(each.pattern, ())}
        selected[key] = await _visible(broker, each.role, sorted(wanted.intersection(topics)))
    places = {name: n for n, name in enumerate(sorted(set().union(*selected.values())))}
    return Topics(
        [TopicShape(name, topics[name].id, topics[name].partitions) for name in places],
        {key: [places[name] for name in names] for key, names in sorted(selected.items())},
    )


async def _visible(broker: Broker, role: str | None, names: Iterable[str]) -> list[str]:
    roles, visible = broker.backend.logins.roles, []
    if role is not None and roles.get(role) is None:
        return []
    anonymous = broker.backend.logins.without_login("kafka") or Anyone()
    principal = anonymous if role is None else roles.principal(role)
    for count, name in enumerate(names, 1):
        if any(principal.may(each, Kind.KAFKA_TOPIC.path(name)) for each in TO_SEE):
            visible.append(name)
        if count % KAFKA_SLICE_BATCHES == 0:
            await broker.ring.let_others_run()
    return visible
