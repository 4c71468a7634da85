"""Converts source cells to model inputs, including the columns that the project joins."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.text import Text
from sluice_package.schema import Column, ColumnType

from sluice_components.dataset import content_digest
from sluice_components.errors import JoinError, SourceError
from sluice_components.ingest.open_source import read_source
from sluice_components.ingest.source_file import join_address
from sluice_components.predict.contract_check import REFUSAL
from sluice_components.predict.source import SourceRows
from sluice_components.predict.training_source import TrainingSource
from sluice_components.project.config import Join
from sluice_components.project.source import Source
from sluice_components.table.convert import Converted, SettledFormat, convert_without_doubt
from sluice_components.table.declared import read_input
from sluice_components.table.settle import ColumnEvidence, collect_evidence

Cells = dict[str, Converted]


class InputReader:
    """Converts each chunk as training would convert the whole table."""

    def __init__(
        self,
        rows: SourceRows,
        source: Source,
        training: TrainingSource,
        inputs: Sequence[Column],
        base: str,
    ) -> None:
        """Detect each column's format, and read the joined tables for any missing inputs.

        Raises:
            SourceError: A join key or a joined table is missing.
            JoinError: A joined table has a duplicate key.
        """
        types = {
            key: ColumnType.STRING for join in training.joins for key in (*join.on, *join.names)
        }
        types |= {column.name: column.type for column in (*training.columns, *inputs)}
        needed, self._lookups = {column.name for column in inputs}, list[_Lookup]()
        self._features = dict[str, tuple[str, ColumnType]]()
        if views := training.packaged_views:
            types |= {column.name: column.type for column in views.lookup_columns}
            self._features = {
                name: (training.name_feature_column(name), types[name])
                for name in needed & views.features
            }
            needed = (needed - views.features) | {key.name for key in views.keys}
            if views.time and views.time.name in {*rows.schema.names, *training.list_joined()}:
                needed.add(views.time.name)
        self.names = frozenset(needed | self._features.keys())
        """The columns that `convert` returns, apart from join keys."""
        for join in reversed(training.joins):
            if lacking := needed.intersection(join.names).difference(rows.schema.names):
                self._lookups.insert(0, _Lookup(join, sorted(lacking), types, base))
                needed = (needed - lacking) | set(join.on)
        omitted = needed.intersection(training.list_omitted()).difference(rows.schema.names)
        rows.require_columns(
            sorted(needed - omitted), "which the model's project uses as a join key"
        )
        self._title, self._refusal = rows.title, training.name_feature_column(REFUSAL)
        self._types = {name: types[name] for name in sorted(needed)}
        stated = training.inherit_cells(source)
        evidence = collect_evidence(partial(_map_pieces, rows), self._types, stated)
        self._formats = {
            name: training.settle_cells(source, name, one) for name, one in evidence.items()
        }
        contract = {column.name: column for column in (*training.columns, *inputs)}
        self._restorers = {
            name: training.build_restorer(contract.get(name) or Column(name=name, type=kind))
            for name, kind in types.items()
        }
        self.warnings = [] if source.number_style else _find_doubts(evidence, stated)
        self.warnings += [
            f"{name}: no row has this field, so all of its values are missing"
            for name in sorted(omitted)
        ]

    @property
    def joined(self) -> dict[str, str]:
        """The digest of each joined table, by location."""
        return {lookup.address: lookup.digest for lookup in self._lookups}

    def convert(self, piece: pa.Table) -> Cells:
        """Return the typed inputs of one chunk."""
        cells = {name: self._convert_column(piece, name) for name in self._types}
        for lookup in self._lookups:
            cells |= lookup.find(cells)
        for name, (stored, kind) in self._features.items():
            cells[name] = convert_without_doubt(piece[stored], kind, name, SettledFormat())
        for name in cells.keys() - self._types.keys():  # other tables can change their spelling too
            texts = cells[name].values  # noqa: PD011 - Arrow
            if pa.types.is_string(texts.type):
                cells[name] = replace(cells[name], values=self._restorers[name].match(texts))
        if self._refusal in piece.schema.names:
            cells[REFUSAL] = Converted(values=piece[self._refusal], unreadable=piece[self._refusal])
        return cells

    def _convert_column(self, piece: pa.Table, name: str) -> Converted:
        written, where = self._formats[name], f"{self._title}: the column {name!r}"
        if name in piece.schema.names:
            column = read_input(piece[name], piece.field(name), written.timezone)
            column = self._restorers[name].restore(column, written.missing)
        else:
            column = pa.chunked_array([pa.nulls(len(piece), pa.string())])
        return convert_without_doubt(column, self._types[name], where, written)


def _map_pieces(rows: SourceRows, function: Callable[[pa.Table], Any]) -> Iterator[Any]:
    return rows.pieces.map(partial(_call_with_piece, function))


def _call_with_piece(function: Callable[[pa.Table], Any], piece: pa.Table, _before: int) -> Any:
    return function(piece)


def _find_doubts(evidence: Mapping[str, ColumnEvidence], trained: Source) -> list[str]:
    """Warn about ambiguous columns if others use a different number format than training."""
    style = trained.number_style
    if style is None or all(one.numbers.style is not style.other for one in evidence.values()):
        return []
    return [
        f"{name}: read with the decimal separator '{style}' as in training, but other columns use"
        f" '{style.other}'; if this one does too, pass --source decimal='{style.other}'"
        for name, one in evidence.items()
        if one.numbers.is_open
    ]


class _Lookup:
    """An in-memory index of a joined table's columns by join key."""

    def __init__(
        self, join: Join, names: list[str], types: Mapping[str, ColumnType], base: str
    ) -> None:
        self.address = join_address(base, join.source.path)
        self._keys = join.on
        renamed = dict(zip(join.names, join.columns, strict=True))
        there = join.keys | {name: renamed[name] for name in names}
        try:
            table = read_source(base, join.source, list(dict.fromkeys(there.values()))).table
        except SourceError as error:
            raise type(error)(
                Text(
                    "the source lacks {}, which training joined from {}; add them, or pass the"
                    " project folder with {--base} ({})",
                    ", ".join(names),
                    join.source.title,
                    error.without_data,
                ),
                code=error.code,
            ) from None
        self.digest = content_digest(table)
        where = f"{join.source.title}: the column"
        cells = {
            name: convert_without_doubt(table[old], types[name], f"{where} {old!r}", join.source)
            for name, old in there.items()
        }
        keys = self._join_keys(cells)
        self._index = keys.dropna()
        complete = pa.array(np.flatnonzero(keys.notna()))
        self._cells = {name: _take(cells[name], complete) for name in names}
        if not self._index.is_unique:
            raise JoinError(
                f"{join.source.title}: a key of {', '.join(join.on)} occurs in more than one row,"
                " so the join would multiply rows",
                hint="remove the duplicates",
                code="DuplicateJoinKey",
            )

    def find(self, cells: Cells) -> Cells:
        """Return the joined columns for the given rows, with nulls where no key matches."""
        places = self._index.get_indexer(self._join_keys(cells))
        found = pa.array(places, mask=places < 0)
        return {name: _take(column, found) for name, column in self._cells.items()}

    def _join_keys(self, cells: Cells) -> "pd.Index[str]":
        texts = [cells[key].values.cast(pa.string()) for key in self._keys]  # noqa: PD011 - Arrow
        keys: pd.Index[str] = pd.Index(
            pc.binary_join_element_wise(*texts, "\x1f").to_numpy(), dtype=object
        )
        return keys


def _take(column: Converted, places: pa.Array) -> Converted:
    return Converted(
        values=pc.take(column.values, places), unreadable=column.unreadable.take(places)
    )
