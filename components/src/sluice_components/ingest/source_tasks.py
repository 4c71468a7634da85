"""Reads the batches of a source in the tasks of a cluster, instead of in this process."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate, chain
from typing import TypeVar

import pyarrow as pa

from sluice_components.engine.protocol import Engine
from sluice_components.engine.source_files import assign_files
from sluice_components.ingest.open_source import OpenSource
from sluice_components.table.batches import find_mixed, iter_batches, read_schemas
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.read import LoadedTable

Result = TypeVar("Result")
ReadBatches = Callable[[Iterator[LoadedTable]], Iterable[Result]]


class SourceTasks:
    """The rows of `OpenSource.batches`, divided among tasks by file."""

    def __init__(self, engine: Engine, source: OpenSource, columns: Sequence[str]) -> None:
        """Assign the files to tasks, and find the types of the columns.

        Raises:
            SourceError: The tasks cannot read a file, or it lacks a column.
        """
        self._engine, self._source = engine, source
        stated = TableFormat(
            **{key: getattr(source.source, key) for key in TableFormat.model_fields}
        )
        with source.watch():
            groups = assign_files(engine, source.files)
            read = partial(read_schemas, stated=stated, columns=columns)
            schemas = list(chain.from_iterable(engine.map(read, groups)))
        mixed = find_mixed(schemas)
        self.texts = mixed | {one.name for one in schemas[0] if pa.types.is_string(one.type)}
        """The columns that the batches hold as text."""
        self._groups = list(zip(accumulate(map(len, groups), initial=0), groups, strict=False))
        self._reader = _GroupReader(stated, columns, mixed, tuple(one.name for one in source.files))

    def map(self, function: ReadBatches[Result]) -> Iterator[Result]:
        """Call a function with the batches of each task, and yield what it yields, in row order.

        Raises:
            SourceError: As for `OpenSource.batches`.
        """
        with self._source.watch():
            for results in self._engine.map(partial(self._reader.call, function), self._groups):
                yield from results

    def map_tables(self, function: Callable[[pa.Table], Result]) -> Iterator[Result]:
        """Yield the result of a function for the table of each batch."""
        return self.map(partial(_call_for_each, function))


@dataclass(frozen=True, slots=True)
class _GroupReader:
    stated: TableFormat
    columns: Sequence[str]
    mixed: Collection[str]
    names: tuple[str, ...]

    def call(
        self, function: ReadBatches[Result], group: tuple[int, Sequence[TableFile]]
    ) -> list[Result]:
        first, files = group
        batches = iter_batches(files, self.stated, self.columns, self.mixed)
        moved = (replace(one, names=self.names, file=one.file + first) for one in batches)
        return list(function(moved))


def _call_for_each(
    function: Callable[[pa.Table], Result], batches: Iterator[LoadedTable]
) -> Iterator[Result]:
    return (function(batch.table) for batch in batches)
