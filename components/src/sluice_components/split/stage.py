"""The split step: apply the window, derive the target, split, check for leakage and write."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pandas as pd

from sluice_components.dataset import Dataset, TableSummary, read_frame, write_frame
from sluice_components.project.split import GroupedSplit, RandomSplit, TemporalSplit
from sluice_components.split.leakage import check_leakage
from sluice_components.split.reserve import drop_reserved, locate_reserve
from sluice_components.split.strategies import (
    RowSplit,
    split_by_owner,
    split_by_time,
    split_stratified,
)
from sluice_components.split.target import (
    add_target,
    require_one_spelling,
    require_positive_class,
    require_two_classes,
)
from sluice_components.split_plan import (
    SplitPlan,
    SplitReport,
    parse_plan,
    refuse_empty_window,
    select_window,
)
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]


def split(clean: Path, plan: SplitPlan, *, train: Path, holdout: Path) -> SplitReport:
    """Write the training rows and the hold-out with the target column, keeping row order.

    Deterministic: the same table and plan give the same digests. A table of parts is split by the
    engine that wrote it, and its training rows are reduced to a sample if they do not fit.

    Raises:
        TargetError: The target is missing, or has a single class in one of the parts.
        LeakageError: The parts overlap, or one of them is empty.
    """
    plan, reserved = locate_reserve(Dataset.open(clean), plan)
    if Dataset.open(clean).engine is not None:
        from sluice_components.split.parts import split_parts  # noqa: PLC0415 - slow

        return split_parts(clean, plan, train=train, holdout=holdout).count_reserve(reserved)
    frame = read_frame(clean)
    inside = _select_window(frame, plan)
    labelled = add_target(drop_reserved(inside, plan), plan.target)
    require_one_spelling(
        labelled[plan.class_column].unique() if plan.class_column else (), plan.target
    )
    require_positive_class(labelled, plan.target)
    row_split = _choose_rows(labelled, plan)
    parts = _split_frame(labelled, row_split, plan)
    summaries = write_frame(parts[0], train), write_frame(parts[1], holdout)
    classes = {} if plan.class_column is None else _count_classes(parts, plan.target.name)
    return _build_report((frame, inside, labelled), parts, summaries, classes).count_reserve(
        reserved
    )


@report_permanent_failure()
def split_plain(clean: str, plan: Plain, train: str, holdout: str) -> dict[str, Any]:
    """Run `split` with plain pipeline arguments. `plan` holds the project's sections by key."""
    found = split(Path(clean), parse_plan(plan), train=Path(train), holdout=Path(holdout))
    return found.as_dict()


def select_labelled(frame: pd.DataFrame, plan: SplitPlan) -> pd.DataFrame:
    """Return the unreserved rows in the window that have a target, with the target column."""
    return add_target(drop_reserved(_select_window(frame, plan), plan), plan.target)


def _select_window(frame: pd.DataFrame, plan: SplitPlan) -> pd.DataFrame:
    inside = select_window(frame, plan)
    if inside.empty and plan.window is not None and plan.time is not None:
        raise refuse_empty_window(plan, frame[plan.time])
    return inside


def _choose_rows(frame: pd.DataFrame, plan: SplitPlan) -> RowSplit:
    if isinstance(plan.split, TemporalSplit):
        assert plan.time is not None, "a project with a temporal split has a time column"
        return split_by_time(frame[plan.time], plan.split)
    if plan.split.portable:
        from sluice_components.split.draw import draw_in_memory  # noqa: PLC0415 - slow

        return draw_in_memory(frame, plan)
    classes = plan.class_column
    if isinstance(plan.split, GroupedSplit):
        return split_by_owner(frame, classes, plan.split, plan.seed)
    if isinstance(plan.split, RandomSplit):
        classes = None
    return split_stratified(frame, classes, plan.split, plan.seed)


def _split_frame(
    frame: pd.DataFrame, row_split: RowSplit, plan: SplitPlan
) -> tuple[pd.DataFrame, pd.DataFrame]:
    train, holdout = frame[row_split.train], frame[row_split.holdout]
    if isinstance(plan.split, TemporalSplit):
        check_leakage(train, holdout, time=plan.time, gap=plan.split.gap)
    else:
        by = plan.split.by if isinstance(plan.split, GroupedSplit) else ()
        check_leakage(train, holdout, by=by)
    for side, where in ((train, "training data"), (holdout, "hold-out")):
        require_two_classes(side[plan.target.name].unique(), len(side), plan.target, where)
    return train, holdout


def _count_classes(
    parts: tuple[pd.DataFrame, pd.DataFrame], target: str
) -> dict[str, tuple[int, int]]:
    train, holdout = (part[target].value_counts() for part in parts)
    classes = sorted({*train.index, *holdout.index})
    return {str(c): (int(train.get(c, 0)), int(holdout.get(c, 0))) for c in classes}


def _build_report(
    stations: tuple[pd.DataFrame, pd.DataFrame, pd.DataFrame],
    parts: tuple[pd.DataFrame, pd.DataFrame],
    summaries: tuple[TableSummary, TableSummary],
    classes: Mapping[str, tuple[int, int]],
) -> SplitReport:
    rows, inside, labelled = (len(frame) for frame in stations)
    return SplitReport(
        rows=rows,
        outside_window=rows - inside,
        without_target=inside - labelled,
        in_gap=labelled - len(parts[0]) - len(parts[1]),
        train=summaries[0].rows,
        holdout=summaries[1].rows,
        classes=classes,
        train_digest=summaries[0].digest,
        holdout_digest=summaries[1].digest,
    )
