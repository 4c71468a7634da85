"""Reads a deployment's recorded inputs as the table of a backtest."""

import json
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import parse_number
from sluice_core.text import format_count
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.recorded_inputs import RecordedRows, iterate_inputs
from sluice_package.schema import ColumnType

from sluice_components.cell_hashes import Mask, RowHasher
from sluice_components.errors import SourceError
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.predict.model_rows import ModelRows
from sluice_components.predict.pieces import AddPiece, Pieces
from sluice_components.predict.source import SourceRows
from sluice_components.reviewed_rows import build_row_key
from sluice_components.table.convert import Converted

_PIECE_ROWS: Final = 2**15
_NEARLY_ALL: Final = 0.99
_TIME: Final = pa.timestamp("us", "UTC")


class _Layout(NamedTuple):
    revision: str
    types: tuple[tuple[str, str], ...]


class RecordedTable:
    """The recorded rows, whose columns differ between the revisions that served them."""

    def __init__(
        self, ledger: Ledger, deployment: str, pieces: Pieces, time_columns: Collection[str]
    ) -> None:
        """Copy the rows into `pieces`. The request's time fills the gaps in `time_columns`.

        Raises:
            SourceError: Nothing is recorded.
        """
        self._ledger, self._deployment, self._time_columns = ledger, deployment, time_columns
        self._layouts, self._withheld = list[tuple[_Layout, int]](), set[str]()
        self._fields, self._facts = dict[str, pa.Field](), list[pa.Table]()
        pieces.fill((), lambda _, add: self._copy(add), lambda _: None)
        if not pieces.rows:
            is_on = ledger.read_recording(deployment).policy is not None
            raise SourceError(
                f"{deployment}: no inputs are recorded",
                hint=f"{'wait for traffic' if is_on else 'set `spec.recording`'}, or backtest on a"
                " labelled table",
                code="InputsNotRecorded",
            )
        title, schema = f"recorded traffic of {deployment}", pa.schema(self._fields.values())
        self.rows = SourceRows(pieces=pieces, schema=schema, title=title, digest="")
        facts = pa.concat_tables(self._facts)
        self.times = np.asarray(facts["at"], dtype=np.float64)
        self.users = RowHasher({"user": facts["user"]}, len(facts)).hash_keys(["user"])
        self._requests = facts["request"], facts["row"]
        self._labels, self.notes = facts["label"], list[str]()
        reviewed = pc.sum(facts["is_reviewed"]).as_py()
        if reviewed and pc.count(self._labels).as_py() < _NEARLY_ALL * len(facts):
            self._labels = pc.if_else(facts["is_reviewed"], None, self._labels)
            self.notes.append(
                f"Reviewed rows are no random sample, so {format_count(reviewed, 'label')} from"
                " reviewers counted as missing."
            )
        self._views = {
            name: self._read_views(name) for name in {x.revision for x, _ in self._layouts}
        }

    def read_labels(self, _name: str, kind: ColumnType) -> Converted:
        """Return the labels as texts, or as the numbers that the ledger takes them for."""
        values = texts = self._labels
        if kind is ColumnType.FLOAT:
            numbers = (parse_number(text or "") for text in texts.to_pylist())
            values = pa.chunked_array([[x if x is None else float(x) for x in numbers]], "float64")
        return Converted(values=values, unreadable=pc.if_else(values.is_null(), texts, None))

    def find_learned(self, model: ModelRows) -> Mask:
        """Return the rows that a model's training has read from the ledger."""
        if not (keys := set(model.matcher.reviewed.keys.split())):
            return np.zeros(len(self.times), dtype=bool)
        requests, rows = (one.to_pylist() for one in self._requests)
        return np.array([key in keys for key in map(build_row_key, requests, rows)])

    def prepare(self, model: ModelRows) -> Mask:
        """Return the rows that have a model's inputs, and choose the source of its features.

        The model gets the features that were served if most rows have them from the same views, or
        if there are no keys to compute them from.

        Raises:
            SourceError: No row has all inputs.
        """
        needed, views = model.inputs, model.training.packaged_views
        if views:
            digests = {name: view.digest for view in views.views for name in view.features}
            served = self._find_rows(self._resolve_joins(model, needed), digests)
            needed = [*(n for n in needed if n not in digests), *(key.name for key in views.keys)]
            if 2 * served.sum() > self._find_rows(self._resolve_joins(model, needed), {}).sum():
                model.training = model.training.model_copy(update={"packaged_views": None})
                return served
        needed = self._resolve_joins(model, needed)
        if (found := self._find_rows(needed, {})).any():
            return found
        name = min(set(needed).difference(dict(self._layouts[-1][0].types)))
        why = "is personal and never recorded" if name in self._withheld else "was not recorded"
        raise SourceError(
            f"{self.rows.title}: {model.role} needs the input {name!r}, which {why}",
            hint="backtest on the project's source, or on a labelled table that has this column",
            code="InputsNotRecorded",
        )

    def _resolve_joins(self, model: ModelRows, names: Sequence[str]) -> list[str]:
        """Replace the columns that no row has with the recorded keys of the join that adds them."""
        needed = set(names)
        for join in reversed(model.training.joins):
            lacking = needed.intersection(join.names).difference(self._fields)
            if lacking and self._fields.keys() >= set(join.on):
                needed = (needed - lacking) | set(join.on)
        return sorted(needed)

    def _find_rows(self, names: Sequence[str], digests: Mapping[str, str]) -> Mask:
        fits = [
            dict(one.types).keys() >= set(names)
            and self._views[one.revision].items() >= digests.items()
            for one, _ in self._layouts
        ]
        return np.repeat(fits, [rows for _, rows in self._layouts])

    def _read_views(self, revision: str) -> dict[str, str]:
        name = revision.removesuffix(name_batch_revision(""))
        key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=self._deployment, name=name)
        document = self._ledger.get_document(key)
        return json.loads(document.body).get("views", {}) if document else {}

    def _copy(self, add: AddPiece) -> None:
        for layout, blocks in self._gather():
            at = np.concatenate([one.at for one in blocks]).astype(np.float64)
            columns = {
                name: _to_array([cell for one in blocks for cell in one.columns[name]], kind)
                for name, kind in layout.types
            }
            arrived = pa.array((at * 1e6).astype(np.int64), _TIME)
            for name in ("sluice:at", *self._time_columns):  # a chunk needs at least one column
                if (times := columns.get(name, arrived)).type == _TIME:
                    columns[name] = pc.coalesce(times, arrived)
            add(piece := pa.table(columns))
            self._fields |= {field.name: field for field in piece.schema}
            self._layouts.append((layout, len(at)))
            facts = {
                "at": at,
                "request": [name for one in blocks for name in one.request_ids],
                "row": [row for one in blocks for row in one.rows],
                "user": pa.array([user for one in blocks for user in one.subjects], pa.string()),
                "label": pa.array([label for one in blocks for label in one.labels], pa.string()),
                "is_reviewed": [bool(name) for one in blocks for name in one.labelled_by],
            }
            self._facts.append(pa.table(facts))

    def _gather(self) -> Iterator[tuple[_Layout, list[RecordedRows]]]:
        """Combine blocks, which have only a few rows each under light traffic."""
        waiting, rows = defaultdict[_Layout, list[RecordedRows]](list), Counter[_Layout]()
        for block in (one for one in iterate_inputs(self._ledger, self._deployment) if one.at):
            self._withheld.update(block.withheld)
            layout = _Layout(block.revision, tuple(sorted(block.types.items())))
            waiting[layout].append(block)
            rows[layout] += len(block.at)
            if rows[layout] >= _PIECE_ROWS:
                yield layout, waiting.pop(layout)
                del rows[layout]
        yield from waiting.items()


def _to_array(cells: list[Any], kind: str) -> pa.Array:
    if kind == ColumnType.TIMESTAMP:
        return pa.array(cells, pa.int64()).cast(_TIME)
    try:
        return pa.array(cells, pa.string() if kind == ColumnType.STRING else None)
    except (pa.ArrowException, OverflowError):  # a segment column can have values of any type
        return pa.array([None if cell is None else str(cell) for cell in cells], pa.string())
