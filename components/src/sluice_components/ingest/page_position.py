"""Check that consecutive pages fit together, without a gap or an overlap."""

import re
from collections.abc import Collection
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.project.source import Pages

_IDS: Final = ("id", "Id", "ID", "_id")
_OFFSET: Final = re.compile(r"(page|result)?offset|skip|start(at|index|row)?|from")
_PAGE: Final = re.compile(r"page(number|num|no|index)?")
_PAGE_SIZE: Final = re.compile(r"perpage|page(size|limit|length)")
_LIMIT: Final = re.compile(r"limit|size|top|take|rows|count|maxresults|resultrecordcount")
"""Parameters that set the page size next to a position, and the wanted rows on their own."""
_USUAL_LIMITS: Final = frozenset(
    {10, 20, 25, 30, 50, 100, 200, 250, 500, 1000, 2000, 2500, 5000, 10_000, 50_000, 100_000}
)
"""The numbers of rows after which APIs commonly end a response."""

Records = list[dict[str, Any]]


def drop_overlap(previous: Records, records: Records) -> Records:
    """Remove the rows that the previous page also had, if unique IDs identify them.

    Pages overlap if a cursor is inclusive, or if rows are inserted between two requests.
    """
    for key in _IDS:
        known = {row[key]: row for row in previous if isinstance(row.get(key), str | int)}
        if len(known) == len(previous) > 1:
            return [
                row
                for row in records
                if not (isinstance(row.get(key), str | int) and known.get(row[key]) == row)
            ]
    return records


def is_short(pages: Pages, size: int) -> bool:
    """Return whether the next offset would skip rows if more follow a page of this size."""
    return 0 < size < pages.step and pages.parameter not in (pages.ignore or ())


def require_step(name: str, pages: Pages, previous: Records, records: Records) -> None:
    """Check that `step` is the size of a page that further rows follow.

    Raises:
        SourceError: The offsets skip or repeat rows.
    """
    if pages.parameter in (pages.ignore or ()):
        return
    is_offset = pages.step > 1 or _OFFSET.fullmatch(_normalize(pages.parameter or ""))
    surplus = previous[pages.step :]
    if is_short(pages, len(previous)) or (
        is_offset and surplus and records[: len(surplus)] == surplus
    ):
        raise SourceError(
            f"{name}: the previous page has {format_count(len(previous), 'row')}, but `pages.step`"
            f" is {pages.step:,}, so rows would be skipped or repeated",
            hint=f"set `step: {len(previous)}`; if the API filters rows out of its pages, add"
            f" `ignore: [{pages.parameter}]` to `pages`",
            code="WrongPageStep",
        )


def find_full_page_parameter(address: str, size: int, ignored: Collection[str]) -> str | None:
    """Return the parameter of a URL that requests pages of exactly this size, if any."""
    pairs = parse_qsl(urlsplit(address).query)
    names = [_normalize(name) for name, _ in pairs]
    has_position = any(_OFFSET.fullmatch(name) or _PAGE.fullmatch(name) for name in names)
    for (parameter, value), name in zip(pairs, names, strict=True):
        is_size = _PAGE_SIZE.fullmatch(name) or (has_position and _LIMIT.fullmatch(name))
        if is_size and value == str(size) and parameter not in ignored:
            return parameter
    return None


def is_usual_limit(address: str, count: int) -> bool:
    """Return whether a number of rows is a common default limit that the URL does not request."""
    values = (value for _, value in parse_qsl(urlsplit(address).query))
    is_requested = any(re.search(rf"(^|limit\s+){count}\b", one, re.IGNORECASE) for one in values)
    return count in _USUAL_LIMITS and not is_requested


def _normalize(name: str) -> str:
    return re.sub(r"[\W_]", "", name.lower())
