"""Transactions that no block of the chain has yet."""

from collections.abc import Iterator

from btclib.tx import Coin, OutPoint, Tx

from ledger.rows import shares
from ledger.rules import RuleError, fee, made

BYTES_MAX = 32 * 1024 * 1024  # A regtest has some dozens of transactions.
# Bitcoin Core's bounds on a replacement (BIP 125): how many it may evict, and what it adds to
# their fees, in satoshis for each of its virtual bytes.
REPLACED_MAX = 100
INCREMENTAL_FEE_RATE = 1


class Pool:
    """Checked transactions, none of which spends what another one does."""

    def __init__(self) -> None:
        self.entries: dict[bytes, tuple[Tx, list[Coin]]] = {}
        self._spends: dict[OutPoint, bytes] = {}
        self._bytes = 0

    def __contains__(self, txid: object) -> bool:
        return txid in self.entries

    def coins(self, height: int) -> dict[OutPoint, Coin]:
        """Return what the transactions here make, as if the next block had them."""
        return {
            name: coin
            for tx, _ in self.entries.values()
            for name, coin in made(tx, height, is_coinbase=False)
        }

    def spender(self, out_point: OutPoint) -> bytes | None:
        """Return which transaction here spends an output."""
        return self._spends.get(out_point)

    def add(self, tx: Tx, spent: list[Coin]) -> None:
        """Add a checked transaction, in place of those that spend the same outputs.

        Raises:
            RuleError: It pays too little to replace them, or there is no room.
        """
        replaced = self._replaced_by(tx, fee(tx, spent))
        freed = sum(self.entries[old][0].size for old in replaced)
        if self._bytes - freed + tx.size > BYTES_MAX:
            raise RuleError(f"{BYTES_MAX} bytes of unconfirmed transactions are the most")
        for old in replaced:
            self.remove(old)
        txid = tx.id
        self.entries[txid] = tx, spent
        self._bytes += tx.size
        self._spends |= dict.fromkeys((tx_in.prev_out for tx_in in tx.vin), txid)

    def _replaced_by(self, tx: Tx, paid: int) -> list[bytes]:
        """Return the transactions that conflict with one, and all that descend from them.

        Raises:
            RuleError: It may not replace them.
        """
        spenders = (self._spends.get(tx_in.prev_out) for tx_in in tx.vin)
        replaced = list(dict.fromkeys(filter(None, spenders)))
        for txid in replaced:
            old, spent = self.entries[txid]
            if paid * old.vsize <= fee(old, spent) * tx.vsize:
                raise RuleError(f"it needs a higher fee rate to replace {txid.hex()}")
        for txid in replaced:  # The list grows by the descendants.
            if len(replaced) > REPLACED_MAX:
                raise RuleError(f"it would replace more than {REPLACED_MAX} transactions")
            for number in range(len(self.entries[txid][0].vout)):
                child = self._spends.get(OutPoint(txid, number))
                if child and child not in replaced:
                    replaced.append(child)
        if any(tx_in.prev_out.tx_id in replaced for tx_in in tx.vin):
            raise RuleError("it spends an output of a transaction that it replaces")
        needed = sum(fee(*self.entries[txid]) for txid in replaced)
        needed += INCREMENTAL_FEE_RATE * tx.vsize
        if replaced and paid < needed:
            raise RuleError(f"a replacement must pay at least {needed} satoshis, not {paid}")
        return replaced

    def remove(self, txid: bytes) -> None:
        """Forget a transaction, and those that spend what it makes."""
        entry = self.entries.pop(txid, None)
        if entry is None:
            return
        tx = entry[0]
        self._bytes -= tx.size
        for tx_in in tx.vin:
            del self._spends[tx_in.prev_out]
        for number in range(len(tx.vout)):
            if spender := self._spends.get(OutPoint(txid, number)):
                self.remove(spender)

    def confirm(self, tx: Tx) -> None:
        """Forget what a block has, and what it makes impossible."""
        txid = tx.id
        if entry := self.entries.pop(txid, None):
            self._bytes -= entry[0].size
            for tx_in in tx.vin:
                del self._spends[tx_in.prev_out]
        for tx_in in tx.vin:
            if spender := self._spends.get(tx_in.prev_out):
                self.remove(spender)

    def of(self, script: bytes) -> Iterator[tuple[Tx, list[Coin]]]:
        """Yield the transactions that touch a script, the newest first."""
        for tx, spent in reversed(self.entries.values()):
            if script in shares(tx, spent):
                yield tx, spent

    def fee_rates(self) -> list[float]:
        """Return satoshis a virtual byte, the highest first."""
        return sorted(
            (fee(tx, spent) / tx.vsize for tx, spent in self.entries.values()), reverse=True
        )
