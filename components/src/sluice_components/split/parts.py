"""Splits a table of any size: it labels each part, chooses the hold-out, and divides each part."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from sluice_core.text import format_count

from sluice_components.dataset import Dataset, write_frame
from sluice_components.engine.open_engine import open_engine
from sluice_components.engine.parts import (
    RowRange,
    divide_result,
    fetch_rows,
    map_parts,
    read_part,
    write_narrow,
    write_part,
)
from sluice_components.engine.protocol import Engine
from sluice_components.errors import LeakageError
from sluice_components.progress import report_progress
from sluice_components.project.engine import EngineSettings
from sluice_components.project.split import GroupedSplit, TemporalSplit
from sluice_components.split.draw import (
    draw_holdout,
    find_holdout_start,
    hash_owners,
    is_stratified,
)
from sluice_components.split.leakage import check_time_order
from sluice_components.split.reserve import drop_reserved
from sluice_components.split.sample import draw_sample
from sluice_components.split.strategies import refuse_empty_side
from sluice_components.split.target import (
    derive_target,
    refuse_empty_target,
    require_one_spelling,
    require_positive_class,
    require_two_classes,
)
from sluice_components.split_plan import SplitPlan, SplitReport, refuse_empty_window, select_window


@dataclass(frozen=True, slots=True, kw_only=True)
class _Rows:
    """A summary of the rows in some files."""

    files: tuple[str, ...] = ()
    rows: int
    targets: Counter[Any]
    """The rows of each class. For a numeric target, only the lowest and highest values."""
    times: tuple[pd.Timestamp, ...]
    """The earliest and latest time of each part."""


def split_parts(clean: Path, plan: SplitPlan, *, train: Path, holdout: Path) -> SplitReport:
    """Write the hold-out as parts, and the training rows that fit in memory as one file."""
    dataset = Dataset.open(clean)
    assert dataset.engine is not None, "only an engine writes parts"
    settings = EngineSettings.model_validate(dataset.engine)
    with open_engine(settings, holdout) as engine:
        parts = engine.share([str(part) for part in dataset.parts])
        task = _PartSplitter(plan=plan, folder=engine.scratch())
        whole, inside, labelled = _merge(map_parts(engine, "labelling", task.label, parts))
        _require_target(plan, whole, inside, labelled)
        engine.add_files("owners", labelled.files)
        report_progress("choosing the hold-out")
        if isinstance(plan.split, TemporalSplit):
            learned, held = _split_by_time(engine, task, parts, labelled)
        else:
            learned, held = _split_by_owner(engine, task, parts, labelled)
        for side, where in ((learned, "training data"), (held, "hold-out")):
            require_two_classes(side.targets, side.rows, plan.target, where)
        written = Dataset.create(holdout, held.files, dataset.engine).summarize()
        training = Dataset(parts=tuple(map(Path, learned.files)))
        fitted = write_frame(draw_sample(training.iter_frames, plan, settings), train)
    classes = sorted(labelled.targets) if plan.class_column else ()
    counts = {str(name): (learned.targets[name], held.targets[name]) for name in classes}
    return SplitReport(
        rows=whole.rows,
        outside_window=whole.rows - inside.rows,
        without_target=inside.rows - labelled.rows,
        in_gap=labelled.rows - learned.rows - held.rows,
        train=learned.rows,
        holdout=written.rows,
        classes={name: sides for name, sides in counts.items() if any(sides)},
        train_digest=fitted.digest,
        holdout_digest=written.digest,
        sampled=fitted.rows if fitted.rows < learned.rows else None,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _PartSplitter:
    """The tasks that run for each part."""

    plan: SplitPlan
    folder: Path

    def label(self, part: str) -> tuple[_Rows, ...]:
        """Summarize all rows, those in the window and the labelled ones, and write their owners."""
        plan, frame = self.plan, read_part(part)
        inside = select_window(frame, plan)
        labelled = derive_target(drop_reserved(inside, plan), plan.target)
        if isinstance(plan.split, TemporalSplit):
            file = write_narrow(labelled, [str(plan.time)], self.folder)
        else:
            classes = labelled[plan.target.name] if is_stratified(plan) else 0
            file = self._write_owners(labelled, classes)
        counted = (
            _Rows(rows=len(rows), targets=Counter(), times=self._find_times(rows))
            for rows in (frame, inside)
        )
        return *counted, self._summarize(labelled, file)

    def divide_by_time(self, item: tuple[str, pd.Timestamp]) -> tuple[_Rows, ...]:
        """Write the training rows and the hold-out, given the time at which it starts."""
        assert isinstance(self.plan.split, TemporalSplit)
        rows, start = self._read_labelled(item[0]), item[1]
        times = rows[str(self.plan.time)]
        return self._write_sides(rows[times < start - self.plan.split.gap], rows[times >= start])

    def divide_by_id(self, item: tuple[str, RowRange]) -> tuple[_Rows, ...]:
        """Write the training rows, the hold-out, and the side of each row's owner."""
        rows = self._read_labelled(item[0])
        held = item[1].contains(rows.index)
        sides = self._write_owners(rows, held.astype(np.int64))
        return *self._write_sides(rows[~held], rows[held]), self._summarize(rows[:0], sides)

    def _read_labelled(self, part: str) -> pd.DataFrame:
        inside = select_window(read_part(part), self.plan)
        return derive_target(drop_reserved(inside, self.plan), self.plan.target)

    def _write_owners(self, rows: pd.DataFrame, values: Any) -> str:
        owners = pd.DataFrame({"owner": hash_owners(rows, self.plan)}, index=rows.index)
        return write_narrow(owners.assign(value=values), ["owner", "value"], self.folder)

    def _write_sides(self, *sides: pd.DataFrame) -> tuple[_Rows, ...]:
        return tuple(self._summarize(rows, write_part(rows, self.folder)) for rows in sides)

    def _summarize(self, rows: pd.DataFrame, file: str) -> _Rows:
        values = rows[self.plan.target.name]
        if self.plan.class_column is None and len(rows):
            values = pd.Series([values.min(), values.max()])
        targets = Counter(values.value_counts().to_dict())
        return _Rows(files=(file,), rows=len(rows), targets=targets, times=self._find_times(rows))

    def _find_times(self, rows: pd.DataFrame) -> tuple[pd.Timestamp, ...]:
        if self.plan.time is None or rows.empty:
            return ()
        return rows[self.plan.time].min(), rows[self.plan.time].max()


def _merge(results: Iterable[Sequence[_Rows]]) -> list[_Rows]:
    """Combine the summaries that are at the same place in the result of each part."""
    return [
        _Rows(
            files=tuple(file for part in parts for file in part.files),
            rows=sum(part.rows for part in parts),
            targets=sum((part.targets for part in parts), Counter[Any]()),
            times=tuple(time for part in parts for time in part.times),
        )
        for parts in zip(*results, strict=True)
    ]


def _require_target(plan: SplitPlan, whole: _Rows, inside: _Rows, labelled: _Rows) -> None:
    if not inside.rows:
        raise refuse_empty_window(plan, pd.Series(whole.times))
    if not labelled.rows:
        raise refuse_empty_target(plan.target, inside.rows)
    require_one_spelling(labelled.targets, plan.target)
    require_positive_class(pd.DataFrame({plan.target.name: list(labelled.targets)}), plan.target)


def _split_by_time(
    engine: Engine, task: _PartSplitter, parts: list[str], labelled: _Rows
) -> tuple[_Rows, _Rows]:
    split = task.plan.split
    assert isinstance(split, TemporalSplit)
    start = find_holdout_start(engine, split, labelled.rows)
    items = [(part, start) for part in parts]
    learned, held = _merge(map_parts(engine, "splitting", task.divide_by_time, items))
    if not (learned.rows and held.rows):
        raise refuse_empty_side(split, start, (learned.rows, held.rows), pd.Series(labelled.times))
    # Rows with different times are different rows, so this also shows that none is shared.
    check_time_order(
        pd.Series(learned.times, name=task.plan.time), pd.Series(held.times), split.gap
    )
    return learned, held


def _split_by_owner(
    engine: Engine, task: _PartSplitter, parts: list[str], labelled: _Rows
) -> tuple[_Rows, _Rows]:
    ranges = divide_result(draw_holdout(engine, task.plan, labelled.targets), parts)
    items = list(zip(parts, ranges, strict=True))
    learned, held, sides = _merge(map_parts(engine, "splitting", task.divide_by_id, items))
    report_progress("checking for leakage")
    engine.add_files("sides", sides.files)
    ((shared,),) = fetch_rows(
        engine,
        "SELECT COUNT(*) FROM sides WHERE c1 = 0 AND c0 IN (SELECT c0 FROM sides WHERE c1 = 1)",
    )
    if shared:
        is_grouped = isinstance(task.plan.split, GroupedSplit)
        raise LeakageError(
            f"data leakage: the hold-out contains {'the group' if is_grouped else 'a copy'} of"
            f" {format_count(shared, 'training row')}",
            hint="check that all workers of the engine read the same files, and train again",
            code="GroupOverlap" if is_grouped else "HoldoutOverlap",
        )
    return learned, held
