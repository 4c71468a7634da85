"""Finds the days that have records of a request, without searching each daily partition.

Invariant: if `prediction`, `label` or `event` has a row, then `request_day` has the hash of its
request ID with its day, or the day is listed as unindexed. Triggers on these tables maintain this,
and a writer that inserts directly into a partition calls `add_requests`. An extra entry, from a
hash collision or a deleted row, only causes a lookup that finds nothing.

`request_day` has two generations, so that entries expire without a DELETE. New entries go to the
current one. The other has no day after `since`, and is emptied and reused when that day expires.
"""
# ruff: noqa: S608 - all statements are built from constants

from collections.abc import Collection
from datetime import date
from functools import cached_property

from pydantic_core import to_json
from sqlalchemy import Connection, text

ASKED = "json_array_elements_text(CAST(:requests AS json)) AS asked (id)"
"""A table of request IDs. The driver sends JSON several times faster than an array."""
_HASH = "hashtextextended(id, 0)"
FIND_DAYS = f"""
SELECT DISTINCT hash, day FROM request_day WHERE hash = ANY(ARRAY(SELECT {_HASH} FROM {ASKED}))
"""
_WITH_HASHES = f"SELECT id FROM {ASKED} WHERE {_HASH} = ANY(CAST(:hashes AS bigint[]))"
_ADD = f"INSERT INTO request_day_{{0}} SELECT {_HASH}, :day, {{0}} FROM {ASKED} ORDER BY 1"
_UNINDEXED = "SELECT unindexed FROM request_index"
_FORGET_DAYS = """
UPDATE request_index
SET unindexed = ARRAY(SELECT day FROM unnest(unindexed) AS day WHERE day >= :first_day)
WHERE :first_day > ANY(unindexed)
"""
_SWITCH = """
UPDATE request_index SET generation = 1 - generation, since = :today WHERE since < :first_day
RETURNING generation
"""


class RequestIndex:
    """Looks up each request ID once, in a transaction that holds the writer lock."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._asked: set[str] = set()
        self._found: set[str] = set()
        self._days: set[date] = set()

    @property
    def days(self) -> list[date]:
        """The days that may have records of the requests that were looked up."""
        return sorted({*self._days, *self._unindexed})

    def find_stored(self, requests: Collection[str]) -> set[str]:
        """Return those of the requests that may have a prediction, a label or an event."""
        wanted = set(requests)
        if new := wanted - self._asked:
            self._look_up(to_json(new).decode())
            self._asked |= new
        return wanted if self._unindexed else wanted & self._found

    def _look_up(self, requests: str) -> None:
        if entries := self._connection.execute(text(FIND_DAYS), {"requests": requests}).all():
            self._days.update(day for _, day in entries)
            hashes = ",".join(str(one) for one, _ in entries)
            values = {"requests": requests, "hashes": f"{{{hashes}}}"}
            self._found.update(self._connection.execute(text(_WITH_HASHES), values).scalars().all())

    @cached_property
    def _unindexed(self) -> list[date]:
        return list_unindexed_days(self._connection)


def add_requests(connection: Connection, requests: set[str], day: date) -> None:
    """Record that the requests have rows in the partitions of a day."""
    generation = connection.execute(text("SELECT generation FROM request_index")).scalar_one()
    values = {"requests": to_json(requests).decode(), "day": day}
    connection.execute(text(_ADD.format(generation)), values)


def list_unindexed_days(connection: Connection) -> list[date]:
    """Return the retained days from before the upgrade to schema version 10."""
    return list(connection.execute(text(_UNINDEXED)).scalar_one())


def expire_requests(connection: Connection, first_day: date, today: date) -> None:
    """Expire entries, after the days before `first_day` have been dropped."""
    values = {"first_day": first_day, "today": today}
    connection.execute(text(_FORGET_DAYS), values)
    for generation in connection.execute(text(_SWITCH), values).scalars().all():
        connection.execute(text(f"TRUNCATE request_day_{generation}"))
