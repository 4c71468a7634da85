"""The whole audit log as pages, from a ledger or from a JSON Lines file.

A file has a header, the stored checkpoints and entries, and a last line with the size and the root.
Each checkpoint precedes the last entry that it covers.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from pydantic import TypeAdapter, ValidationError
from pydantic_core import to_json
from sluice_base.text import Text

from sluice_ledger.audit.interface import AuditLog
from sluice_ledger.audit.records import MAX_BODY_BYTES, AuditRecord, LogPage
from sluice_ledger.errors import LedgerError

HEADER = b'{"format":"sluice-audit-log/1"}'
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


def export_pages(log: AuditLog) -> Iterator[LogPage]:
    """Yield the pages of a ledger's log. The last one is consistent with its size and root."""
    cursor, more = 0, True
    while more:
        yield (page := log.export_audit(cursor))
        cursor, more = page.cursor, page.more


def write_log(pages: Iterable[LogPage], file: IO[bytes]) -> int:
    """Write a log file, and return the number of entries."""
    file.write(HEADER + b"\n")
    count = 0
    for page in pages:
        lines = [
            *(_StoredCheckpoint(*one) for one in page.checkpoints),
            *(one._asdict() for one in page.records),
            *(() if page.more else (_End(page.size, page.root),)),
        ]
        file.writelines(to_json(one) + b"\n" for one in lines)
        count += len(page.records)
    return count


def read_log(path: Path) -> Iterator[LogPage]:
    """Yield the pages of a log file.

    Raises:
        UnreadableLineError: The file was changed or cut off.
        LedgerError: The file is unreadable, or is not a log file.
    """
    try:
        with path.open("rb") as file:
            if file.readline(_MAX_LINE_BYTES).strip() != HEADER:
                raise LedgerError(
                    f"{path}: not an audit log",
                    hint=Text("create one with {sluice audit download}"),
                    code="InvalidAuditLogFile",
                )
            yield from _read_pages(file)
    except OSError as error:
        raise LedgerError(
            f"{path}: cannot read the audit log: {error.strerror}", code="InvalidAuditLogFile"
        ) from error


def _read_pages(file: IO[bytes]) -> Iterator[LogPage]:
    parse_record = TypeAdapter(AuditRecord).validator.validate_json
    other: TypeAdapter[_StoredCheckpoint | _End] = TypeAdapter(_StoredCheckpoint | _End)
    records: list[AuditRecord] = []
    checkpoints: list[tuple[int, str]] = []
    size, number, problem = 0, 1, "the file ends early"
    while line := file.readline(_MAX_LINE_BYTES):
        size, number = size + len(line), number + 1
        try:
            if not line.startswith(b'{"size"'):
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
