"""What `anel init` does: sets up, adds, forgets or renews machines, and says what remains to do."""

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from anel.cli.failures import CommandFailed
from anel.cli.setup.folder import BACKUP_FILES, SetupFolder
from anel.cli.setup.plan import DATA, Machine, Plan, parse_machine, read_shared_settings
from anel.config import OFF, parse_address
from anel.config.settings import default_redis_groups
from anel.env import address_text
from anel.registry import INTERNODE
from anel.runtime.process_settings import is_shared

# The settings of `resp` that are off by default, and who needs them.
_SAFER_SETTINGS = {
    "lease_pops": "Celery and Huey, which otherwise lose a task if its node dies while delivering it",
    "cluster_down": "clients of Redis Cluster, which otherwise stay with a node that is cut off",
}


class Outcome(NamedTuple):
    """The result of `anel init`: a summary, the machines, and the user's remaining steps."""

    summary: str
    machines: list[Machine]
    steps: list[tuple[str, list[str]]]

    def text(self) -> str:
        """Format the outcome for the terminal."""
        steps = ("\n".join([f"# {comment}", *commands]) for comment, commands in self.steps)
        return "\n\n".join([self.summary, *steps])


def set_up(
    folder: SetupFolder,
    words: Sequence[str],
    *,
    name: str,
    port_offset: int,
    config: Path | None,
    processes: str | None,
    lease_pops: bool,
    cluster_down: bool,
) -> Outcome:
    """Write the files of a new ring."""
    settings = {} if config is None else read_shared_settings(config)
    backup_files = {} if config is None else _take_backup_files(settings, config.parent)
    machines = [parse_machine(word) for word in words]
    settings.setdefault("redis_groups", default_redis_groups(settings.get("routing", "")))
    if lease_pops:
        settings.setdefault("resp", {})["lease_pops"] = True
    if cluster_down:
        settings.setdefault("resp", {})["cluster_down"] = True
    plan = Plan(name, port_offset, machines, settings | _processes(processes))
    _check_sites(machines)
    plan.check()
    folder.create(plan, backup_files)
    first, *others = plan.machines
    installs = [
        _install(folder, first, "--found"),
        *(_install(folder, each) for each in others),
    ]
    add_role = f"anel role add admin --superuser --data {DATA}"
    contact = address_text((first.host, plan.port("http")))
    authority = shlex.quote(str(folder.authority))
    return Outcome(
        f"Wrote the files of {_names(plan.machines)} to {folder.path}. That folder has the "
        "ring's secrets.\nKeep it safe: you need it to add machines, and to restore access keys."
        f"\nClients that take only one address survive a node behind {folder.proxy}."
        f"\n\n{_ports_to_open(plan, plan.machines)}{_offers(folder, plan)}",
        plan.machines,
        [
            ("With Anel in /opt/anel on each machine, start them in this order:", installs),
            ("Create the first role:", [f"ssh -t root@{first.host} {add_role}"]),
            (
                "Check the ring:",
                [f"anel --ca {authority} --user admin status --contact {contact}"],
            ),
        ],
    )


def add(folder: SetupFolder, words: Sequence[str], *, processes: str | None) -> Outcome:
    """Write the files of further machines; those of the others stay as they are."""
    former = folder.read_plan()
    folder.check_plan(former)
    new = [parse_machine(word) for word in words]
    plan = replace(
        former, machines=former.machines + new, settings=former.settings | _processes(processes)
    )
    # A ring that was set up without sites may get machines in other sites.
    _check_sites([*(each for each in former.machines if each.site), *new])
    plan.check()
    folder.add(plan, new)
    installs = [_install(folder, each) for each in new]
    steps = [("With Anel in /opt/anel there, let each join the ring:", installs)]
    if len(former.machines) == 1:
        why = "has no seeds, and would found a second ring if it lost its disk"
        steps.append(_set_seeds(folder, plan, former.machines[0], why))
    summary = f"Wrote the files of {_names(new)} to {folder.path}. {_new_proxy(folder)}"
    return Outcome(f"{summary}\n\n{_ports_to_open(plan, new)}", new, steps)


def forget(folder: SetupFolder, words: Sequence[str]) -> Outcome:
    """Delete the files of machines that have left the ring."""
    former = folder.read_plan()
    gone = _named(folder, former, words)
    plan = replace(former, machines=[each for each in former.machines if each not in gone])
    if not plan.machines:
        raise CommandFailed(f"no machine would be left: to start again, remove {folder.path}")
    addresses = {address_text((each.address, plan.port(INTERNODE))) for each in gone}
    steps = [
        _set_seeds(folder, plan, each, "has only seeds that are gone")
        for each in plan.machines
        if (seeds := folder.read_seeds(each))
        and addresses.intersection(seeds)
        and set(seeds).isdisjoint(plan.settings_of(each)["seeds"])
    ]
    folder.forget(plan, gone)
    return Outcome(
        f"Deleted the files of {_names(gone)} from {folder.path}. {_new_proxy(folder)}\n"
        "The ring itself is unchanged, and certificates stay valid: wipe /etc/anel on a machine "
        "that has left.",
        [],
        steps,
    )


def renew(folder: SetupFolder, words: Sequence[str]) -> Outcome:
    """Give the named machines new certificates, or all if none is named."""
    plan = folder.read_plan()
    machines = _named(folder, plan, words) or plan.machines
    folder.renew(machines)
    installs = [_install(folder, each, "--certificates") for each in machines]
    return Outcome(
        f"Renewed the certificates of {_names(machines)} in {folder.path}.",
        machines,
        [("The nodes read them within seconds, without a restart:", installs)],
    )


def _offers(folder: SetupFolder, plan: Plan) -> str:
    """Return a paragraph on the safer settings that the user has not decided on, if any."""
    lines = []
    for setting, users in _SAFER_SETTINGS.items():
        if setting not in plan.settings.get("resp", {}):
            lines.append(f"\n  --{setting.replace('_', '-')} for {users}")
    if not lines or plan.settings.get("listen", {}).get("resp") == OFF:
        return ""
    return (
        f"\n\nSome of Redis's clients need an option. To add one before the first start, delete "
        f"the folder {folder.path} and run this again with{''.join(lines)}"
    )


def _check_sites(machines: Sequence[Machine]) -> None:
    """Refuse a machine whose site was forgotten, since it would form a datacenter of its own."""
    lacking = [each for each in machines if not each.site]
    if 0 < len(lacking) < len(machines):
        host, address = lacking[0].host, lacking[0].address
        raise CommandFailed(
            f"{host} has no site, but other machines have one: give it as {host}={address}@SITE"
        )


def _named(folder: SetupFolder, plan: Plan, words: Sequence[str]) -> list[Machine]:
    known = {machine.host: machine for machine in plan.machines}
    if unknown := [word for word in words if word not in known]:
        raise CommandFailed(
            f"{folder.path} has no machine {unknown[0]!r}: it has {', '.join(known)}"
        )
    return [known[word] for word in words]


def _set_seeds(
    folder: SetupFolder, plan: Plan, machine: Machine, why: str
) -> tuple[str, list[str]]:
    """Return the step that gives a machine the seeds of the plan."""
    seeds = plan.settings_of(machine)["seeds"]
    comment = (
        f"{machine.host} {why}.\n"
        f"# Set seeds = {seeds} in {folder.path / machine.name}/anel.toml, then:"
    )
    return comment, [_install(folder, machine, "--overwrite")]


def _new_proxy(folder: SetupFolder) -> str:
    return f"If you run HAProxy, give it the new {folder.proxy}."


def _take_backup_files(settings: dict[str, Any], beside: Path) -> dict[str, bytes]:
    """Read the backups' credentials and key, if the settings name them by relative paths.

    The settings are changed to name the copies that each machine gets.
    """
    files = {}
    for setting, name in BACKUP_FILES.items():
        file = settings.get("backup", {}).get(setting)
        if file and isinstance(file, str) and not Path(file).is_absolute():
            settings["backup"][setting] = name
            files[name] = (beside / file).read_bytes()
    return files


def _processes(text: str | None) -> dict[str, int | str]:
    if text is None:
        return {}
    return {"processes": int(text) if text.isascii() and text.isdecimal() else text}


def _ports_to_open(plan: Plan, machines: Sequence[Machine]) -> str:
    """Name the ports that machines listen on, with those of their further processes."""
    settings = plan.settings_of(machines[0])
    count = settings.get("processes", 1)
    ports = []
    for door, address in settings["listen"].items():
        if address == OFF:
            continue
        first = parse_address(address)[1]
        if count == 1 or is_shared(door):
            ports.append(f"{first} ({door})")
        else:
            last = f"{first - 1}+N" if count == "auto" else first + count - 1
            ports.append(f"{first} to {last} ({door})")
    where = ", where N is the machine's number of processes" if count == "auto" else ""
    return f"Open these TCP ports on {_names(machines)}{where}:\n{', '.join(ports)}"


def _install(folder: SetupFolder, machine: Machine, *options: str) -> str:
    """Return the command that copies a machine's files to it and installs them."""
    own = shlex.quote(str(folder.path / machine.name))
    host = f"[{machine.host}]" if ":" in machine.host else machine.host
    script = " ".join([f"sh {machine.name}/install.sh", *options])
    return f"scp -pr {own} root@{host}: && ssh root@{machine.host} {script}"


def _names(machines: Sequence[Machine]) -> str:
    return ", ".join(machine.host for machine in machines)
