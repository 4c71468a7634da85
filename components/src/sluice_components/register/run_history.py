"""Reads the runs that `mlflow_run` logged, newest first."""

import contextlib
import json
import re
import sqlite3
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from sluice_components.register.mlflow_run import (
    ACCEPTED_TAG,
    PARENT_TAG,
    REFUSALS_TAG,
    TRIALS_TAG,
)
from sluice_components.registry import DIGEST_TAG

MOST_RUNS: Final = 1000
"""Maximum number of runs to read, newest first. MLflow returns this many in one call."""
_MOST_TRIALS: Final = 5000
_MOST_METRICS: Final = 3
_DEMAND: Final = re.compile(r"acceptance\.\d+\.metric")
"""Matches the parameters that name the project's acceptance metrics."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingRun:
    """A run that reached the registration step, whether or not a model was registered."""

    id: str
    began: datetime
    model: str
    """Name in the registry."""
    version: str
    """Empty if none was registered."""
    accepted: bool
    refusals: str
    """The failed rules."""
    tags: Mapping[str, str]
    parameters: Mapping[str, str]
    metrics: Mapping[str, float]
    rows: Mapping[str, int]
    """Row counts by dataset, such as `training` and `holdout`."""
    trials: int
    """Number of search trials, or 0 without a search."""

    @property
    def main_metrics(self) -> dict[str, float]:
        """The project's acceptance metrics or, if it has none, the first few metrics."""
        demanded = [text for name, text in self.parameters.items() if _DEMAND.fullmatch(name)]
        whole = [name for name in self.metrics if "/" not in name and not name.endswith("_rows")]
        names = [name for name in dict.fromkeys(demanded) if name in self.metrics] or whole
        return {name: self.metrics[name] for name in names[:_MOST_METRICS]}

    @property
    def outcome(self) -> str:
        """Whether the model was accepted."""
        if not self.accepted:
            return "no"
        return "yes" if self.version else "yes, but it was not registered"


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialRun:
    """One trial of a hyperparameter search."""

    rank: int
    estimator: str
    parameters: Mapping[str, str]
    metrics: Mapping[str, float]
    """The search metric. Empty if the trial failed."""


def read_runs(client: Any) -> list[TrainingRun]:
    """Return the training runs of a store, newest first, excluding search trials."""
    models = {one.experiment_id: one.name for one in client.search_experiments()}
    # A copy of a version has the same run, so the oldest version of the run's own model applies.
    newest_first = client.search_model_versions(order_by=["version_number DESC"])
    versions = {(one.name, one.run_id): str(one.version) for one in newest_first}
    found = client.search_runs(
        [*models],
        filter_string=f"tags.`{DIGEST_TAG}` LIKE '%'",
        order_by=["attributes.start_time DESC"],
        max_results=MOST_RUNS,
    )
    named = ((run, models[run.info.experiment_id]) for run in found)
    return [_to_run(run, name, versions.get((name, run.info.run_id), "")) for run, name in named]


def read_trials(client: Any, run: str) -> list[TrialRun]:
    """Return the search trials of a run, best first."""
    found = client.search_runs(
        [client.get_run(run).info.experiment_id],
        filter_string=f"tags.`{PARENT_TAG}` = '{run}'",
        max_results=_MOST_TRIALS,
    )
    return sorted(map(_to_trial, found), key=lambda trial: trial.rank)


def read_run_ids(store: Path) -> list[str]:
    """Return the run IDs in a SQLite store, newest first, fast enough for shell completion.

    Raises:
        sqlite3.Error: There is no store, or it cannot be read.
    """
    return _read_column(
        store,
        "SELECT run_uuid FROM runs JOIN tags USING (run_uuid)"
        " WHERE lifecycle_stage = 'active' AND key = ? ORDER BY start_time DESC",
        DIGEST_TAG,
    )


def read_versions(store: Path) -> list[str]:
    """Return all versions in a SQLite store as `churn/3`, newest first, for shell completion.

    Raises:
        sqlite3.Error: There is no store, or it cannot be read.
    """
    return _read_column(
        store,
        "SELECT name || '/' || version FROM model_versions"
        " WHERE current_stage <> 'Deleted_Internal' ORDER BY creation_time DESC",
    )


def _read_column(store: Path, chosen: str, *values: str) -> list[str]:
    address = f"{store.absolute().as_uri()}?mode=ro"
    with contextlib.closing(sqlite3.connect(address, uri=True)) as database:
        return [value for (value,) in database.execute(chosen, values)]


def _to_run(run: Any, model: str, version: str) -> TrainingRun:
    tags = dict(run.data.tags)
    return TrainingRun(
        id=run.info.run_id,
        began=datetime.fromtimestamp(run.info.start_time / 1000, tz=UTC),
        model=model,
        version=version,
        accepted=tags.get(ACCEPTED_TAG) == "true",
        refusals=tags.get(REFUSALS_TAG, ""),
        tags=tags,
        parameters=dict(run.data.params),
        metrics=dict(run.data.metrics),
        rows={
            one.dataset.name: json.loads(one.dataset.profile)["num_rows"]
            for one in run.inputs.dataset_inputs
        },
        trials=int(tags.get(TRIALS_TAG, 0)),
    )


def _to_trial(run: Any) -> TrialRun:
    """Parse a trial run, named like `trial 3` with parameters like `estimator.parameters.C`."""
    values = dict(run.data.params)
    return TrialRun(
        rank=int(run.info.run_name.rpartition(" ")[2]),
        estimator=values.pop("estimator.class", ""),
        parameters={name.removeprefix("estimator.parameters."): v for name, v in values.items()},
        metrics=dict(run.data.metrics),
    )
