"""What an operator may do next, whatever the fault."""

from tests.acceptance.life import operating
from tests.acceptance.life.operating import back_up, check_refusal, follow_advice, order
from tests.process.kit.waiting import wait_until


def advice(life):
    """Follow the status. If it has a loss on record, merge the sound backup, as the manual says."""
    memory, has_problems = life.memory, life.status()["problems"]
    if "loss" in " ".join(follow_advice(life)["aftermath"]):
        order(life, "restore", life.target, "--backup", memory.sound, "--merge")
        memory.expected |= {name: memory.backups[memory.sound][name] for name in memory.lost}
    if has_problems:  # Otherwise a read would find the damage that the next backup must find.
        assert life.check() == memory.expected


def restore(life):
    """Go back to the newest backup, which the schedule has taken in the midst of the fault."""
    backup = back_up(life)
    if life.unmendable_topic:
        done = life.run("restore", life.target, "--backup", backup, "--replace", "--partial")
        assert done.code == 3, done.text
    else:
        _replace_by(life, backup)


def roll_back(life):
    _replace_by(life, life.memory.sound)


def _replace_by(life, backup):
    order(life, "restore", life.target, "--backup", backup, "--replace")
    life.memory.expected = dict(life.memory.backups[backup])


def branch(life):
    """Run a twin, which shares its parent's target; then go on with the parent."""
    order(life, "branch", life.folder / "twin")
    parent = life.ring.data.name
    life.start("twin")
    back_up(life, "--keep", 1)
    life.check()
    life.start(parent)


def add(life):
    order(life, "add")


def leave(life):
    """Add a node, so that node 0 can leave."""
    add(life)
    order(life, "leave", 0)


def replace(life):
    """Replace the node that is down, or else node 0; a lone node first gets two peers."""
    if len(life.nodes) == 1:
        order(life, "add", "--nodes", 2)
        # Until the newcomers vote, the loss of node 0 would stop the ring's log.
        wait_until(
            lambda: all("3 of 3 voters" in life.ring.status(it)["log"] for it in life.nodes)
        )
        keyspaces = life.ring.status(0)["keyspaces"]
        for name in (each["name"] for each in keyspaces if each["replication"] < 3):
            order(life, "keyspace", "alter", name, "--replication", 3)
    if (node := _faulty(life)) in life.ring.members:
        life.ring.kill(node)
        life.ring.members.remove(node)
    order(life, "replace", node)


def salvage(life):
    operating.salvage(life)


def accept_loss(life):
    """Give up a store that no node can refill. In any other state there is nothing to accept."""
    done = life.run("accept-loss", _faulty(life), "--yes")
    if done.code:
        life.refusals["accept-loss"] = "there is no loss to accept|reaches no node"
        check_refusal(life, "accept-loss", done)
        return
    if "--begin-log-anew" in life.status()["next_step"]:
        life.succeed("ring", "--begin-log-anew")
    wait_until(lambda: not life.is_stranded())
    life.settle()
    assert "accepted the loss" in " ".join(life.status()["aftermath"])
    life.memory.given_up = dict(life.memory.expected)
    life.take_as_lost(life.memory.given_up)


def _faulty(life):
    return next((node for node in life.nodes if node not in life.ring.members), 0)


ACTIONS = advice, restore, roll_back, branch, add, leave, replace, salvage, accept_loss
