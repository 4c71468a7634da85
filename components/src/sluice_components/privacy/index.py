"""The subject index: a file that shows whether a dataset had a subject, without naming any.

It is a line of JSON followed by the sorted 64-bit digests of the subjects. Without a pseudonym key,
anyone who can read the file can test a subject that they have guessed.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, Self

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel
from sluice_package.subjects import spell_subject


def digest_subjects(subjects: Iterable[str], key: bytes) -> NDArray[np.uint64]:
    """Return the digest of each subject."""
    texts = (one.encode(errors="replace") for one in subjects)
    digests = (hashlib.blake2b(one, key=key, digest_size=8).digest() for one in texts)
    return np.frombuffer(b"".join(digests), "<u8")


class IndexHeader(BaseModel, frozen=True):
    """The dataset that an index describes."""

    format: Literal[1] = 1
    dataset: str
    """The digest of the ingested table, which is `data.raw` in a lineage."""
    sources: tuple[str, ...]
    columns: tuple[str, ...]
    """The names of the subject columns in the sources."""
    is_integer: bool
    key_fingerprint: str


@dataclass(frozen=True, slots=True)
class SubjectIndex:
    """The subjects of one dataset."""

    header: IndexHeader
    digests: NDArray[np.uint64]

    @classmethod
    def parse(cls, content: bytes) -> Self:
        """Reverse `to_bytes`.

        Raises:
            ValueError: The content is damaged, or a later release wrote it.
        """
        header, _, digests = content.partition(b"\n")
        return cls(IndexHeader.model_validate_json(header), np.frombuffer(digests, "<u8"))

    def to_bytes(self) -> bytes:
        """Return the content of the file."""
        return self.header.model_dump_json().encode() + b"\n" + self.digests.astype("<u8").tobytes()

    def find(self, subjects: Sequence[str], key: bytes) -> list[int]:
        """Return the positions of the subjects that the dataset had, given the index's key."""
        texts = (spell_subject(one, is_integer=self.header.is_integer) for one in subjects)
        found: list[int] = np.isin(digest_subjects(texts, key), self.digests).nonzero()[0].tolist()
        return found
