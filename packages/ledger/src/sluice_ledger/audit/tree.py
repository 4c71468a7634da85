"""An append-only Merkle tree in logarithmic memory.

Source: RFC 6962, section 2.1.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import Self


def hash_leaf(data: bytes) -> bytes:
    """Return the hash of a leaf with this content."""
    return sha256(b"\x00" + data).digest()


class MerkleTree:
    """A tree that keeps only the roots of its complete subtrees, one per set bit of its size."""

    def __init__(self, size: int = 0, subtrees: Iterable[bytes] = ()) -> None:
        """Take the subtrees' roots from the largest to the smallest."""
        self.size = size
        self._subtrees = list(subtrees)
        if size < 0 or len(self._subtrees) != size.bit_count():
            raise ValueError(f"{len(self._subtrees)} subtrees cannot hold {size} leaves")

    @classmethod
    def load(cls, size: int, subtrees: str) -> Self:
        """Restore a tree from its size and the result of `dump`."""
        return cls(size, map(bytes.fromhex, subtrees.split()))

    def dump(self) -> str:
        """Return the subtrees' roots as text."""
        return " ".join(one.hex() for one in self._subtrees)

    def append(self, leaf_hash: bytes) -> None:
        """Add a leaf."""
        node, size = leaf_hash, self.size
        while size & 1:
            node = sha256(b"\x01" + self._subtrees.pop() + node).digest()
            size >>= 1
        self._subtrees.append(node)
        self.size += 1

    def compute_root(self) -> bytes:
        """Return the Merkle tree hash."""
        if not self._subtrees:
            return sha256().digest()
        *larger, root = self._subtrees
        for node in reversed(larger):
            root = sha256(b"\x01" + node + root).digest()
        return root
