"""Columns that share a name. A mark keeps them apart while a table is built by name."""

import re
from collections.abc import Sequence
from typing import Final

from sluice_components.errors import SourceError

_MARK: Final = re.compile(r"\x1f([0-9]+)")


def mark_duplicate(name: str, number: int) -> str:
    """Return a name that differs from the given one until its mark is removed."""
    return f"{name}\x1f{number}"


def mark_duplicates(names: Sequence[str]) -> list[str]:
    """Mark each name that repeats an earlier one with its position."""
    first = {name: place for place, name in reversed(list(enumerate(names)))}
    return [
        name if first[name] == at else mark_duplicate(name, at + 1) for at, name in enumerate(names)
    ]


def remove_marks(name: str) -> str:
    """Return the original name."""
    return _MARK.sub("", name)


def show_marks(name: str) -> str:
    """Return a marked name with its number as a suffix, such as `id_3`."""
    return _MARK.sub(r"_\1", name)


def refuse_duplicate(source: str, column: str, *, can_nest: bool) -> SourceError:
    """Return the error for a needed column whose name is ambiguous."""
    is_nested = can_nest and "." in column
    where = "both as a name and as a nested field" if is_nested else "more than once in the header"
    return SourceError(
        f"{source}: the column {column!r} appears {where}",
        hint="rename one",
        code="DuplicateColumn",
    )
