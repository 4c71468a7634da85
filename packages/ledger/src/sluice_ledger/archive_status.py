"""What the ledger reports about its archive."""
# ruff: noqa: S608 - all statements are built from constants

from dataclasses import dataclass
from typing import Final

from sluice_ledger.namespaces import OWNER, SEPARATOR
from sluice_ledger.snapshot import Execute, Values

IN_SCOPE: Final = "deployment = :name AND namespace IN (:namespace, :also)"
"""Selects the blocks or files of a deployment, with the values of `find_scope`."""
LAST_SERVED: Final = f"""
SELECT MAX(arrived) FROM archive_block WHERE {IN_SCOPE} AND revision = :revision AND served > 0
"""
LOST_KIND: Final = "lost-sample"
"""A document with the name of a file and its `ArchiveStatus.lost`. The API does not expose it."""
LOST_FILES: Final = f"""
archive_file JOIN (
    SELECT name AS file_name, body FROM document WHERE kind = '{LOST_KIND}'
) AS lost ON file_name = name
"""
_LOST: Final = f"SELECT COALESCE(SUM(CAST(body AS bigint)), 0) FROM {LOST_FILES} WHERE "
_COUNTS: Final = "COALESCE(SUM(row_count), 0), COALESCE(SUM(sampled), 0)"
_FILES: Final = f"SELECT {_COUNTS}, COALESCE(SUM(size), 0) FROM archive_file WHERE "
_WAITING: Final = f"SELECT {_COUNTS}, MIN(arrived) FROM archive_block WHERE body IS NOT NULL AND "


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveStatus:
    """The archived predictions of a ledger or deployment, including mirrored ones."""

    location: str = ""
    """Empty if the ledger has no archive."""
    sample_rate: float = 1.0
    """The share of new predictions that the database keeps."""
    archived: int = 0
    bytes: int = 0
    waiting: int = 0
    """Predictions that are committed, but not in a file yet."""
    waited_seconds: float = 0.0
    sampled: int = 0
    """How many of the archived and waiting predictions the database has."""
    lost: int = 0
    """Archived predictions of the sample that the database lacks, such as after a restore."""
    problem: str = ""
    """Why the last attempt to update the archive failed."""


def explain_loss(count: int) -> str:
    """Describe `ArchiveStatus.lost`."""
    return (
        f"the database lacks {count:,} prediction{'s' * (count != 1)} of the sample that the"
        " archive has, probably because it was restored from an earlier backup"
    )


def find_scope(execute: Execute, key: str) -> Values:
    """Return the values of `IN_SCOPE`. Writers without a namespace use the unqualified key."""
    ((namespace,),) = execute(OWNER, {"deployment": key}) or (("",),)
    prefix, _, name = key.rpartition(SEPARATOR)
    return {"name": name, "namespace": namespace, "also": prefix}


def read_status(execute: Execute, now: float, scope: Values | None = None) -> ArchiveStatus:
    """Return the counts of one deployment, or of all."""
    condition = IN_SCOPE if scope else "true"
    ((archived, sampled, size),) = execute(_FILES + condition, scope or {})
    ((waiting, more, oldest),) = execute(_WAITING + condition, scope or {})
    ((lost,),) = execute(_LOST + condition, scope or {})
    return ArchiveStatus(
        archived=int(archived),
        bytes=int(size),
        waiting=int(waiting),
        waited_seconds=max(now - oldest, 0.0) if waiting else 0.0,
        sampled=int(sampled + more - lost),
        lost=int(lost),
        problem="".join(one for (one,) in execute("SELECT message FROM archive_problem", {})),
    )
