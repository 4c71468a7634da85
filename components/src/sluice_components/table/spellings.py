"""Record how a source writes each column, so that requests are read as training read it.

A fact is a short text such as `symbol=$`. The facts of a column's parts are merged by their union.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import FALSE, TRUE
from sluice_package.portable.number_text import SYMBOLS, parse_number
from sluice_package.portable.spelling import Spelling
from sluice_package.schema import ColumnType

from sluice_components.table.convert import SettledFormat, find_other_units
from sluice_components.table.declared import simplify_type
from sluice_components.table.format import TableFormat
from sluice_components.table.settle import count_evidence

Facts: TypeAlias = dict[str, set[str]]
"""The facts about each column."""
OMITTED: Final = "omitted"
_PADDED: Final = r"^[-+]?0[0-9]+(\.[0-9]*)?$|^[-+]?[0-9]+\.[0-9]*0$|^\+[0-9]+$"


def observe_column(cells: pa.ChunkedArray, kind: ColumnType, written: TableFormat) -> set[str]:
    """Return the facts about a whole column, or about a part if its format is settled."""
    cells = simplify_type(cells)
    is_number = kind in {ColumnType.INTEGER, ColumnType.FLOAT}
    if not pa.types.is_string(cells.type):
        return {"booleans"} if is_number and pa.types.is_boolean(cells.type) else set()
    if not isinstance(written, SettledFormat):
        written = count_evidence([pa.table({"": cells})], {"": kind}, written)[""].settle(written)
    facts = {"text"} if _list_sentinels(written) else set()
    if kind is ColumnType.TIMESTAMP and written.dates:
        facts.add(f"dates={written.dates}")
    return {*facts, *(_observe_numbers(cells, written) if is_number else _observe_codes(cells))}


def _observe_numbers(cells: pa.ChunkedArray, written: TableFormat) -> Iterator[str]:
    if written.number_style:
        yield f"decimal={written.number_style}"
    if isinstance(written, SettledFormat) and written.unit is not None:
        cells = cells.filter(pc.invert(find_other_units(cells, written.unit)))
    odd = cells.filter(pc.not_equal(pc.ascii_trim(cells, "+-.,0123456789"), ""))
    yield from (f"symbol={one}" for one in SYMBOLS if pc.any(pc.match_substring(odd, one)).as_py())


def _observe_codes(cells: pa.ChunkedArray) -> Iterator[str]:
    numbers = cells.filter(pc.equal(pc.ascii_trim(cells, "+-.0123456789"), "")).unique()
    if pc.any(pc.match_substring_regex(numbers, _PADDED)).as_py():
        yield "padded"
    if pc.any(pc.starts_with(cells, "[")).as_py():
        yield "lists"
    lengths = pc.binary_length(numbers.filter(pc.ascii_is_decimal(numbers))).unique()
    yield from (f"width={one}" for one in lengths.to_pylist())


def pack_facts(facts: Facts, names: Sequence[str]) -> str:
    """Serialize facts by column position, because the metadata of an artifact must be small."""
    places = defaultdict[str, list[int]](list)
    for place, name in enumerate(names):
        for fact in facts.get(name, ()):
            if "padded" in facts[name] or not fact.startswith("width="):
                places[fact].append(place)
    return json.dumps(places, sort_keys=True, separators=(",", ":")) if places else ""


def unpack_facts(text: str, names: Sequence[str]) -> Facts:
    """Reverse `pack_facts`."""
    facts = Facts()
    for fact, places in json.loads(text or "{}").items():
        for place in places:
            facts.setdefault(names[place], set()).add(fact)
    return facts


def describe_spellings(
    main: TableFormat, formats: Mapping[str, TableFormat], facts: Facts
) -> dict[str, Any]:
    """Return `sluice/spellings.json`, given the source of each column that a request can have."""
    default, columns = _describe(main, ()), {}
    for name, written in formats.items():
        keys = _describe(written, facts.get(name, ()))
        if own := {key: value for key, value in keys.items() if value != default[key]}:
            columns[name] = own
    stated = {key: value for key, value in default.items() if value}
    return {"default": stated | {"true": sorted(TRUE), "false": sorted(FALSE)}, "columns": columns}


def to_settings(spelling: Spelling) -> dict[str, Any]:
    """Return the settings of a source that reads cells with this spelling."""
    keys = {key: getattr(spelling, key) for key in ("decimal", "dates", "last_year", "timezone")}
    return keys | {"missing": tuple(spelling.missing)}


def _describe(written: TableFormat, facts: Collection[str]) -> dict[str, Any]:
    def find(key: str) -> list[str]:
        return sorted(fact.partition("=")[2] for fact in facts if fact.startswith(f"{key}="))

    widths = find("width") if "padded" in facts else []
    return {
        "missing": [word.strip() for word in written.missing],
        "decimal": next(iter(find("decimal")), written.number_style and str(written.number_style)),
        "dates": next(iter(find("dates")), written.dates),
        "last_year": written.last_year,
        "timezone": written.timezone,
        "symbols": find("symbol"),
        "sentinels": _list_sentinels(written) if "text" in facts else [],
        "width": int(widths[0]) if len(widths) == 1 else 0,
        **{flag: flag in facts for flag in ("booleans", "lists", "padded", OMITTED)},
    }


def _list_sentinels(written: TableFormat) -> list[float]:
    numbers = (parse_number(word.strip(), written.number_style) for word in written.missing)
    return [number for number in numbers if number is not None]
