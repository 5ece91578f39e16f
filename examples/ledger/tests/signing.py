"""Payments that are signed with a key, by another library than the one that checks them."""

from btclib.tx import OutPoint, Tx, TxIn, TxOut
from embit import ec
from embit import script as scripts
from embit.transaction import Transaction


def script_of(key: ec.PrivateKey) -> bytes:
    """Return the script of a key's address."""
    return scripts.p2wpkh(key.get_public_key()).data


def spend(key: ec.PrivateKey, out_point: OutPoint, value: int, receiver: bytes) -> Tx:
    """Spend a whole output of a key's address."""
    plain = Tx(2, 0, [TxIn(out_point, b"", 0xFFFFFFFF)], [TxOut(value, receiver)])
    draft = Transaction.parse(plain.serialize(include_witness=False))
    code = scripts.p2pkh_from_p2wpkh(scripts.p2wpkh(key.get_public_key()))
    signature = key.sign(draft.sighash_segwit(0, code, value))
    draft.vin[0].witness = scripts.witness_p2wpkh(signature, key.get_public_key())
    return Tx.parse(draft.serialize())
