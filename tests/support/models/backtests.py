"""Rows, models and jobs for the tests of backtest scoring."""

import shutil
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_components.backtest.scoring import BacktestJob, score_table
from sluice_components.project.source import Source
from sluice_package.package import ModelPackage
from sluice_package.seal import seal

from support.models.stages import build_project, run_stages

NOW = datetime(2025, 1, 1, tzinfo=UTC)
IN_CANDIDATE = "in the candidate's training data"
MAYBE_IN_CANDIDATE = "that cannot be told apart from the candidate's training data"


def _build_rows(count: int) -> pd.DataFrame:
    random = np.random.default_rng(1)
    rows = pd.DataFrame(random.normal(0, 3, (count, 4)), columns=list("abcd"))
    return rows.assign(
        id=np.arange(count) + 10**12,
        shop=np.arange(count) % 100,
        plan=random.choice(["basic", "plus", "pro"], count),
        at=pd.date_range("2024-01-01", periods=count, freq="h"),
        y=np.where(rows["a"] + random.normal(0, 2, count) > 0, "Yes", "No"),
    )


ROWS = _build_rows(1000)
OLD, NEW = ROWS[:600], ROWS[600:]


def train(
    folder: Path, rows: pd.DataFrame = OLD, columns: Any = None, **sections: Any
) -> ModelPackage:
    """Train a refitted model. `columns` has additional schema keys by column."""
    schema = [
        {"name": one.name, "type": one.type} | (columns or {}).get(one.name, {})
        for one in build_project(rows, "y").columns
    ]
    project = build_project(rows, "y", **{"refit": True, "schema": schema} | sections)
    return run_stages(project, rows, folder)


def build_job(candidate: ModelPackage, **keys: Any) -> BacktestJob:
    """Return a job in the candidate's project folder. By default, stable is the same model."""
    defaults = {"stable": candidate, "now": NOW, "base": str(candidate.folder.parent)}
    return BacktestJob(candidate=candidate, **defaults | keys)


def score(candidate: ModelPackage, rows: pd.DataFrame, **keys: Any) -> ScoredRows:
    """Score the rows as a CSV file."""
    rows.to_csv(candidate.folder.parent / "table.csv", index=False)
    return score_table(build_job(candidate, **keys), Source(path="table.csv"))


def copy_without(package: ModelPackage, to: Path, *files: str, **parts: Any) -> ModelPackage:
    """Seal a copy of a package that lacks some files, or has other parts."""
    shutil.copytree(package.folder, to)
    for file in (*files, "manifest.json"):
        (to / file).unlink()
    names = ("contract", "profile", "lineage", "metrics", "card")
    seal(to, **{name: getattr(package, name) for name in names} | parts)
    return ModelPackage.open(to)
