"""Four public tables, each split into training rows, later rows and live traffic."""

import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pandas as pd

ROOT: Final = Path(__file__).resolve().parents[3]
SCRATCH: Final = ROOT / "build" / "bench" / "gauntlet"
TRAINING_ROWS, LATER_ROWS, LIVE_ROWS = 2000, 7000, 12000
"""Stable learns from few rows, so that a model with more rows is measurably better."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Dataset:
    """A table from Rdatasets, and the columns that the candidates change."""

    name: str
    source: tuple[str, str]
    """The R package and the item in it."""
    target: str
    is_regression: bool
    feature: str
    """A numeric column that matters to the prediction."""
    slice_column: str = ""
    """A categorical column that is added to the drafted project as `slices`."""
    has_time: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Parts:
    """Disjoint rows of a dataset, in the order of time if it has one."""

    training: pd.DataFrame
    later: pd.DataFrame
    live: pd.DataFrame


INSURANCE: Final = Dataset(
    name="insurance",
    source=("Ecdat", "HI"),
    target="whi",
    is_regression=False,
    feature="whrswk",
)
DIAMONDS: Final = Dataset(
    name="diamonds",
    source=("ggplot2", "diamonds"),
    target="cut",
    is_regression=False,
    feature="table",
    slice_column="color",
)
WAGES: Final = Dataset(
    name="wages",
    source=("AER", "CPS1988"),
    target="wage",
    is_regression=True,
    feature="experience",
)
DEMAND: Final = Dataset(
    name="demand",
    source=("fpp2", "elecdemand"),
    target="Demand",
    is_regression=True,
    feature="hour",
    has_time=True,
)


def read_parts(dataset: Dataset, seed: int) -> Parts:
    """Split a table at random, or in the order of time if it has a time column."""
    file = SCRATCH / "tables" / f"{dataset.name}.csv"
    if not file.exists():
        file.parent.mkdir(parents=True, exist_ok=True)
        script = ROOT / "tools" / "bench" / "pipeline" / "public_table.py"
        uv = [str(ROOT / ".uv" / "bin" / "uv"), "run", "--quiet", "--python", sys.executable]
        subprocess.run([*uv, "--script", str(script), *dataset.source, str(file)], check=True)
    rows = pd.read_csv(file, true_values=["yes"], false_values=["no"])
    if dataset.has_time:  # the source is a half-hourly series without a time column
        times = pd.date_range("2014-01-01", periods=len(rows), freq="30min")
        rows = rows.assign(time=times.strftime("%Y-%m-%d %H:%M:%S"), hour=times.hour)
        first, second = int(0.25 * len(rows)), int(0.65 * len(rows))
    else:
        rows = rows.sample(frac=1, random_state=seed, ignore_index=True)
        first, second = TRAINING_ROWS, TRAINING_ROWS + LATER_ROWS
    return Parts(training=rows[:first], later=rows[first:second], live=rows[second:][:LIVE_ROWS])


def shift_level(dataset: Dataset, parts: Parts) -> Parts:
    """Raise the target by half in the newest 15% of the known rows, and in all live rows."""
    start = len(parts.later) - int(0.15 * (len(parts.training) + len(parts.later)))

    def shift(rows: pd.DataFrame) -> pd.DataFrame:
        return rows.assign(**{dataset.target: 1.5 * rows[dataset.target]})

    later = pd.concat([parts.later[:start], shift(parts.later[start:])])
    return Parts(training=parts.training, later=later, live=shift(parts.live))
