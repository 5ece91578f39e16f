"""Publish and subscribe: a subscriber of any node hears everything, in an order that it can use."""

from contextlib import ExitStack, contextmanager

from tests.clients.recipes.crowd import CLIENTS
from tests.process.kit.waiting import wait_until

EACH = 20
ANNOUNCE = "redis.call('PUBLISH', KEYS[1], redis.call('INCR', KEYS[1]))"


def _next_message(listener):
    return wait_until(lambda: listener.get_message(timeout=1))["data"]


@contextmanager
def _listeners(crowd, channel):
    """Subscribe at every node."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(client.pubsub()) for client in crowd.clients[:3]]
        for listener in listeners:
            listener.subscribe(channel)
            assert _next_message(listener) == 1
        yield listeners


def numbered_changes(crowd):
    """A script numbers each change and publishes it, so that subscribers can detect a gap."""

    def change(client):
        announce = client.register_script(ANNOUNCE)
        for _ in range(EACH):
            announce([key])

    key, numbers = crowd.key("changes"), list(range(1, CLIENTS * EACH + 1))
    with _listeners(crowd, key) as listeners:
        crowd.each(change)
        for listener in listeners:
            assert [int(_next_message(listener)) for _ in numbers] == numbers


def chat_room(crowd):
    """Everyone hears each speaker's lines in their order."""

    def speak(client):
        for line in range(EACH):
            client.publish(room, f"{client.number} {line}")

    room = crowd.key("room")
    with _listeners(crowd, room) as listeners:
        crowd.each(speak)
        for listener in listeners:
            heard = [[] for _ in range(CLIENTS)]
            for _ in range(CLIENTS * EACH):
                speaker, line = map(int, _next_message(listener).split())
                heard[speaker].append(line)
            assert heard == [list(range(EACH))] * CLIENTS
