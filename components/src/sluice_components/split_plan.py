"""The settings of a split, the rows that they select, and the report of the result."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

import pandas as pd
from pydantic import TypeAdapter

from sluice_components.errors import SourceError
from sluice_components.parameter import unpack
from sluice_components.project.config import Window
from sluice_components.project.split import Reserve, Split
from sluice_components.project.target import Target, Task

Plain = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class SplitPlan:
    """A project's settings for row selection, the target and the hold-out."""

    split: Split
    target: Target
    time: str | None = None
    window: Window | None = None
    seed: int = 0
    sample: int | None = None
    """The maximum number of rows in a fit on a table of parts. None uses as many as fit."""
    reserve: Reserve | None = None
    """The reserve, with `Project.reserve_key` as its `by`."""
    has_reserve_id: bool = False
    reserve_start: pd.Timestamp | None = None
    """The time of the first reserved row, if the newest rows are reserved."""

    @property
    def class_column(self) -> str | None:
        """The name of the target, or None if it is numeric."""
        return None if self.target.task is Task.REGRESSION else self.target.name


@dataclass(frozen=True, slots=True, kw_only=True)
class SplitReport:
    """Row counts for the split of the clean table. Every row is counted once."""

    rows: int
    outside_window: int
    without_target: int
    in_gap: int
    train: int
    holdout: int
    classes: Mapping[str, tuple[int, int]]
    """The training and hold-out row counts of each class. Empty for regression."""
    train_digest: str
    holdout_digest: str
    sampled: int | None = None
    """The training rows that were written, if they are only a sample."""
    reserved: int | None = None

    def __post_init__(self) -> None:
        parts = self.outside_window + self.without_target + self.in_gap + self.train + self.holdout
        parts += self.reserved or 0
        assert self.rows == parts, "the split changed the number of rows"

    def count_reserve(self, rows: int) -> "SplitReport":
        """Return the report with the reserved rows, which the split counted as unlabelled."""
        return replace(self, without_target=self.without_target - rows, reserved=rows or None)

    def as_dict(self) -> dict[str, Any]:
        """Return the report as plain values, for JSON and for artifact metadata."""
        return asdict(self)


def parse_plan(plan: Plain) -> SplitPlan:
    """Read the plan from its pipeline parameter."""
    plan = unpack(plan)
    return SplitPlan(
        split=TypeAdapter[Split](Split).validate_python(plan["split"]),
        target=Target.model_validate(plan["target"]),
        time=plan.get("time") or None,
        window=Window.model_validate(plan["window"]) if plan.get("window") else None,
        seed=int(plan.get("seed", 0)),
        sample=int(plan["sample"]) if "sample" in plan else None,
        reserve=Reserve.model_validate(plan["reserve"]) if "reserve" in plan else None,
        has_reserve_id=bool(plan.get("has_reserve_id")),
    )


def select_window(frame: pd.DataFrame, plan: SplitPlan) -> pd.DataFrame:
    """Return the rows in the project's window."""
    if plan.window is None or plan.time is None:
        return frame
    times, window = frame[plan.time], plan.window
    inside = pd.Series(data=True, index=frame.index)
    if window.start is not None:
        inside &= times >= window.start
    if window.end is not None:
        inside &= times < window.end
    return frame[inside]


def refuse_empty_window(plan: SplitPlan, times: "pd.Series[Any]") -> SourceError:
    """Return the error for a window that contains none of the times."""
    assert plan.window is not None, "only a window excludes rows"
    return SourceError(
        f"no rows are in the window from {plan.window.start} to {plan.window.end}: the column"
        f" {plan.time!r} ranges from {times.min()} to {times.max()}",
        hint="change `window`",
        code="EmptyWindow",
    )
