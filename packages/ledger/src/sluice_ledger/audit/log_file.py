"""The audit log as pages, from a ledger or from a JSON Lines file.

A file has a header, the stored checkpoints and entries, and a last line with the size and the root.
Each checkpoint precedes the last entry that it covers. In format 2, an entry can be withheld, and
then has only its leaf hash. That hash covers a random salt, so it reveals nothing.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO, Annotated

from pydantic import Field, TypeAdapter, ValidationError
from pydantic_core import to_json
from sluice_base.text import Text

from sluice_ledger.audit.entries import AuditKind
from sluice_ledger.audit.interface import AuditLog
from sluice_ledger.audit.records import (
    MAX_BODY_BYTES,
    PERMANENT_KINDS,
    AuditRecord,
    LogPage,
    WithheldRecord,
    decode_record,
    hash_record,
)
from sluice_ledger.errors import LedgerError

HEADER = b'{"format":"sluice-audit-log/1"}'
EXTRACT_HEADER = b'{"format":"sluice-audit-log/2"}'
_MAX_LINE_BYTES = 4 * MAX_BODY_BYTES
_PAGE_BYTES = 1 << 20


class UnreadableLineError(LedgerError):
    """A log file has an invalid line, or ends early. All lines before it were returned."""


@dataclass(frozen=True, slots=True)
class _StoredCheckpoint:
    size: int
    checkpoint: str


@dataclass(frozen=True, slots=True)
class _End:
    size: int
    root: str


@dataclass(frozen=True, slots=True)
class _Withheld:
    withheld: Annotated[str, Field(pattern="^[0-9a-f]{64}$")]
    sequence: int


Selection = Callable[[AuditRecord], bool]


def export_pages(log: AuditLog) -> Iterator[LogPage]:
    """Yield the pages of a ledger's log. The last one is consistent with its size and root."""
    cursor, more = 0, True
    while more:
        yield (page := log.export_audit(cursor))
        cursor, more = page.cursor, page.more


def write_log(pages: Iterable[LogPage], file: IO[bytes], select: Selection | None = None) -> int:
    """Write a log file, and return the number of entries.

    With `select`, all other entries are withheld, unless verification has to read them.
    """
    file.write((EXTRACT_HEADER if select else HEADER) + b"\n")
    count = 0
    for page in _withhold(pages, select) if select else pages:
        lines = [
            *(_StoredCheckpoint(*one) for one in page.checkpoints),
            *map(_format_record, page.records),
            *(() if page.more else (_End(page.size, page.root),)),
        ]
        file.writelines(to_json(one) + b"\n" for one in lines)
        count += len(page.records)
    return count


def _withhold(pages: Iterable[LogPage], select: Selection) -> Iterator[LogPage]:
    redacted = set[int]()

    def choose(record: AuditRecord) -> AuditRecord:
        is_shown = record.kind in PERMANENT_KINDS or select(record)
        if record.kind == AuditKind.REDACTION:
            with suppress(LedgerError, KeyError, TypeError):  # verification reports the damage
                is_shown = not redacted.isdisjoint(decode_record(record).data["entries"])
        if is_shown and record.body is None:
            redacted.add(record.sequence)
        # The stored hash would conceal an entry that was moved to another deployment.
        return record if is_shown else WithheldRecord.of(record.sequence, hash_record(record).hex())

    return (replace(page, records=list(map(choose, page.records))) for page in pages)


def _format_record(record: AuditRecord) -> object:
    is_withheld = isinstance(record, WithheldRecord)
    return _Withheld(record.leaf, record.sequence) if is_withheld else record._asdict()


def read_log(path: Path) -> Iterator[LogPage]:
    """Yield the pages of a log file.

    Raises:
        UnreadableLineError: The file was changed or cut off.
        LedgerError: The file is unreadable, or is not a log file.
    """
    try:
        with path.open("rb") as file:
            if (header := file.readline(_MAX_LINE_BYTES).strip()) not in {HEADER, EXTRACT_HEADER}:
                raise LedgerError(
                    f"{path}: not an audit log",
                    hint=Text("create one with {sluice audit download}"),
                    code="InvalidAuditLogFile",
                )
            yield from _read_pages(file, is_extract=header == EXTRACT_HEADER)
    except OSError as error:
        raise LedgerError(
            f"{path}: cannot read the audit log: {error.strerror}", code="InvalidAuditLogFile"
        ) from error


def _read_pages(file: IO[bytes], *, is_extract: bool) -> Iterator[LogPage]:
    parse_record = TypeAdapter(AuditRecord).validator.validate_json
    parse_withheld = TypeAdapter(_Withheld).validate_json
    other: TypeAdapter[_StoredCheckpoint | _End] = TypeAdapter(_StoredCheckpoint | _End)
    records: list[AuditRecord] = []
    checkpoints: list[tuple[int, str]] = []
    size, number, problem = 0, 1, "the file ends early"
    while line := file.readline(_MAX_LINE_BYTES):
        size, number = size + len(line), number + 1
        try:
            if is_extract and line.startswith(b'{"withheld"'):
                hidden = parse_withheld(line, strict=True)
                records.append(WithheldRecord.of(hidden.sequence, hidden.withheld))
            elif not line.startswith(b'{"size"'):
                records.append(parse_record(line, strict=True))
            elif isinstance(found := other.validate_json(line, strict=True), _StoredCheckpoint):
                checkpoints.append((found.size, found.checkpoint))
            elif file.read(_MAX_LINE_BYTES).strip():
                problem = f"the file continues after its last line, {number}"
                break
            else:
                yield _build_page(records, checkpoints, found)
                return
        except ValidationError:
            problem = f"line {number} of the file is invalid"
            break
        if size > _PAGE_BYTES:
            yield _build_page(records, checkpoints)
            records, checkpoints, size = [], [], 0
    yield _build_page(records, checkpoints)
    raise UnreadableLineError(problem)


def _build_page(
    records: list[AuditRecord], checkpoints: list[tuple[int, str]], end: _End | None = None
) -> LogPage:
    size, root = (end.size, end.root) if end else (0, "")
    return LogPage(
        records=records, checkpoints=checkpoints, cursor=0, more=not end, size=size, root=root
    )
