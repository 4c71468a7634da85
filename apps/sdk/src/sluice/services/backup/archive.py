"""Reads a pg_dump archive from a backup, and converts its entries to a script for psql."""

import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from typing import IO, Final

from sluice.services.backup import postgres_tools
from sluice.services.backup.catalog import Backup
from sluice.services.backup.manifest import File
from sluice.services.backup.restore_plan import Entry, Plan, parse_entries
from sluice.services.backup.streams import BLOCK_BYTES, copy

_PORTABLE: Final = ("--no-owner", "--no-privileges", "--no-comments", "--no-tablespaces")
_TOLERANT: Final = b"\\set ON_ERROR_STOP off\n\\set ON_ERROR_ROLLBACK on\n\\set VERBOSITY verbose\n"
"""psql wraps each statement in a savepoint, and prints the SQLSTATE of each error."""
_STRICT: Final = b"\\set ON_ERROR_STOP on\n\\set ON_ERROR_ROLLBACK off\n\\set VERBOSITY default\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Archive:
    """A database dump in a backup. Each method may raise `BackupError`."""

    backup: Backup
    file: File
    pg_restore: str
    """The path of a pg_restore that can read the archive."""

    def list_entries(self) -> list[Entry]:
        """Read the table of contents, which is at the start of the archive."""
        with tempfile.TemporaryFile() as listing, self.backup.read(self.file) as source:
            self._convert(source, ("--list", "--verbose"), listing)
            listing.seek(0)
            return parse_entries(listing.read().decode(errors="replace"))

    def write_script(self, plan: Plan, script: IO[bytes]) -> None:
        """Write the SQL of a plan, and return only if the archive matches its checksum."""
        for entries in filter(None, (plan.before, plan.required, plan.after)):
            is_required = entries is plan.required
            script.write(_STRICT if is_required else _TOLERANT)
            script.flush()
            with self.backup.read(self.file) as source, tempfile.NamedTemporaryFile("w") as chosen:
                chosen.writelines(f"{entry.id};\n" for entry in entries)
                chosen.flush()
                self._convert(source, (*_PORTABLE, f"--use-list={chosen.name}", "--file=-"), script)
                while is_required and source.read(BLOCK_BYTES):  # pg_restore may stop early
                    pass
        script.write(_STRICT)

    def _convert(self, source: IO[bytes], options: Sequence[str], output: IO[bytes]) -> None:
        command = (self.pg_restore, *options)
        with postgres_tools.run(self.file.name, command, output=output) as process:
            assert process.stdin is not None
            copy(source, process.stdin)
