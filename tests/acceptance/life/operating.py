"""An operator who gives commands, and does literally what the status and the manual advise."""

import re
import shlex
import subprocess
import time
from collections import Counter
from contextlib import suppress

from tests.acceptance.life.things import LABELS
from tests.acceptance.samples.kafka import wire
from tests.process.kit.waiting import HANG_SECONDS, wait_until

_STRANDED_LOOKS_MAX = 5  # Then the operator interrupts a command that waits for the ring.
_REPEATS_MAX = 2  # Of one step. Advice that is given a third time does not help.


def order(life, *words):
    """Run a command. After a right refusal, follow the advice; the command must then succeed."""
    before = _standing(life)
    done = _attempt(life, *words)
    if done.code not in (0, 3):
        check_refusal(life, words[0], done, before)
        follow_advice(life)
        done = life.run(*words)
    assert done.code == (3 if _is_incomplete(words[0], done) else 0), done.text
    life.settle()
    return done


def _is_incomplete(command, done):
    """A backup may lack what the fault has cost, and a restore what its backup omits."""
    if command == "backup" and done.code in (0, 3):
        made = done.answer
        return made["lacks_parts_of"] != [] or made["unfinished"] or made["has_unverified"]
    return command == "restore" and "was taken during an unfinished restore" in done.text


def _attempt(life, *words):
    stranded_looks, end_s = 0, time.monotonic() + HANG_SECONDS
    with life.running(*words) as (process, outcome):
        while process.poll() is None and stranded_looks < _STRANDED_LOOKS_MAX:
            assert time.monotonic() < end_s, f"it hangs: {outcome().text}"
            with suppress(subprocess.TimeoutExpired):
                process.wait(2)
            stranded_looks += life.is_stranded()
        return outcome()


def _standing(life):
    status = life.ring.status(life.ring.members[0])
    members = {each["id"] for each in status["nodes"]}
    return members, [each["id"] for each in status.get("restores", ())], life.kept()


def check_refusal(life, command, done, before=None):
    """A stranded ring may refuse anything, and another only what its fault lists."""
    life.settle()  # A node restarts when it finds damage.
    if life.is_stranded():
        return
    assert command in life.refusals, done.text
    assert re.search(life.refusals[command], done.text), done.text
    life.check()
    assert life.is_stranded() or before in (None, _standing(life)), (
        "the refusal has changed the ring"
    )


def back_up(life, *options):
    return life.remember(order(life, "backup", "--target", life.target, "--json", *options))


def follow_advice(life):
    """Do what the status says, until it says that the ring is well; return that status."""
    taken = Counter()

    def is_well():
        status = life.status()
        if step := _step_for(status):
            taken[step[0]] += 1
            assert taken[step[0]] <= _REPEATS_MAX, f"this does not help: {status['next_step']}"
            step[0](life, *step[1:])
            life.settle()
        elif status["health"]["state"] == "well" and not status["problems"]:
            return status
        time.sleep(1)  # Each look is a process, and the nodes need a moment to notice a cure.
        return None

    return wait_until(
        is_well, within_ms=int(HANG_SECONDS * 1000), showing=lambda: life.run("status").text
    )


def _step_for(status):
    """Return a function and its arguments; None if there is nothing to do but wait."""
    advice = status["next_step"]
    if found := re.match(r"anel start (\d+)", advice):
        return _run, "start", found[1]
    if "anel salvage" in advice:
        return (salvage,)
    if found := re.search(r"`anel (backup [^`]*--mend[^`]*)`", advice):
        return _mend, *shlex.split(found[1])
    if "more disk space" in advice:
        return (_enlarge_disk,)
    assert status["health"]["state"] == "well" or re.search(
        "keep all nodes running|^$", advice
    ), advice
    return (_resume_restore,) if status["restores"] else None


def _run(life, *words):
    life.succeed(*words)


def _mend(life, *words):
    done = life.run(*(life.target if word == "TARGET" else word for word in words))
    topic, life.unmendable_topic = life.unmendable_topic, None
    assert done.code == (3 if topic else 0), done.text
    if topic:
        assert "restore them from a pinned backup with --as" in done.text
        restore = "restore", life.target, "--backup", life.memory.sound, "--topic", topic
        life.succeed(*restore, "--as", "copy")
        with life.ring.clients() as clients:
            wire(clients).delete(topic)
        life.succeed(*restore)
        wait_until(lambda: not life.ring.status(0)["problems"])


def _enlarge_disk(life):
    life.set_machine(0)
    life.restart(0)


def _resume_restore(life):
    words = "restore", life.target, "--backup", life.memory.sound
    if (done := life.run(*words)).code:  # It was killed before it had emptied the last table.
        assert "or --replace to delete them first" in done.text, done.text
        life.succeed(*words, "--replace")


def salvage(life):
    """Follow the manual's recipe for a lone node, or that for several; the life goes on there."""
    nodes = life.nodes
    life.stop()
    if len(nodes) == 1:
        done = life.run("salvage", "--json")
        if life.memory.given_up:
            done = life.run("salvage", "--json", "--store", "damaged-1", "--accept-older")
            life.memory.expected, life.memory.given_up = life.memory.given_up, {}
            life.memory.lost.clear()
        assert done.code in (0, 3), done.text
        life.start()
    else:
        result = life.ring.data.with_suffix(".salvaged")
        done = life.run("salvage", "--json", "--to", result)
        assert done.code in (0, 3), done.text
        life.start(f"{life.ring.data.name}-anew", 3 if len(nodes) >= 3 else 1)
        restored = life.run("restore", result, *["--partial"] * (done.code == 3))
        assert restored.code == done.code, restored.text
    if done.code == 3:
        report = str(done.answer["losses"])
        life.take_as_lost(name for name, label in LABELS.items() if label in report)
