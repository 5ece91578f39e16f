"""Pops that leave a copy of their element in a hidden hash; see `anel.doors.resp.leases`.

::

    field     the lease's id: time(8) door(8)
    value     side(1) size(4) key element

Both are on disk: never change them.
"""

from struct import Struct

from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.programs.types.hashes import Hash
from anel.doors.resp.programs.types.lists import LEFT, RIGHT, List
from anel.doors.resp.protocol.reply import bulks

LEASES = b"\xffanel pop leases" + bytes.fromhex("5e74fd4b5fd43fde7c055a6bbe011b50")
"""The hash's key. Its last bytes are solved for the greatest hash there is, so that it lies past
`Database.bounds`, where SCAN, KEYS, DBSIZE and RANDOMKEY end."""

_HEAD = Struct(">?I")


def leased_pop(view: KeyView, words: list[bytes]) -> bytes:
    """ANEL.BLPOP | ANEL.BRPOP lease previous key [key ...]: pop, and end the previous lease."""
    name, lease, previous, *keys = words
    is_left = name == b"anel.blpop"
    found = next(filter(None, (List.find(view, key) for key in keys)), None)
    if found is None and not previous:
        return view.null_array
    leases = Hash.open(view, LEASES)
    if previous:
        leases.remove(previous)
    reply = view.null_array
    if found is not None:
        element = found.pop(LEFT if is_left else RIGHT)
        found.save()
        leases.put(lease, _HEAD.pack(is_left, len(found.key)) + found.key + element)
        reply = bulks((found.key, element))
    told = len(view.touches)
    leases.save()
    del view.touches[told:]  # No keyspace event names the hash.
    return reply


def requeue(view: KeyView, words: list[bytes]) -> bytes:
    """ANEL.REQUEUE lease: push its element back; the reply is the event and the key, or empty."""
    leases = Hash.open(view, LEASES)
    lease = leases.remove(words[1])
    if lease is None:
        return bulks(())
    leases.save()
    is_left, size = _HEAD.unpack_from(lease.value)
    key = lease.value[_HEAD.size : _HEAD.size + size]
    head = view.find(key)
    if head is not None and head.type != KeyType.LIST:  # Somebody has replaced the list.
        return bulks(())
    found = List.open(view, key)
    found.push(lease.value[_HEAD.size + size :], LEFT if is_left else RIGHT)
    found.save()
    return bulks((b"lpush" if is_left else b"rpush", key))
