"""The records of a Kafka topic as a Parquet file, which is written when it is first opened."""

import json
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, ClassVar, Final

import numpy as np
import pyarrow.parquet as pq
from numpy.typing import NDArray
from sluice_topics.metadata import OFFSET, PARTITION
from typing_extensions import override

from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType

_OFFSET_BITS: Final = 46
_MOST_WARNINGS: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicFile(TableFile):
    """A range of records. Its `size` is a placeholder, because the records may still be unread."""

    known_type: ClassVar[FileType | None] = FileType.PARQUET
    identity: str
    """A digest of the topic's id, the offsets, and the settings that turn records into rows."""
    report: Path
    """A JSON file with `version`, `warnings` and `has_lost_history`, written with the records."""
    open_history: Callable[[], Any] | None = None
    """Opens every version of the rows, if the topic has updates. `open` has only the last ones."""

    @override
    def digest(self) -> str:
        """Return the identity. No record is read."""
        return self.identity

    def read_report(self) -> dict[str, Any]:
        """Return what reading the records showed, or nothing if they have not been read."""
        return dict(json.loads(self.report.read_bytes())) if self.report.exists() else {}

    def number_rows(self, start: int, count: int) -> NDArray[np.int64]:
        """Return the partition and offset of consecutive rows, each packed into one number."""
        with self.open() as stream:
            reader = pq.ParquetFile(stream)
            sizes = [reader.metadata.row_group(n).num_rows for n in range(reader.num_row_groups)]
            bounds = np.cumsum([0, *sizes])
            groups = np.flatnonzero((bounds[1:] > start) & (bounds[:-1] < start + count))
            table = reader.read_row_groups(groups.tolist(), [PARTITION, OFFSET])
        rows = table.slice(start - bounds[groups[0]], count)
        return np.asarray(rows[PARTITION].to_numpy() << _OFFSET_BITS | rows[OFFSET].to_numpy())


def select_history(file: TableFile) -> TableFile:
    """Return the file with every version of a change topic's rows."""
    assert isinstance(file, TopicFile) and file.open_history  # noqa: PT018
    return replace(file, open=file.open_history)


def has_lost_history(file: TableFile) -> bool:
    """Return whether a compacted topic had gaps when it was read. Transactions also leave gaps."""
    return isinstance(file, TopicFile) and bool(file.read_report().get("has_lost_history"))


def format_places(topic: str, numbers: NDArray[np.int64]) -> list[str]:
    """Format the results of `number_rows` as `TOPIC[PARTITION]:OFFSET`."""
    return ["{}[{}]:{}".format(topic, *divmod(one, 1 << _OFFSET_BITS)) for one in numbers.tolist()]


def list_warnings(files: Iterable[TableFile], columns: Collection[str] | None = None) -> list[str]:
    """Return the warnings about topics that were read, except those about other columns."""
    reports = (file.read_report() for file in files if isinstance(file, TopicFile))
    found = [
        text
        for report in reports
        for column, text in report.get("warnings", ())
        if not column or columns is None or column in columns
    ]
    if len(found := list(dict.fromkeys(found))) > _MOST_WARNINGS:
        found[_MOST_WARNINGS:] = [f"{len(found) - _MOST_WARNINGS:,} more columns have changed"]
    return found
