"""The erasure list, the keys of subject digests, and the ledger's interface for erasure."""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol, Self

from sluice_ledger.batch import digest_user, sha256_digest

KEY_BYTES: Final = 32
KEYED_BYTES: Final = 16
"""The length of a keyed digest. The unkeyed digests of earlier versions have 32 bytes."""
MAX_SUBJECTS: Final = 200
"""Maximum subjects per transaction, because an erasure blocks other writers."""


def apply_key(key: bytes, digest: bytes) -> bytes:
    """Return the keyed form of a SHA-256 digest.

    Only its first half is used, which is all that a row of served features has.
    """
    return hashlib.blake2b(digest[:KEYED_BYTES], key=key, digest_size=KEYED_BYTES).digest()


def name_key(key: bytes) -> str:
    """Return a fingerprint that identifies a key without revealing it."""
    return hashlib.blake2b(b"fingerprint", key=key, digest_size=8).hexdigest()


def list_spellings(subject: str) -> tuple[bytes, bytes]:
    """Return the unkeyed digests of a subject as a client sends it, and as a model server does."""
    hashed = digest_user(subject)
    return bytes.fromhex(hashed), sha256_digest(hashed)


@dataclass(frozen=True, slots=True)
class ErasureList:
    """The erased subjects. `"customer-1842" in erasures` tests one, and an empty list is false."""

    digests: Mapping[bytes, frozenset[bytes]] = field(default_factory=dict, repr=False)
    """The keyed digests of both spellings of each subject, by key."""
    entity_keys: frozenset[str] = frozenset()
    """The names of the keys of feature views whose values are subjects."""

    @classmethod
    def of(cls, subjects: Iterable[str], key: bytes = bytes(KEY_BYTES)) -> Self:
        """Return the list of some subjects."""
        spellings = (one for subject in subjects for one in list_spellings(subject))
        return cls({key: frozenset(apply_key(key, one) for one in spellings)})

    @property
    def version(self) -> str:
        """A text that changes whenever the list does, for cache keys. Empty for an empty list."""
        every = sorted(one for own in self.digests.values() for one in own)
        return hashlib.sha256(b"".join(every)).hexdigest() if every else ""

    def has_digest(self, digest: bytes) -> bool:
        """Return whether an unkeyed digest is that of an erased subject."""
        return any(apply_key(key, digest) in own for key, own in self.digests.items())

    def __contains__(self, subject: str) -> bool:
        return self.has_digest(hashlib.sha256(subject.encode(errors="replace")).digest())

    def __len__(self) -> int:
        return sum(map(len, self.digests.values())) // 2

    def __or__(self, other: "ErasureList") -> "ErasureList":
        both = {key: own.union(self.digests.get(key, ())) for key, own in other.digests.items()}
        return ErasureList({**self.digests, **both}, self.entity_keys | other.entity_keys)

    def __sub__(self, other: "ErasureList") -> "ErasureList":
        rest = {
            key: own.difference(other.digests.get(key, ())) for key, own in self.digests.items()
        }
        kept = {key: own for key, own in rest.items() if own}
        return ErasureList(kept, self.entity_keys - other.entity_keys)


@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureReport:
    """What an erasure has deleted, or would delete."""

    counts: Mapping[str, int] = field(default_factory=dict)
    """The number of requests, predictions, labels and other records. Zeros are omitted."""
    found: tuple[int, ...] = ()
    """The positions of the subjects that had records."""
    listed: tuple[int, ...] = ()
    """The positions of the subjects that were already on the erasure list."""
    lost_keys: tuple[str, ...] = ()
    """The fingerprints of the keys that the ledger has used but no longer has."""
    unlinked: int = 0
    """The number of subjects with predictions from before SQLite linked them to their requests."""
    problem: str = ""
    """Why the archive may still have records. The ledger continues to erase them."""


class ErasureStore(Protocol):
    """The part of a ledger that erases subjects, in every namespace.

    Every method is idempotent, and may raise `StoreError`.
    """

    def erase_subjects(self, subjects: Sequence[str], *, dry_run: bool = False) -> ErasureReport:
        """Delete the records of at most `MAX_SUBJECTS` subjects, and discard their later ones."""
        ...

    def read_erasures(self) -> ErasureList:
        """Return the erasure list.

        Raises:
            LedgerError: The ledger no longer has the key of some entries.
        """
        ...

    def apply_erasures(self, erasures: ErasureList) -> ErasureReport:
        """Erase the subjects of a list that are not on the ledger's own, as after a restore."""
        ...

    def allow_subjects(self, subjects: Sequence[str]) -> ErasureReport:
        """Remove subjects from the erasure list, so that their new requests are recorded."""
        ...
