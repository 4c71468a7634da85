"""Scores a table, a project's source or recorded traffic with the models of a backtest."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import gettempdir

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sluice_base.errors import CodedError
from sluice_base.text import Text
from sluice_judge.explain.conditions import Categories, is_id_name
from sluice_ledger.interface import Ledger
from sluice_package.recorded_columns import find_recorded_columns
from sluice_package.schema import Column, ColumnType
from sluice_package.segments import list_definitions, read_segments
from sluice_package.subjects import find_subject_column

from sluice_components.backtest.job import BacktestJob
from sluice_components.backtest.labels import Labels, list_label_columns, read_labels
from sluice_components.backtest.recorded import RecordedTable
from sluice_components.backtest.scored_rows import ScoredRows, Values
from sluice_components.backtest.selection import RowSelection, suggest_group, suggest_time
from sluice_components.cell_hashes import Mask, RowHasher
from sluice_components.erasures import load_erasures
from sluice_components.errors import DataError, SourceError, StoreUnavailableError, TargetError
from sluice_components.ingest.source_file import join_address
from sluice_components.personal import find_personal
from sluice_components.predict.full_disk import name_full_disk
from sluice_components.predict.inputs import InputReader
from sluice_components.predict.job import BatchJob, ModelChoice
from sluice_components.predict.model_rows import ANCHOR, CANDIDATE, STABLE, ModelRows
from sluice_components.predict.pieces import LocalPieces
from sluice_components.predict.source import SourceRows, read_rows
from sluice_components.predict.views import add_view_features
from sluice_components.privacy.screen import ErasedRows
from sluice_components.project.config import Project
from sluice_components.project.source import Source
from sluice_components.table.convert import Converted
from sluice_components.table.local_times import find_offsets
from sluice_components.table.spool import open_spool

__all__ = ["BacktestJob", "score_project", "score_recorded", "score_table"]


def score_table(job: BacktestJob, source: Source) -> ScoredRows:
    """Score any source that a batch can read.

    Raises:
        DataError: The source cannot be read, or lacks the labels or an input.
        PackageError: Stable or the candidate cannot run here.
    """
    with _open_backtest(job, source) as backtest:
        return backtest.score_source()


def score_project(job: BacktestJob, project: Project) -> ScoredRows:
    """Score a project's own source with its joins. It raises the errors of `score_table`."""
    start = project.window.start if project.window else None
    job = replace(job, time=job.time or project.time, since=job.since or start)
    with _open_backtest(job, project.source) as backtest:
        joined = {name for join in project.joins for name in join.names}
        for model in backtest.models:
            own = (join for join in model.training.joins if not joined.issuperset(join.names))
            model.training = model.training.model_copy(update={"joins": (*project.joins, *own)})
        return backtest.score_source()


def score_recorded(job: BacktestJob, ledger: Ledger, deployment: str) -> ScoredRows:
    """Score a deployment's recorded inputs, with the labels and request times in the ledger.

    Raises:
        DataError: Nothing is recorded, or no row has all inputs of stable or the candidate.
        PackageError: Stable or the candidate cannot run here.
        LedgerError: The ledger cannot be read.
    """
    with _open_backtest(job, Source(path=".")) as backtest:
        return backtest.score_traffic(ledger, deployment)


@contextmanager
def _open_backtest(job: BacktestJob, source: Source) -> Iterator["_Backtest"]:
    with (
        name_full_disk(f"{gettempdir()} (temporary files; set TMPDIR to use another folder)"),
        ExitStack() as stack,
    ):
        backtest = _Backtest(job, source, stack)
        try:
            yield backtest
        except DataError as error:
            if not any(
                find_personal([*one.training.columns, *one.package.contract.input.columns])
                for one in backtest.models
            ):
                raise
            raise type(error)(error.without_data, code=error.code) from None


class _Backtest:
    """Reads one table, and scores it with each model in turn."""

    rows: SourceRows

    def __init__(self, job: BacktestJob, source: Source, stack: ExitStack) -> None:
        self._job, self._source, self._stack = job, source, stack
        self._batch = BatchJob(model=ModelChoice(), source=source, target="", record=False)
        self._pair = ModelRows(CANDIDATE, job.candidate), ModelRows(STABLE, job.stable)
        self.models, self._anchor_problem, self._done = list(self._pair), "", 0
        self.pieces = LocalPieces(stack.enter_context(open_spool()))
        _require_same_target(*self._pair)
        if job.anchor:
            with self._tolerate_anchor():
                self.models.append(ModelRows(ANCHOR, job.anchor))
                _require_same_target(self.models[0], self.models[2])

    def score_source(self) -> ScoredRows:
        """Read the table, and score its rows."""
        job, self.rows = self._job, self._read_table()
        labels, (times, offsets) = self._read_labels(), self._read_times() or (None, None)
        selection = RowSelection(job, self.rows.pieces.rows)
        selection.leave_out(self._find_erased(), "of erased subjects")
        selection.select_period(times, needs_time=any(map(_find_view_time, self.models)))
        selection.own_sources = {one.role for one in self.models if self._is_own_source(one)}
        rows = self._score(selection, labels)
        return rows if offsets is None else replace(rows, offsets=offsets[selection.kept])

    def _read_table(self) -> SourceRows:
        """Read all columns for the suggestions, unless one that no model uses prevents that."""
        job, (candidate, _) = self._job, self._pair

        def read(keep: tuple[str, ...] | None) -> SourceRows:
            batch = self._batch.model_copy(update={"keep": keep})
            training, inputs = candidate.training, candidate.inputs
            return read_rows(batch, training, inputs, self.pieces, lambda _: None, job.base, used)

        names = [job.label, job.time, job.group, job.weight, *job.segments]
        names += list_label_columns(self._pair)
        for one in self.models:
            names += [*one.training.list_required(one.inputs), *one.training.list_optional()]
            names += [one.matcher.group, *(column.name for column in one.matcher.columns)]
        used = tuple(dict.fromkeys(filter(None, names)))
        with suppress(SourceError):
            return read(None)
        self.pieces = LocalPieces(self._stack.enter_context(open_spool()))
        return read(used)

    def score_traffic(self, ledger: Ledger, deployment: str) -> ScoredRows:
        """Read and score the recorded inputs."""
        table = RecordedTable(ledger, deployment, self.pieces, self._list_unlearned_times())
        self.rows = table.rows
        selection = RowSelection(self._job, self.rows.pieces.rows)
        selection.users, selection.is_traffic = table.users, True
        selection.notes += table.notes
        selection.select_period(table.times, needs_time=False)
        for model in self.models:
            selection.leave_out(table.find_learned(model), f"in {model.role}'s training data")
        for model in self._pair:
            selection.leave_out(~table.prepare(model), f"recorded without an input of {model.role}")
        for model in self.models[2:]:
            with self._tolerate_anchor():
                model.reject(~table.prepare(model), "an input was not recorded")
        return self._score(selection, read_labels("", self._pair, table.read_labels))

    def _score(self, selection: RowSelection, labels: Labels) -> ScoredRows:
        for model in self._pair:
            self._run(model)
            selection.select_unseen(model)
        selection.select_accepted(*self._pair)
        for model in self.models[2:]:
            with self._tolerate_anchor():
                self._run(model)
        selection.anchor_problem = self._anchor_problem
        if self.models[2:] and selection.check_anchor(self.models[2]):
            selection.select_unseen(self.models[2])
        else:
            del self.models[2:]
        selection.notes += [*self.rows.warnings, *(w for one in self._pair for w in one.warnings)]
        if selection.times is None and selection.kept.any():
            lacking = filter(None, (one.matcher.time for one in self._pair))
            selection.notes += [f"The rows lack the time column {name!r}." for name in lacking]
            selection.notes += suggest_time(self.rows.schema, self._read_column)
        self._choose_groups(selection)
        rows = selection.build(self.rows.title, self.models, labels)
        personal = frozenset(filter(None, self._list_personal()))
        return replace(
            rows,
            weights=self._read_weights(selection.kept),
            inputs=dict(self._read_inputs(selection.kept, personal)),
            personal=personal,
        )

    def _list_personal(self) -> Iterator[str | None]:
        yield self._job.group
        for one in self.models:
            subject = find_subject_column(one.package)
            yield from (one.matcher.group, subject.name if subject else None)
            yield from find_personal(one.training.columns)
            yield from find_recorded_columns(one.package).withheld

    def _read_inputs(
        self, kept: Mask, personal: frozenset[str]
    ) -> Iterator[tuple[str, Values | Categories]]:
        """Yield the inputs for an explanation, which must never make a backtest fail."""
        kinds = {c.name: c.type for one in self._pair for c in one.package.contract.input.columns}
        for name, kind in kinds.items():
            is_hidden = name in personal or is_id_name(name) or kind is ColumnType.TIMESTAMP
            if is_hidden or not self._find_reader(name):
                continue
            with suppress(CodedError):
                if kind in {ColumnType.FLOAT, ColumnType.INTEGER}:
                    numbers = self._read_column(name, ColumnType.FLOAT).values
                    yield name, np.asarray(numbers, dtype=np.float64)[kept]
                else:
                    texts = self._read_column(name, ColumnType.STRING).values.fill_null("")
                    coded = texts.combine_chunks().dictionary_encode()
                    yield (
                        name,
                        Categories(np.asarray(coded.indices)[kept], coded.dictionary.tolist()),
                    )

    def _read_weights(self, kept: Mask) -> NDArray[np.float64] | None:
        if (name := self._job.weight) is None:
            return None
        if not self._find_reader(name):
            self.rows.require_columns([name], "by which the objective weights the rows")
        return np.asarray(self._read_column(name, ColumnType.FLOAT).values, dtype=np.float64)[kept]

    def _choose_groups(self, selection: RowSelection) -> None:
        given = self._job.group
        names = [given] if given else [*filter(None, (one.matcher.group for one in self._pair))]
        if name := next(filter(self._find_reader, names), None):
            cells = self._read_column(name, ColumnType.STRING).values
            selection.name_groups(name, RowHasher({name: cells}, len(cells)).hash_keys([name]))
        elif given and not selection.users.any():
            self.rows.require_columns([given], "which is given as the group column")
        elif names:
            selection.notes.append(f"The rows lack the group column {names[0]!r}.")
        elif selection.kept.any() and not selection.has_groups(self._pair):
            selection.notes += suggest_group(self.rows.schema, self._read_column)

    def _list_unlearned_times(self) -> list[str]:
        """Return the time columns that are no inputs, and that another time may therefore fill."""
        names = {one.matcher.time for one in self.models if one.matcher.time}
        return sorted(names.difference(*(one.inputs for one in self.models)))

    @contextmanager
    def _tolerate_anchor(self) -> Iterator[None]:
        try:
            yield
        except StoreUnavailableError:
            raise
        except (CodedError, ValueError, FileNotFoundError) as error:
            self._anchor_problem = str(
                error.without_data if isinstance(error, DataError) else error
            )
            del self.models[2:]

    def _run(self, model: ModelRows) -> None:
        job, package, rows = self._job, model.package, self.rows
        rows.require_columns(
            model.training.list_required(model.inputs), f"which {model.role} needs"
        )
        if (time := _find_view_time(model)) and not self._find_reader(time):
            rows.require_columns([time], f"which {model.role} needs for point-in-time features")
        rows = add_view_features(rows, self._batch, model.training, job.base, self._stack)
        segments = []
        if job.segments and model.role == CANDIDATE:
            known = list_definitions(package.contract, package.profile, read_segments(package))
            segments = [one for name, one in known.items() if name in job.segments]
        for count in model.score(rows, self._source, job.base, segments):
            self._done += count
            job.on_rows(min(self._done // len(self.models), rows.pieces.rows))

    def _find_reader(self, name: str) -> ModelRows | None:
        """Return the first model that finds a column in the table or through its joins."""
        columns = [Column(name=name, type=ColumnType.STRING)]
        return next((one for one in self._pair if one.select_present(self.rows, columns)), None)

    def _read_column(self, name: str, kind: ColumnType) -> Converted:
        model = self._find_reader(name) or self._pair[0]
        training = model.training.model_copy(update={"packaged_views": None})
        columns = [Column(name=name, type=kind, nullable=True)]
        reader = InputReader(self.rows, self._source, training, columns, self._job.base)
        parts = (reader.convert(piece)[name] for piece in self.rows.pieces)
        whole = pa.concat_tables(pa.table([p.values, p.unreadable], ["0", "1"]) for p in parts)
        return Converted(values=whole[0], unreadable=whole[1])

    def _read_labels(self) -> Labels:
        names = [self._job.label] if self._job.label else list_label_columns(self._pair)
        hint = Text("name the column that has the true outcomes with {--label}")
        if (name := next(filter(self._find_reader, names), None)) is None:
            problem = f"{self.rows.title}: there is no label column {names[0]!r}"
            raise SourceError(problem, hint=hint, code="UnknownColumn")
        labels = read_labels(name, self._pair, self._read_column)
        if (labels.invalid | labels.known).any() and (labels.known == labels.unknown).all():
            problem = f"{self.rows.title}: no label in {name!r} is {labels.expected}"
            raise TargetError(problem, hint="correct them, or " + hint, code="EmptyTarget")
        return labels

    def _read_times(self) -> tuple[NDArray[np.float64], NDArray[np.float64]] | None:
        """Return the times and their UTC offsets, and fill in the models' missing time columns."""
        job = self._job
        own = [one.matcher.time for one in self.models if one.matcher.time]
        name = next(filter(self._find_reader, [job.time] if job.time else own), None)
        hint = Text("name the column that has each row's date or time with {--time}")
        if name is None:
            if not (job.time or job.since):
                return None
            lacking = f"time column {job.time!r}" if job.time else "time column to select a period"
            raise SourceError(
                f"{self.rows.title}: there is no {lacking}", hint=hint, code="UnknownColumn"
            )
        cells = self._read_column(name, ColumnType.TIMESTAMP).values
        if cells.null_count == len(cells):
            problem = f"{self.rows.title}: the column {name!r} has no valid, unambiguous time"
            raise SourceError(problem, hint="use ISO 8601, or " + hint, code="TypeMismatch")
        for other in (one for one in self._list_unlearned_times() if not self._find_reader(one)):
            self._add_column(other, cells.cast(pa.timestamp("us", "UTC")))
        times = RowHasher({name: cells}, len(cells)).read_seconds(name)
        return times, self._read_offsets(name, times)

    def _read_offsets(self, name: str, times: NDArray[np.float64]) -> NDArray[np.float64]:
        zone = self._pair[0].training.inherit_cells(self._source, name).timezone
        offsets, start = np.zeros(len(times)), 0
        for piece in self.rows.pieces:
            rows, start = slice(start, start + len(piece)), start + len(piece)
            cells = piece[name] if name in piece.schema.names else pa.chunked_array([], pa.null())
            offsets[rows] = find_offsets(cells, times[rows], zone)
        return offsets

    def _add_column(self, name: str, cells: pa.ChunkedArray) -> None:
        rows = self.rows
        pieces = rows.pieces.map(lambda one, at: one.append_column(name, cells.slice(at, len(one))))
        self.rows = replace(
            rows,
            pieces=rows.pieces.derive(pieces, self._stack),
            schema=rows.schema.append(pa.field(name, cells.type)),
        )

    def _find_erased(self) -> Mask:
        job, erased = self._job, np.zeros(self.rows.pieces.rows, dtype=bool)
        for subject in {find_subject_column(model.package) for model in self._pair}:
            if subject and self._find_reader(subject.name):
                erasures = load_erasures(job.base or ".") if job.erasures is None else job.erasures
                cells = self._read_column(subject.name, ColumnType.STRING)
                erased |= ErasedRows(erasures, subject.is_integer).find(cells.values)
        return erased

    def _is_own_source(self, model: ModelRows) -> bool:
        if model.project is None:
            return False
        then, now = model.project.source, self._source
        paths = {Path(join_address(self._job.base, one.path)).absolute() for one in (then, now)}
        is_same_zone = now.timezone in {None, then.timezone}
        return len(paths) == 1 and then.query == now.query and is_same_zone


def _find_view_time(model: ModelRows) -> str | None:
    """Return the column at whose time the model's views are computed, if they depend on one."""
    views = model.training.packaged_views
    if views and views.time and any(view.spec["time"] for view in views.views):
        return views.time.name
    return None


def _require_same_target(candidate: ModelRows, other: ModelRows) -> None:
    ours, theirs = (set(one.package.contract.classes) for one in (candidate, other))
    limits = {one.project.target.above for one in (candidate, other) if one.project} - {None}
    if len(limits) > 1 or ((ours or theirs) and ours.isdisjoint(theirs)):
        raise TargetError(
            f"the candidate and {other.role} predict different targets, so the same labels cannot"
            " judge both",
            hint="train both with the same `target`, or deploy the candidate under another name",
            code="DifferentTargets",
        )
