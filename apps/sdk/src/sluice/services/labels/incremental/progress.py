"""What an import has submitted. The ledger stores it, so it is restored with the labels."""

from collections.abc import Iterable
from typing import Final, Generic
from uuid import uuid4

from pydantic import BaseModel
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import NO_DEPLOYMENT, DocumentKey, DocumentKind, MonitoringStore
from sluice_ledger.own_documents import Model, parse_document

POSITIONS: Final = 1 << 32
"""A hash of its request ID gives each row a position below this. Rows are sent in that order."""
NO_RANK: Final = -1e300
"""The rank of a row without a watermark, which is older than all others."""


class Part(BaseModel):
    """A file of a table, or the rows of a query within a range of watermarks."""

    key: str = ""
    """Identifies the file, or is the range's last watermark as text."""
    is_time: bool = False
    """Whether the database stores that watermark as a date or a timestamp."""
    rows: int = 0
    rank: float = NO_RANK
    """The highest watermark, as the nearest float."""
    checksum: int = 0
    """The sum of the rows' hashes."""
    sent: int = POSITIONS
    """The ledger has acknowledged all rows before this position."""


def find_top_rank(parts: Iterable[Part]) -> float:
    """Return the highest rank in any part."""
    return max((one.rank for one in parts), default=NO_RANK)


class Progress(BaseModel):
    """The parts of a source, as the last run has seen them."""

    columns: dict[str, str] = {}
    """The source's name for each column that is used."""
    watermark_kind: str = ""
    """`times` or `numbers`, once a row has had a watermark."""
    parts: list[Part] = []
    may_repeat: bool = False
    """Whether the unfinished parts replace earlier ones, and so may have submitted rows."""
    has_rejected: bool = False
    """Whether an unfinished run has rejected rows."""
    skipped: int = 0
    """The rows that an unfinished run has skipped although they may be new."""
    read_all_at: float = 0
    """When a run last read every range of a query, in seconds since the epoch."""

    def list_starts(self) -> list[int]:
        """Return for each part the position before which unlisted rows may have been rejected."""
        sent = (one.sent for one in self.parts)
        return [one if self.has_rejected or one == POSITIONS else 0 for one in sent]

    def advance(self, position: int) -> "Progress":
        """Return the progress after all rows before a position have been acknowledged."""
        parts = [one.model_copy(update={"sent": max(one.sent, position)}) for one in self.parts]
        if position < POSITIONS:
            return self.model_copy(update={"parts": parts})
        kept = self.model_dump(include={"columns", "watermark_kind", "read_all_at"})
        return Progress(**kept, parts=parts)


def build_key(name: str) -> DocumentKey:
    """Return the key of a document of an import."""
    return DocumentKey(kind=DocumentKind.LABEL_IMPORT, deployment=NO_DEPLOYMENT, name=name)


class ImportDocument(Generic[Model]):
    """Loads and saves a document of one import."""

    def __init__(self, ledger: MonitoringStore, name: str, model: type[Model]) -> None:
        self._ledger, self._key = ledger, build_key(name)
        found = ledger.get_document(self._key)
        self._version = found.version if found else 0
        self.is_new = found is None
        self.loaded = parse_document(model, found.body if found else None)

    def save(self, content: Model) -> None:
        """Replace the stored document.

        Raises:
            LedgerError: Another run has changed it, and may have read newer labels.
        """
        body = content.model_dump_json(exclude_defaults=True)
        if (version := self._ledger.put_document(self._key, body, self._version)) is None:
            raise LedgerError(
                "another process is importing the same labels, so this one has stopped",
                hint="schedule the import in only one place",
                code="ConcurrentImport",
            )
        self._version = version


class _Unconfirmed(BaseModel):
    stored: dict[int, int] = {}
    sent: dict[int, int] = {}
    receipt: str = ""
    """The content of the ledger's receipt if it has stored `sent`."""


class InFlight:
    """The corrections that the ledger has stored, although their run ended before the response.

    A person may have corrected them since, so they must not replace a label again.
    """

    def __init__(self, ledger: MonitoringStore, name: str) -> None:
        self._name, self._store = name, ImportDocument(ledger, f"{name}-sent", _Unconfirmed)
        last = self._saved = self._store.loaded
        receipt = ledger.get_document(build_key(f"{name}-receipt")) if last.sent else None
        self.stored = last.stored | (last.sent if receipt and receipt.body == last.receipt else {})
        """The hash of each such row, by its key."""

    def announce(self, rows: dict[int, int]) -> str:
        """Save the keys and hashes of a batch before it is sent, and return its `receipt`."""
        token = uuid4().hex
        self._save(_Unconfirmed(stored=self.stored, sent=rows, receipt=f"{token} {len(rows)}"))
        self.stored = {key: one for key, one in self.stored.items() if key not in rows}
        return f"{self._name}.{token}"

    def clear(self) -> None:
        """Forget all rows, because the log has them, or because they are to be sent again."""
        self.stored = {}
        self._save(_Unconfirmed())

    def _save(self, content: _Unconfirmed) -> None:
        if content != self._saved:
            self._store.save(content)
        self._saved = content
