"""Detection of the key that links another table to the main table, from names and values."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_package.schema import ColumnType

from sluice_components.credentials import strip_login
from sluice_components.draft.names import is_id_name, split_words
from sluice_components.draft.owner import is_name
from sluice_components.project.source import Source
from sluice_components.table.convert import convert_column
from sluice_components.table.declared import to_text
from sluice_components.table.file import TableFile
from sluice_components.table.profile import ColumnProfile, TableProfile
from sluice_components.table.read import iter_table

_KEY_TYPES: Final = frozenset({ColumnType.INTEGER, ColumnType.STRING})
_LEAST_UNNAMED_SHARE: Final = 0.5
"""The share of rows that must match if the names of two columns are unrelated."""
_LEAST_UNNAMED_VALUES: Final = 3
_LONGEST_NAME: Final = 40
_DIGITS: Final = "^[0-9]{1,18}$"


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A profiled table."""

    name: str
    """A short name, such as `payments` for `raw/Payments.csv`."""
    source: Source
    files: Sequence[TableFile]
    profile: TableProfile
    first_written: datetime | None = None
    """The earliest Kafka timestamp in the sample of a topic."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A column of the main table, and the column of another table that it refers to."""

    main: ColumnProfile
    other: ColumnProfile
    is_matched: NDArray[np.bool_]
    """Whether each sampled row of the main table has a match."""
    type: ColumnType
    """The type in which the keys are compared."""

    @property
    def share(self) -> float:
        """The share of the main table's sampled rows that have a match."""
        return float(self.is_matched.mean())


def name_tables(sources: Sequence[Source]) -> list[str]:
    """Return a distinct view name for each source, without the words that all of them share."""
    found = []
    for source in sources:
        parts = strip_login(source.path).partition("?")[0].split("/")
        plain = next((part for part in reversed(parts) if part and "*" not in part), "")
        found.append([word for word in split_words(plain.partition(".")[0]) if word.isascii()])
    shared = set(found[0]).intersection(*found)
    names = list[str]()
    for words in found:
        name = "_".join([word for word in words if word not in shared] or words)[:_LONGEST_NAME]
        names.append(name if name and name not in names else f"{name or 'table'}_{len(names) + 1}")
    return names


def find_link(main: Table, other: Table, target: str | None) -> Link | None:
    """Return the most specific key with matching values, preferring columns with related names."""
    ranks = {
        (left, right): rank
        for left in _iter_keys(main, target)
        for right in _iter_keys(other, target)
        if (rank := _rank_names(main, left, other, right))
    }
    links = [
        link
        for link in _measure_links(main, other, list(ranks))
        if link.share > (0 if ranks[link.main, link.other] > 1 else _LEAST_UNNAMED_SHARE)
    ]
    return max(
        links, key=lambda link: (ranks[link.main, link.other], link.main.distinct), default=None
    )


def is_own_id(table: Table, column: ColumnProfile) -> bool:
    """Return whether a column is named like the ID of its table's rows: `id` or `payment_id`."""
    return is_id_name(column.name) and bool(_list_subjects(table, column) & _name_rows(table))


def _iter_keys(table: Table, target: str | None) -> Iterator[ColumnProfile]:
    for column in table.profile.columns:
        is_usable = column.type in _KEY_TYPES and not column.flaw and column.distinct > 1
        if is_usable and column.name != target:
            yield column


def _rank_names(main: Table, left: ColumnProfile, other: Table, right: ColumnProfile) -> int:
    """Return 0 if two columns cannot be a key, 1 if their values must prove it, and more if not."""
    is_text = left.type is right.type is ColumnType.STRING
    is_id = is_id_name(left.name) or is_id_name(right.name)
    subjects = _list_subjects(main, left) & _list_subjects(other, right)
    if subjects and (is_id or right.is_unique or subjects & _name_rows(other)):
        return 3
    if subjects and (is_text or is_name(left)):
        return 2
    # Row numbers overlap by chance, unless the tables are two halves of one.
    is_half = left.name == right.name and left.is_unique and left.rows == right.rows
    is_varied = is_text and left.distinct >= _LEAST_UNNAMED_VALUES
    return int(right.is_unique and (is_half or is_varied))


def _list_subjects(table: Table, column: ColumnProfile) -> set[str]:
    """Return what a column may identify: `customer` for `customer_id`, or for `id` in customers."""
    words = split_words(column.name)
    subject = "".join(words[:-1] if is_id_name(column.name) else words)
    return {subject} if subject else _name_rows(table)


def _name_rows(table: Table) -> set[str]:
    words = split_words(table.name)
    endings = (("", ""), ("s", ""), ("es", ""), ("ies", "y"))
    names = (*words, "".join(words))
    return {name.removesuffix(old) + new for name in names for old, new in endings}


def _measure_links(
    main: Table, other: Table, pairs: Sequence[tuple[ColumnProfile, ColumnProfile]]
) -> Iterator[Link]:
    """Compare the main table's sample with all rows of the other table, in one pass."""
    typed = [(left, right, _choose_type(main, left, other, right)) for left, right in pairs]
    lefts = {(left, kind) for left, _, kind in typed}
    rights = {(right, kind) for _, right, kind in typed}
    wanted = {key: read_keys(main, main.profile.sample, *key) for key in lefts}
    missing = {one: wanted[one[0], one[2]].unique().drop_null() for one in typed}
    for piece in iter_rows(other) if pairs else ():
        seen = {key: read_keys(other, piece, *key).unique() for key in rights}
        for one, values in missing.items():
            missing[one] = values.filter(pc.invert(pc.is_in(values, seen[one[1:]])))
    for (left, right, kind), values in missing.items():
        keys = wanted[left, kind]
        is_matched = pc.and_not(keys.is_valid(), pc.is_in(keys, values)).to_numpy()
        yield Link(main=left, other=right, is_matched=is_matched, type=kind)


def _choose_type(
    main: Table, left: ColumnProfile, other: Table, right: ColumnProfile
) -> ColumnType:
    """Compare keys as integers if only one of the tables writes 7 as text, such as 007."""
    if left.type is right.type:
        return left.type
    table, column = (main, left) if left.type is ColumnType.STRING else (other, right)
    is_number = pc.match_substring_regex(to_text(table.profile.sample[column.name]), _DIGITS)
    return ColumnType.INTEGER if pc.all(is_number).as_py() else ColumnType.STRING


def iter_rows(table: Table) -> Iterator[pa.Table]:
    """Yield all rows of a table, without reading it again if its sample has them."""
    if table.profile.sample.num_rows == table.profile.rows:
        return iter([table.profile.sample])
    return (piece for _, piece in iter_table(table.files, table.profile.format))


def read_keys(
    table: Table, rows: pa.Table, column: ColumnProfile, kind: ColumnType
) -> pa.ChunkedArray:
    """Return a key column as text, in which equal keys of the given type are equal."""
    found = convert_column(rows[column.name], kind, column.name, table.profile.format)
    return found.values.cast(pa.large_string())
