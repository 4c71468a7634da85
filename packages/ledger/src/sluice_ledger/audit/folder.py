"""Events that wait in a folder, for writers that cannot always reach the log."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from pydantic import TypeAdapter, ValidationError

from sluice_ledger.audit.entries import AuditEvent, derive_event_id
from sluice_ledger.audit.interface import AuditLog
from sluice_ledger.errors import RefusedError

EVENTS: TypeAdapter[list[AuditEvent]] = TypeAdapter(list[AuditEvent])


@dataclass(frozen=True, slots=True)
class EventFolder:
    """A folder with one JSON file per submission. Any number of processes may use it."""

    path: Path
    keep: bool = False
    """Whether delivered files remain, so that other logs can get them too."""

    def put(self, events: Iterable[AuditEvent]) -> None:
        """Store events, unless the folder has the same submission.

        Raises:
            OSError: The folder cannot be written.
        """
        listed = list(events)
        file = self.path / f"{derive_event_id(*((one.kind, one.id) for one in listed))}.json"
        if not file.exists():
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            partial = file.with_suffix(f".{uuid4().hex}")
            partial.write_bytes(EVENTS.dump_json(listed))
            partial.replace(file)

    def list_files(self) -> list[Path]:
        """Return the file of each submission."""
        return sorted(self.path.glob("*.json"))

    def list_events(self) -> list[AuditEvent]:
        """Return the events of the files that can be read."""
        events: list[AuditEvent] = []
        for file in self.list_files():
            with suppress(OSError, ValidationError):  # `deliver` reports them
                events += EVENTS.validate_json(file.read_bytes())
        return events

    def deliver(self, log: AuditLog) -> list[str]:
        """Append all events, oldest first, and describe each file that is invalid.

        An invalid file gets the suffix `.invalid`.

        Raises:
            LedgerError: The log is unavailable. The files remain.
        """
        found: list[tuple[AuditEvent, Path]] = []
        invalid: dict[Path, str] = {}
        for file in (files := self.list_files()):
            try:
                found += ((one, file) for one in EVENTS.validate_json(file.read_bytes()))
            except FileNotFoundError:  # another process has delivered it
                continue
            except ValidationError:
                invalid[file] = "the file is damaged"
        found.sort(key=lambda pair: pair[0].time.timestamp())
        try:
            if found:
                log.append_audit([event for event, _ in found])
        except RefusedError as error:
            invalid |= {found[one.index][1]: one.reason for one in error.refusals}
        for file in invalid:
            file.replace(file.with_suffix(".invalid"))
        for file in () if self.keep else files:
            file.unlink(missing_ok=True)
        return [f"{file}: {reason}" for file, reason in invalid.items()]
