"""Four public tables, each split into training rows, later rows and live traffic."""

import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pandas as pd

ROOT: Final = Path(__file__).resolve().parents[2]
SCRATCH: Final = ROOT / "build" / "bench" / "gauntlet"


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
    group: str
    """A categorical column."""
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
    group="region",
)
DIAMONDS: Final = Dataset(
    name="diamonds",
    source=("ggplot2", "diamonds"),
    target="cut",
    is_regression=False,
    feature="table",
    group="color",
)
WAGES: Final = Dataset(
    name="wages",
    source=("AER", "CPS1988"),
    target="wage",
    is_regression=True,
    feature="experience",
    group="region",
)
DEMAND: Final = Dataset(
    name="demand",
    source=("fpp2", "elecdemand"),
    target="Demand",
    is_regression=True,
    feature="hour",
    group="WorkDay",
    has_time=True,
)


def read_parts(dataset: Dataset, seed: int) -> Parts:
    """Return a quarter of the rows for training, 40% as later rows, and the rest as traffic."""
    file = SCRATCH / "tables" / f"{dataset.name}.csv"
    if not file.exists():
        file.parent.mkdir(parents=True, exist_ok=True)
        script = ROOT / "bench" / "pipeline" / "public_table.py"
        uv = [str(ROOT / ".uv" / "bin" / "uv"), "run", "--quiet", "--python", sys.executable]
        subprocess.run([*uv, "--script", str(script), *dataset.source, str(file)], check=True)
    rows = pd.read_csv(file, true_values=["yes"], false_values=["no"])
    if dataset.has_time:  # the source is a half-hourly series without a time column
        times = pd.date_range("2014-01-01", periods=len(rows), freq="30min")
        rows = rows.assign(time=times.strftime("%Y-%m-%d %H:%M:%S"), hour=times.hour)
    else:
        rows = rows.sample(frac=1, random_state=seed, ignore_index=True)
    first, second = int(0.25 * len(rows)), int(0.65 * len(rows))
    return Parts(training=rows[:first], later=rows[first:second], live=rows[second:])
