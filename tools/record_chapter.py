"""Record the sequences of the console's page "The chapter" by running them in the simulation.

    python -m tools.record_chapter

Titles and narration are written here. Every message, value, table and link comes from the run.
The recording is checked in, because a simulation would stall a node that serves clients;
`tests/simulation/scenarios/test_chapter.py` fails when it is out of date.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import Any

import msgspec

from anel.doors.http.console.pages import STATIC
from anel.env import NodeId
from anel.internode.messages import MUTATE, REPLY, MessageType, Origin
from anel.lab.chord.core import Settings
from anel.lab.chord.joining import Step
from anel.lab.chord.messages import unpack
from anel.lab.chord.rules import successor
from anel.lab.experiments.chord.chord_story import BITS, NEVER_MS, NODES
from anel.lab.experiments.chord.chord_world import ChordRing, flaws
from anel.lab.experiments.overlay.cycle_player import Player
from anel.lab.overlay.organiser import Manner, as_printed
from anel.lab.overlay.shapes import Torus
from anel.lab.scenarios.figure_ring import FigureRing
from anel.lab.scenarios.scenario import Scenario
from anel.simulation.world import SimEnv, Weather, World

type Json = dict[str, Any]
type Script = Sequence[tuple[str, ...]]
"""For each step its title, its narration, and the sentences of `anel scenario` that play it."""

RECORDING = STATIC / "chapter.json"
KEY = 25
FIGURE = f"a ring of nodes {' '.join(map(str, NODES))}"
FIRST_COPY = f"{FIGURE}, 2 copies of each key, the first copy first, the other rules beside it"
LOSES_POWER = ", which loses power as soon as it has answered"

STALE_READ: Script = (
    (
        "Ana writes A",
        "Key 25 has two copies, on node 28 and on its successor, node 1. The first copy takes "
        "the write, answers, and replicates it.",
        "Ana writes A to key 25 through node 28",
    ),
    (
        "Ana writes B, and node 28 loses power",
        "Node 28 has answered, but its message to the second copy never arrives.",
        f"Ana writes B to key 25 through node 28{LOSES_POWER}",
    ),
    (
        "Bia reads an old value",
        "The second copy keeps the key available, but it has never heard of B.",
        "Bia reads key 25 through node 1",
    ),
    (
        "Bia writes C",
        "Now each copy has a write that the other one lacks.",
        "Bia writes C to key 25 through node 1",
    ),
)
CONFLICT: Script = (
    *STALE_READ,
    (
        "Node 28 returns, and Caio reads B",
        "The first copy serves again before its links to the other nodes are up.",
        "node 28 is cut off",
        "node 28 starts again",
        "Caio reads key 25 through node 28",
    ),
    (
        "Caio writes D",
        "D follows B, and C follows A. Neither writer knew of the other: this is a conflict.",
        "Caio writes D to key 25 through node 28",
    ),
    (
        "The copies meet",
        "Timestamps and logical clocks pick one winner and lose an acknowledged write. Version "
        "vectors keep both values as siblings, for the application to merge.",
        "the links are mended",
        "the ring mends itself",
    ),
)
ANTI_ENTROPY: Script = (
    *STALE_READ[:3],
    (
        "Node 28 returns, and the copies converge",
        "Nobody kept a hint of B. The copies compare summaries of their ranges, find the "
        "difference, and send the row that is missing.",
        "node 28 starts again",
        "the ring mends itself",
        "1 second passes",
    ),
    (
        "Bia reads B",
        "Without failures and new writes, all copies agree. That is eventual consistency.",
        "Bia reads key 25 through node 1",
    ),
)
QUORUM: Script = (
    (
        "Ana writes A",
        "Key 25 now has three copies, and every read and write waits for two of them.",
        "Ana writes A to key 25 through node 28",
    ),
    (
        "Ana writes B, and node 28 loses power",
        "This time the answer comes only after another copy has stored B.",
        f"Ana writes B to key 25 through node 28{LOSES_POWER}",
    ),
    (
        "Bia reads B",
        "Any two copies include one that took the write, so the read cannot be stale.",
        "Bia reads key 25 through node 1",
    ),
    (
        "Bia writes C",
        "Two copies are enough to go on.",
        "Bia writes C to key 25 through node 1",
    ),
    (
        "Node 28 returns, and cannot answer Caio",
        "This is the price of a quorum: a node that is cut off fails the read instead of "
        "returning its old value.",
        "node 28 is cut off",
        "node 28 starts again",
        "Caio reads key 25 through node 28",
    ),
    (
        "The links are back",
        "Node 28 receives what it missed. No acknowledged write was lost.",
        "the links are mended",
        "the ring mends itself",
        "Caio reads key 25 through node 28",
    ),
)

# Membership and schema messages would bury the story, so only these are drawn.
DATA_MESSAGES = {
    MessageType.MUTATE | REPLY: ("reply", "stored"),
    MessageType.READ_ROW: ("replica", "read"),
    MessageType.READ_ROW | REPLY: ("reply", "its copy"),
    MessageType.DIFFERENCE: ("repair", "which rows differ?"),
    MessageType.DIFFERENCE | REPLY: ("reply", "my rows that differ"),
    MessageType.MOVE: ("repair", "anti-entropy: rows"),
}
MUTATIONS = {
    Origin.CLIENT: ("replica", "replicate"),
    Origin.HINT: ("hint", "hinted write"),
    Origin.REPAIR: ("repair", "anti-entropy: rows"),
}
CLIENT_REQUEST = re.compile(r"(\w+) (?:writes (\w+) to|reads) key \d+ through (node \d+)")

NEWCOMER, CONTACT = 7, 20
JOIN_STEPS = {
    Step.CHOSEN: (
        "Choose an identifier",
        f"The newcomer chooses {NEWCOMER}. It knows only node {CONTACT}, and nobody knows it.",
    ),
    Step.FOUND_SUCCESSOR: (
        "Find the successor",
        f"It looks up its own identifier, starting at node {CONTACT}. The owner of that key "
        "will be its successor.",
    ),
    Step.FOUND_PREDECESSOR: (
        "Find the predecessor",
        "It asks its successor for that node's predecessor and list of successors.",
    ),
}
CHORD_MESSAGES = {
    "Ask": f"who owns {NEWCOMER}?",
    "AskTables": "your neighbours?",
    "TablesOf": "predecessor, successors",
    "Notify": "I precede you",
    "Appeared": "I follow you",
    "Keys": "your keys",
    "Kept": "keys stored",
    "Ping": "alive?",
    "Taken": "yes",
}
TORUS_SIDE = 12
CYCLES_MAX = 30


def tap(world: World, listen: Callable[[NodeId, NodeId, bytes], None]) -> None:
    """Call `listen` with the sender, the receiver and the bytes of every message."""
    transmit = world.transmit

    def tapped(source: SimEnv, peer: NodeId, message: bytes) -> None:
        listen(source.node_id, peer, message)
        transmit(source, peer, message)

    world.transmit = tapped  # type: ignore[method-assign]


def arrow(sender: str, receiver: str, kind: str, label: str) -> Json:
    return {"from": sender, "to": receiver, "kind": kind, "label": label}


def replication_steps(ring: str, script: Script) -> Iterator[Json]:
    """Play a script on real nodes; yield each step's messages, outcome and copies."""
    scenario = Scenario()
    scenario.play(ring)
    messages: list[Json] = []

    def listen(sender: NodeId, receiver: NodeId, message: bytes) -> None:
        if message[0] == MessageType.MUTATE:
            described = MUTATIONS.get(MUTATE.unpack_from(message)[3])
        else:
            described = DATA_MESSAGES.get(message[0])
        if described is not None:
            source, target = (int(node[:4].hex()) for node in (sender, receiver))
            kind = described[0] if scenario.ring.reaches(source, target) else "lost"
            messages.append(arrow(f"node {source}", f"node {target}", kind, described[1]))

    tap(scenario.ring.world, listen)
    for title, text, *sentences in script:
        outcome: list[str] = []
        for sentence in sentences:
            request = CLIENT_REQUEST.match(sentence)
            if request is not None:
                client, value, node = request.groups()
                asked = f"{client}: write {value}" if value else f"{client}: read"
                messages.append(arrow("client", node, "request", asked))
                answer_with(scenario, messages, node)
            said, _, table = "\n".join(scenario.play(sentence)).rpartition("\n\n")
            if request is not None:
                said = f"{client}'s {'write' if value else 'read'}: {said}"
            outcome += said.partition(": X2")[0].splitlines()  # Without an error's long text.
        copies = [re.split(r" {3,}", line) for line in table.splitlines()]
        yield {
            "title": title,
            "text": text,
            "messages": messages[:],
            "outcome": outcome,
            "copies": copies,
            "key": KEY,
            "nodes": [node_state(scenario.ring, node) for node in NODES],
        }
        messages.clear()


def node_state(ring: FigureRing, node: int) -> Json:
    value = ring.show(ring.row_on(node, KEY)) if node in ring.copies(KEY) else None
    return {"node": node, "value": value, "is_down": not ring.machine(node).serves}


def answer_with(scenario: Scenario, messages: list[Json], node: str) -> None:
    """Record the answer to the next client request among the messages, when it is given."""
    ring = scenario.ring

    def wrap(request: Callable[..., None]) -> Callable[..., None]:
        def send(*arguments: Any, done: Callable[[Any], None], **options: Any) -> None:
            def answered(answer: bytes | Exception | None) -> None:
                if isinstance(answer, Exception):
                    label = type(answer).__name__
                else:
                    label = "ok" if answer is None else ring.show(answer)
                messages.append(arrow(node, "client", "reply", label))
                done(answer)

            del ring.read, ring.write
            request(*arguments, done=answered, **options)

        return send

    ring.read, ring.write = wrap(ring.read), wrap(ring.write)  # type: ignore[method-assign]


def join_steps() -> list[Json]:
    """Let a Chord node join the ring of the figure; return each step's messages and tables."""
    settings = Settings(
        bits=BITS,
        successors=3,
        period_min_ms=NEVER_MS,
        period_max_ms=NEVER_MS,
        fills_fingers=False,
    )
    ring = ChordRing(World(1), settings)
    ring.world.weather = Weather(delay_ms_min=10, delay_ms_max=10)
    ring.stand(NODES)
    for key in range(1 << BITS):
        ring.machines[successor(NODES, key)].core.held[key] = b""
    everybody = sorted((*NODES, NEWCOMER))
    steps: list[Json] = []
    messages: list[Json] = []

    def listen(sender: NodeId, receiver: NodeId, data: bytes) -> None:
        message: Any = unpack(data)
        name = type(message).__name__
        if name == "Next":
            label = "I do" if message.is_mine else f"ask {message.contact.identifier}"
        elif name == "Keys" and not message.held:
            label = "no keys to move"
        else:
            label = CHORD_MESSAGES[name]
        kind = "reply" if name in ("Next", "TablesOf", "Taken", "Kept") else "replica"
        source, target = (f"node {int.from_bytes(node)}" for node in (sender, receiver))
        messages.append(arrow(source, target, kind, label))

    def end_step(title: str, text: str) -> None:
        tables = chord_tables(ring, everybody)
        steps.append(
            {
                "title": title,
                "text": text,
                "messages": messages[:],
                "tables": tables,
                "newcomer": NEWCOMER,
            }
        )
        messages.clear()

    def noticed(step: Step) -> None:
        if step in JOIN_STEPS:
            end_step(*JOIN_STEPS[step])

    transmit = ring.world.transmit
    tap(ring.world, listen)
    ring.join(NEWCOMER, (CONTACT,), noticed)
    ring.world.run(1_000)
    end_step(
        "Tell both neighbours",
        "The successor hands over the keys up to the newcomer. From now on every lookup finds "
        "the right owner; stale fingers only cost hops.",
    )
    ring.world.transmit = transmit  # type: ignore[method-assign]
    for number in range(1, CYCLES_MAX):
        for node in everybody:
            ring.machines[node].upkeep()
        ring.world.run(1_000)
        end_step(
            f"Stabilise, round {number}",
            "Every node asks its successor for news and refreshes one finger.",
        )
        if not flaws(ring, everybody):
            break
    return steps


def chord_tables(ring: ChordRing, everybody: Sequence[int]) -> list[Json]:
    """Return what each node knows. `stale` names wrong tables, and wrong fingers by number."""
    stale = flaws(ring, everybody)
    tables = []
    for node in everybody:
        core = ring.machines[node].core
        known = core.known
        keys = sorted(core.held, key=lambda key: (key <= node, key))
        fingers = [known.finger(entry) for entry in range(1, BITS + 1)]
        tables.append(
            {
                "node": node,
                "predecessor": known.predecessor and known.predecessor.identifier,
                "successors": [each.identifier for each in known.successors],
                "fingers": [each and each.identifier for each in fingers],
                "keys": list(dict.fromkeys(keys[:1] + keys[-1:])),  # The first and the last.
                "stale": [flaw.entry or flaw.table for flaw in stale if flaw.node == node],
            }
        )
    return tables


def torus_steps(manner: Manner, text: str) -> Iterator[Json]:
    """Yield every node's neighbours after each cycle, until they are exact or stop changing."""
    torus = Torus(TORUS_SIDE, 2)
    members = list(torus.positions())
    player = Player(torus, members, manner, Random(1))
    before = None
    for cycle in range(CYCLES_MAX):
        links = [sorted(map(members.index, player.kept[each].neighbours())) for each in members]
        is_stuck = links == before and manner.sampling is None
        outcome = f"{100 - 100 * player.missing():.1f} % of the links are right"
        if is_stuck:
            outcome += ", and no node finds a nearer neighbour any more"
        yield {
            "title": f"Cycle {cycle}" if cycle else "A random graph",
            "text": text
            if cycle
            else f"Each of {len(members)} nodes knows a few random others.",
            "outcome": [outcome],
            "links": links,
        }
        if is_stuck or not player.wrong:
            return
        before = links
        player.cycle()


def record() -> bytes:
    """Run all sequences, and return them as JSON with one step on each line."""
    stories = {
        "conflict": ("Stale read and conflict", replication_steps(FIRST_COPY, CONFLICT)),
        "anti-entropy": ("Anti-entropy", replication_steps(FIRST_COPY, ANTI_ENTROPY)),
        "quorum": (
            "With quorums",
            replication_steps(f"{FIGURE}, 3 copies of each key, at QUORUM", QUORUM),
        ),
        "join": ("A Chord join", join_steps()),
        "torus": (
            "From random to torus",
            torus_steps(
                Manner(),
                "Each node asks its neighbours and a random peer for their neighbours, and "
                "keeps the nearest node in each direction.",
            ),
        ),
        "stalled-torus": (
            "A torus that stalls",
            torus_steps(
                as_printed(),
                "The chapter's protocol to the letter: each node asks only its neighbours, and "
                "keeps the four nearest nodes, wherever they lie.",
            ),
        ),
    }
    listed = [
        {"name": name, "title": title, "steps": list(steps)}
        for name, (title, steps) in stories.items()
    ]
    return msgspec.json.encode(listed).replace(b'{"title"', b'\n{"title"') + b"\n"


if __name__ == "__main__":
    RECORDING.write_bytes(record())
