"""Finds the field of a record that training reads as a given column."""

from collections.abc import Collection, Iterable, Mapping
from typing import Any

ABSENT: Any = object()


def find_value(outer: Any, name: str) -> Any:
    """Return the field `a.b` or the list item `a.0`. The keys themselves may contain dots.

    The fields of null are null, and so are those of NaN, which pandas uses for it.
    """
    if type(outer) is list:
        is_item = name.isdecimal() and int(name) < len(outer)
        return outer[int(name)] if is_item else ABSENT
    if type(outer) is not dict:
        return None if outer is None or (type(outer) is float and outer != outer) else ABSENT  # noqa: PLR0124
    found, dot = outer.get(name, ABSENT), -1
    while (found is ABSENT or found is None) and (dot := name.find(".", dot + 1)) >= 0:
        inner = find_value(outer.get(name[:dot], ABSENT), name[dot + 1 :])
        found = found if inner is ABSENT else inner
    return found


def find_column(columns: Mapping[str, list[Any]], name: str) -> list[Any] | None:
    """Return a column, or the nested field of a column of objects, which can be `ABSENT`."""
    if name in columns:
        return columns[name]
    outer = (name[:dot] for dot, letter in enumerate(name) if letter == ".")
    key = next(filter(columns.__contains__, outer), None)
    return None if key is None else [find_value({key: one}, name) for one in columns[key]]


def clean_name(name: str) -> str:
    """Remove what `csv` and pandas leave around a header: spaces, a byte order mark and quotes."""
    return " ".join(name.removeprefix("\ufeff").split()).strip('"')


def match_names(given: Collection[str], wanted: Collection[str]) -> dict[str, str]:
    """Return the given name for each wanted one. A name that matches no other maps to itself."""
    if all(name in given for name in wanted):
        return {name: name for name in wanted}
    cleaned = {clean_name(name): name for name in given}
    return {one: one if one in given else cleaned.get(clean_name(one), one) for one in wanted}


def fold_name(name: str) -> str:
    """Return one text for names such as `unit_price` and `unitPrice`."""
    return "".join(name.split()).replace("_", "").replace("-", "").casefold()


def fill_absent(values: Iterable[Any]) -> list[Any]:
    """Replace `ABSENT` with a missing value."""
    return [None if one is ABSENT else one for one in values]


def list_keys(given: Collection[str], wanted: Collection[str]) -> set[str]:
    """Return the top-level names that can hold the wanted fields."""
    names = set(match_names(given, wanted).values())
    return names | {
        name[:dot] for name in names for dot, letter in enumerate(name) if letter == "."
    }
