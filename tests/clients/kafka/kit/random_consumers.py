"""Seeded scenarios of the consumer protocol for `compare.py`.

Members ask for the range assignor, since two uniform assignments may differ and both be right.
"""

from contextlib import suppress

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis, embedded
from anel.doors.kafka.groups.commands import TopicPartition
from tests.clients.kafka.kit.random_groups import Scenario
from tests.clients.kafka.kit.random_requests import Diverged, mostly
from tests.kit.kafka_groups import Consumer, Member
from tests.process.kit.waiting import wait_until

_HEARTBEAT = apis.CONSUMER_GROUP_HEARTBEAT
_FAULTS = (
    *({name: ""} for name in ("member_id", "instance_id", "rack_id")),
    *({"member_epoch": epoch} for epoch in (-3, -2, 99)),
    *({name: None} for name in ("owned", "topic_names")),
    {"rebalance_timeout_ms": -1},
    {"assignor": "sticky"},
    {"member_id": "unknown"},
)


class _Member:
    def __init__(self, instance_id):
        self.id, self.instance_id = "", instance_id
        self.epoch, self.assigned, self.owned = 0, {}, {}
        self.is_revoking = False  # It was told to give up partitions, and has its old epoch.

    def has_surplus(self):
        return any(
            {*each} - {*self.assigned.get(name, ())} for name, each in self.owned.items()
        )


class ConsumerScenario(Scenario):
    """Four consumers and a classic member, of whom some share instance ids."""

    def __init__(self, both, seed):
        super().__init__(both, seed, "consumer")
        both.create(f"{self.name}-more", 5)
        self.topics = [self.name, f"{self.name}-more"]
        self.ids = [
            {name: w.describe(name)["topic_id"] for name in self.topics} for w in both.wires
        ]
        self.members = [_Member(each) for each in (None, None, "a", self.chance.choice("ab"))]
        self.joins, self.classic, self.classic_ids = 0, _Member("classic"), ["", ""]
        steps = [self.beat] * 12 + [self.commit, self.fetch, self.describe] * 2 + [self.leave]
        steps += [self.step_classic] * self.chance.choice((0, 4))
        rare = self.delete, self.delete_offset, self.list_groups, self.remove
        for _ in range(80):
            mostly(self.chance, self.chance.choice(steps), *rare)(
                self.chance.choice(self.members)
            )

    def ask(self, api, version, request, shown=None):
        """Send each broker its own ids, and compare names for them."""
        responses = [
            self.named(wire.ask(api, version, **self.with_ids(request, side)), side)
            for side, wire in enumerate(self.both.wires)
        ]
        for each in responses if api is _HEARTBEAT else ():
            if not each["error_code"] and each["assignment"] is None:  # It means "as before".
                each["assignment"] = {"topics": _listed(shown.assigned)}
        return self.compare(api, version, request, responses)

    def compare(self, api, version, request, responses):
        """End the scenario if epochs or assignments part."""
        before = len(self.both.differences)
        response = self.both.compare(api, version, request, responses)
        kinds = [kind for kind, _ in self.both.differences[before:]]
        if any(
            word in kind for kind in kinds for word in ("epoch", "generation", "assignment")
        ):
            raise Diverged
        return response

    def with_ids(self, request, side):
        if request.get("member_id") == "classic":
            request = request | {"member_id": self.classic_ids[side]}
        ids = self.ids[side]
        owned = request.get("owned")
        return request | {"owned": owned and [t | {"topic_id": ids[t["name"]]} for t in owned]}

    def named(self, value, side):
        if isinstance(value, list):
            found = [self.named(each, side) for each in value]
            return sorted(
                found,
                key=lambda each: str(
                    (isinstance(each, dict) and each.get("member_id")) or each
                ),
            )
        if not isinstance(value, dict):
            return value
        if "topic_id" in value:
            name = next(
                name for name, id_ in self.ids[side].items() if id_ == value["topic_id"]
            )
            return {"name": name, "partitions": str(sorted(value["partitions"]))}
        if "generation_id" in value and not value["error_code"]:
            self.classic_ids[side] = value["member_id"]
        if isinstance(value.get("assignment"), bytes) and value["assignment"]:
            given = embedded.decode(embedded.ASSIGNMENT, value["assignment"])
            return value | {"assignment": str(sorted(embedded.partitions_in(given)))}
        found = {key: self.named(each, side) for key, each in value.items()}
        for key in ("member_id", "leader"):
            if found.get(key) and found[key] == self.classic_ids[side]:
                found[key] = "classic"
        return found

    def beat(self, member):
        chance = self.chance
        if not member.epoch:
            self.joins += 1
            member.id, member.assigned = f"m{self.joins:02}", {}
        member.is_revoking = bool(member.epoch) and (member.has_surplus() or member.is_revoking)
        member.owned = mostly(chance, member.assigned, member.owned) if member.epoch else {}
        request = self.identity(member) | {"member_epoch": member.epoch}
        request["owned"] = [{"name": name, "partitions": n} for name, n in member.owned.items()]
        if not member.epoch or chance.random() < 0.15:
            names = chance.choice([self.topics, self.topics[1:], [*self.topics, "missing"]])
            request |= {
                "topic_names": names,
                "rebalance_timeout_ms": 600_000,
                "assignor": "range",
            }
        elif chance.random() < 0.2:
            request["owned"] = None
        request |= {"has_revoked": member.is_revoking, "classic": self.classic_state()}
        request |= mostly(chance, {}, {"rack_id": "rack"}, *_FAULTS)
        if request["member_id"] != member.id and not member.epoch:
            request["member_epoch"] = 1
        response = self.ask(
            _HEARTBEAT, 1 if not member.epoch else self.version(_HEARTBEAT), request, member
        )
        if not response["error_code"]:
            member.is_revoking &= response["member_epoch"] == member.epoch
            member.epoch = max(response["member_epoch"], 0)
            member.assigned = _read(response["assignment"]["topics"])
        elif response["error_code"] in (Code.UNKNOWN_MEMBER_ID, Code.GROUP_ID_NOT_FOUND):
            member.epoch *= request["member_id"] != member.id

    def leave(self, member):
        epoch = self.chance.choice((-1, -2)) if member.instance_id else -1
        self.ask(_HEARTBEAT, 1, self.identity(member) | {"member_epoch": epoch}, member)
        member.epoch = 0

    def remove(self, member):
        who = {"member_id": "", "group_instance_id": member.instance_id or "classic"}
        self.ask(apis.LEAVE_GROUP, 5, {"group_id": self.name, "members": [who]})

    def step_classic(self, _):
        member = self.classic
        request = {
            "group_id": self.name,
            "member_id": member.id,
            "group_instance_id": "classic",
        }
        request["generation_id"] = member.epoch
        if member.id:
            error = self.ask(apis.HEARTBEAT, 4, request)["error_code"]
            if error != Code.REBALANCE_IN_PROGRESS:
                member.id, member.owned = ("", {}) if error else (member.id, member.owned)
                return
        claims = [{"topic": name, "numbers": numbers} for name, numbers in member.owned.items()]
        subscription = {"version": 1, "topics": self.topics, "partitions": claims}
        metadata = b"".join(embedded.SUBSCRIPTION.encode(1, subscription))
        request |= {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 600_000}
        request |= {"protocol_type": "consumer", "protocol_name": "range"}
        request["was_empty"] = self.state() == "Empty"
        joined = self.ask(
            apis.JOIN_GROUP,
            7,
            request | {"protocols": [{"name": "range", "metadata": metadata}]},
        )
        member.id, member.epoch = "classic", joined["generation_id"]
        request |= {"member_id": member.id, "generation_id": member.epoch}
        everything = embedded.encode_assignment(
            1, [TopicPartition(self.name, n) for n in (0, 1)]
        )
        responses = []
        for side, wire in enumerate(self.both.wires):
            dealt = [{"member_id": self.classic_ids[side], "assignment": everything}]
            responses.append(
                wire.ask(apis.SYNC_GROUP, **self.with_ids(request, side), assignments=dealt)
            )
        request["has_revoked"] = member.is_revoking
        self.compare(
            apis.SYNC_GROUP, 5, request, list(map(self.named, responses, (0, 1), strict=False))
        )
        if responses[1]["assignment"]:
            given = embedded.decode(embedded.ASSIGNMENT, responses[1]["assignment"])
            member.assigned = {each["topic"]: each["numbers"] for each in given["partitions"]}
            member.is_revoking, member.owned = member.has_surplus(), member.assigned

    def classic_state(self):
        return Member(self.both.wires[0], self.name).describe()["group_state"]

    def state(self):
        """Return the group's state if it uses the consumer protocol, or ""."""
        return Consumer(self.both.wires[0], self.name, "").describe()["group_state"]

    def identity(self, member):
        return {
            "group_id": self.name,
            "member_id": member.id,
            "instance_id": member.instance_id,
        }

    def claim(self, member):
        """Return a member's id and epoch, or those of an administrator, or wrong ones."""
        usual = member.id, member.epoch
        return mostly(
            self.chance, usual, ("", -1), (member.id, member.epoch - 1), ("unknown", 1)
        )

    def commit(self, member):
        member_id, epoch = self.claim(mostly(self.chance, member, self.classic))
        request = {"group_id": self.name, "member_id": member_id, "generation_id": epoch}
        topics = [{"name": self.name, "partitions": [{"committed_offset": self.joins}]}]
        self.ask(apis.OFFSET_COMMIT, mostly(self.chance, 9, 8), request | {"topics": topics})

    def fetch(self, member):
        member_id, epoch = self.claim(member)
        asked = {"group_id": self.name, "member_id": member_id or None, "member_epoch": epoch}
        self.ask(apis.OFFSET_FETCH, 9, {"groups": [asked]})

    def describe(self, _):
        api = mostly(self.chance, apis.CONSUMER_GROUP_DESCRIBE, apis.DESCRIBE_GROUPS)
        request = {"groups": [self.name], "include_authorized_operations": False}
        self.ask(api, self.version(api), request)

    def list_groups(self, _):
        request = {
            "types_filter": self.chance.choice([[], ["Consumer"], ["classic", "share"]]),
            "states_filter": self.chance.choice([[], [], ["reconciling", "Assigning"]]),
        }
        found = [wire.ask(apis.LIST_GROUPS, 5, **request) for wire in self.both.wires]
        for each in found:
            each["groups"] = [
                group for group in each["groups"] if group["group_id"] == self.name
            ]
        self.both.compare(apis.LIST_GROUPS, 5, request, found)

    def delete(self, _):
        self.ask(apis.DELETE_GROUPS, 2, {"groups_names": [self.name]})

    def delete_offset(self, _):
        topics = [{"name": self.name, "partitions": [{"partition_index": 0}]}]
        self.ask(apis.OFFSET_DELETE, 0, {"group_id": self.name, "topics": topics})


def _listed(partitions):
    return [
        {"name": name, "partitions": str(each)} for name, each in sorted(partitions.items())
    ]


def _read(topics):
    return {
        each["name"]: list(map(int, each["partitions"][1:-1].split(","))) for each in topics
    }


class PatternScenario(Scenario):
    """Patterns from random pieces, many of them invalid, each in a group of its own."""

    _ENDINGS = ("a", "b", "ab", "aab", "A", "a.b", "a-1", "1", "b_b")
    _PIECES = (
        *"aab.*+?|()[]^$-1",
        *(
            "(?i)",
            "(?:a|b)",
            "[a-b]",
            "[^a]",
            ".*",
            "{2}",
            "{1,2}",
            "{,1}",
            "(?=a)",
            "[[:alpha:]]",
        ),
        *(r"\d", r"\w", r"\.", r"\b", r"\1", r"\pL", r"\Qa.\E", r"\x61", r"\z"),
    )

    def __init__(self, both, seed):
        super().__init__(both, seed, "pattern")
        for ending in self._ENDINGS:
            both.create(f"{self.name}-{ending}")
        for number in range(60):
            pieces = self.chance.choices(self._PIECES, k=self.chance.randint(1, 4))
            self.subscribe(f"{self.name}-{number}", f"{self.name}-(?:{''.join(pieces)})")

    def subscribe(self, group, pattern):
        own, other = members = [Consumer(wire, group, "m") for wire in self.both.wires]
        request = {"member_epoch": 0, "rebalance_timeout_ms": 1_000, "topic_pattern": pattern}
        found = [{"error_code": member.beat(**request)["error_code"]} for member in members]
        if not any(each["error_code"] for each in found):
            with suppress(AssertionError):  # Kafka matches the pattern in the background.
                wait_until(
                    lambda: other.beat() and other.shares() == own.shares(), within_ms=3_000
                )
            found = [{"matches": sorted(member.shares()["m"])} for member in members]
        with suppress(Diverged):
            self.both.compare(_HEARTBEAT, 1, request, found)


SCENARIOS = {"consumers": ConsumerScenario, "patterns": PatternScenario}
