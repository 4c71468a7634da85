"""The MLflow run that records each pipeline run, and the history of these runs."""

import contextlib
import json
import posixpath
import re
import sqlite3
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Any, Final

from sluice_package.package import ModelPackage

from sluice_components.environment import digest_json
from sluice_components.evaluation_report import Evaluation, Search, round_metrics
from sluice_components.registry import DIGEST_TAG
from sluice_components.serving_report import ServingReport

ACCEPTED_TAG: Final = "sluice.accepted"
REFUSALS_TAG: Final = "sluice.refusals"
"""Tag that lists the failed rules. It is set only on rejected runs."""
LIBRARIES_TAG: Final = "sluice.libraries"
TRIALS_TAG: Final = "sluice.trials"
"""Tag with the number of search trials. Each trial is logged as its own run."""
PARENT_TAG: Final = "mlflow.parentRunId"
LONGEST_VALUE: Final = 500
"""Maximum length of a parameter or tag value that the MLflow UI shows."""
MOST_PARAMETERS: Final = 1000
"""Maximum number of parameters per run that the MLflow UI still shows quickly."""
LONGEST_KEY: Final = 200
"""Maximum key length. It is below MLflow's limit because per-class metrics add a prefix."""
_SOURCE: Final = "features.function.source"
_INVALID: Final = re.compile(r"[^/\w.\- :]")
LONGEST_DIGEST: Final = 36
"""Maximum length of a dataset digest in MLflow."""

MOST_RUNS: Final = 1000
"""Maximum number of runs to read, newest first. MLflow returns this many in one call."""
_MOST_TRIALS: Final = 5000
_MOST_METRICS: Final = 3
_DEMAND: Final = re.compile(r"acceptance\.\d+\.metric")
"""Matches the parameters that name the project's acceptance metrics."""


def build_tags(package: ModelPackage) -> dict[str, str]:
    """Return tags with the digests of the package and its inputs, omitting empty values."""
    lineage = package.lineage
    tags = {
        DIGEST_TAG: package.digest,
        "sluice.task": "classification" if package.contract.classes else "regression",
        "sluice.data.raw": lineage["data"]["raw"],
        "sluice.data.training": lineage["data"].get("training"),
        "sluice.data.holdout": lineage["data"].get("holdout"),
        "sluice.data.refit": lineage["data"].get("refit"),
        "sluice.refit": "true" if "refit" in lineage["data"] else None,
        "sluice.code": lineage["code"]["digest"],
        "sluice.parameters": lineage["parameters"]["digest"],
        "sluice.environment": lineage["environment"]["digest"],
        "sluice.imported": lineage.get("import", {}).get("source"),
        "mlflow.source.git.commit": lineage["code"]["commit"],
    }
    return {name: value for name, value in tags.items() if value}


def flatten_parameters(package: ModelPackage) -> dict[str, str]:
    """Return the project as flat parameters, such as `estimator.class` and `split.holdout`."""
    values = package.lineage["parameters"]["values"]
    found = [
        # For source code, a digest is enough to compare two runs.
        (name, digest_json(text) if name == _SOURCE else text)
        for name, text in _flatten("", values)
        if text
    ]
    # Schema columns go last, so they are truncated first. The package has all of them.
    flat = sorted(found, key=lambda item: item[0].startswith("schema."))[:MOST_PARAMETERS]
    return dict(_clean_parameters(flat))


def _clean_parameters(found: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Make keys valid and truncate values for MLflow. Keys can contain arbitrary class names."""
    names, texts = zip(*found, strict=True)
    return zip(make_valid_keys(names), (text[:LONGEST_VALUE] for text in texts), strict=True)


def collect_metrics(found: Evaluation) -> dict[str, float]:
    """Return all metrics, plus the precision and recall of each class."""
    names = make_valid_keys([_metric_key(one.name) for one in found.per_class])
    per_class = {
        f"{kind}/{name}": value
        for name, one in zip(names, found.per_class, strict=True)
        for kind, value in (("precision", one.precision), ("recall", one.recall))
    }
    return {**found.metrics, **per_class, "holdout_rows": float(found.rows)}


def make_valid_keys(names: Sequence[str]) -> list[str]:
    """Return unique MLflow keys: normalized relative paths of letters, digits and `_-. :/`.

    Source: MLflow 3.17, `_validate_param_name`
    """
    keys: dict[str, None] = {}
    for name in names:
        key = _make_valid_key(name)
        numbered = (f"{key[: LONGEST_KEY - 6]}_{number}" for number in count(2))
        keys[key if key not in keys else next(n for n in numbered if n not in keys)] = None
    return list(keys)


def _make_valid_key(name: str) -> str:
    key = _INVALID.sub("_", name)[:LONGEST_KEY]
    is_plain = posixpath.normpath(key) == key and not key.startswith(("/", "..")) and key != "."
    return key if is_plain else re.sub(r"[/.]", "_", key)


def name_run(digest: str) -> str:
    """Return the name of the run that records a package."""
    return digest.removeprefix("sha256:")[:12]


@contextmanager
def open_run(
    client: Any, experiment: str, name: str, parent: str = "", *, outcome: str = "FINISHED"
) -> Iterator[str]:
    """Yield the ID of a new run and end it with the block, because MLflow does not."""
    tags = {PARENT_TAG: parent} if parent else {}
    run = str(client.create_run(experiment, run_name=name, tags=tags).info.run_id)
    try:
        yield run
    except BaseException as error:
        with suppress(Exception):  # the original error is more informative
            client.set_terminated(run, "FAILED" if isinstance(error, Exception) else "KILLED")
        raise
    client.set_terminated(run, outcome)


def log_run(
    client: Any, experiment: str, run: str, package: ModelPackage, found: Evaluation
) -> None:
    """Log the run in two calls, regardless of the number of metrics."""
    from mlflow.entities import Metric, Param, RunTag  # noqa: PLC0415 - slow, and only here

    tags = build_tags(package) | _build_run_tags(package, found)
    now = int(time.time() * 1000)
    client.log_batch(
        run,
        metrics=[Metric(n, v, now, 0) for n, v in round_metrics(collect_metrics(found)).items()],
        params=[Param(n, v) for n, v in flatten_parameters(package).items()],
        tags=[RunTag(n, v) for n, v in tags.items()],
    )
    client.log_inputs(run, datasets=_datasets(package.lineage["data"]))
    if found.search is not None:
        _log_trials(client, experiment, run, found.search)


def log_import(client: Any, run: str, package: ModelPackage) -> None:
    """Log the run of an imported model, which has no evaluation."""
    from mlflow.entities import Metric, RunTag  # noqa: PLC0415 - slow, and only here

    now, tags = int(time.time() * 1000), build_tags(package) | {ACCEPTED_TAG: "true"}
    metrics = [Metric(n, v, now, 0) for n, v in package.metrics.get("metrics", {}).items()]
    client.log_batch(run, metrics=metrics, tags=[RunTag(n, v) for n, v in tags.items()])


def log_serving(client: Any, run: str, serving: ServingReport) -> None:
    """Log a serving test to a run. MLflow keeps earlier results as metric history."""
    from mlflow.entities import Metric, RunTag  # noqa: PLC0415 - slow, and only here

    now, refusals = int(time.time() * 1000), "; ".join(serving.refusals)[:LONGEST_VALUE]
    client.log_batch(
        run,
        metrics=[Metric(n, v, now, 0) for n, v in round_metrics(serving.metrics).items()],
        tags=[RunTag(ACCEPTED_TAG, "false"), RunTag(REFUSALS_TAG, refusals)] if refusals else [],
    )


def _log_trials(client: Any, experiment: str, parent: str, search: Search) -> None:
    """Log each trial as a child run of the model's run."""
    from mlflow.entities import Metric, Param  # noqa: PLC0415 - slow, and only here

    now = int(time.time() * 1000)
    for rank, trial in enumerate(search.trials, 1):
        values = {"estimator": {"class": trial.estimator, "parameters": trial.parameters}}
        metrics = [] if trial.value is None else [Metric(search.metric, trial.value, now, 0)]
        params = [Param(name, text) for name, text in _clean_parameters(_flatten("", values))]
        outcome = "FAILED" if trial.error else "FINISHED"
        with open_run(client, experiment, f"trial {rank}", parent, outcome=outcome) as run:
            client.log_batch(run, metrics=metrics, params=params)


def _build_run_tags(package: ModelPackage, found: Evaluation) -> dict[str, str]:
    """Return human-readable tags for acceptance, libraries, trial count and failed rules."""
    environment = package.lineage["environment"]
    libraries = f"Python {environment['python']}, {', '.join(environment['requirements'])}"
    tags = {ACCEPTED_TAG: str(found.accepted).lower(), LIBRARIES_TAG: libraries[:LONGEST_VALUE]}
    if found.search is not None:
        tags[TRIALS_TAG] = str(len(found.search.trials))
    refusals = "; ".join(found.refusals)[:LONGEST_VALUE]
    return tags | ({REFUSALS_TAG: refusals} if refusals else {})


def _datasets(data: Mapping[str, Any]) -> list[Any]:
    from mlflow.entities import Dataset, DatasetInput, InputTag  # noqa: PLC0415

    return [
        DatasetInput(
            dataset=Dataset(
                name=part,
                digest=data[part].removeprefix("sha256:")[:LONGEST_DIGEST],
                source_type="sluice",
                source=f'{{"digest": "{data[part]}"}}',
                profile=f'{{"num_rows": {data[f"{part}_rows"]}}}',
            ),
            tags=[InputTag(key="mlflow.data.context", value=part)],
        )
        for part in ("training", "holdout", "refit")
        if part in data
    ]


def _flatten(prefix: str, value: Any) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping):
        for name, inner in value.items():
            yield from _flatten(f"{prefix}.{name}" if prefix else str(name), inner)
    elif isinstance(value, list) and any(isinstance(item, Mapping) for item in value):
        for position, inner in enumerate(value):
            yield from _flatten(f"{prefix}.{position}", inner)
    elif isinstance(value, list):
        yield prefix, ", ".join(str(item) for item in value)
    else:
        yield prefix, str(value)


def _metric_key(name: str) -> str:
    """Sanitize a class name for use in an MLflow metric name."""
    return "".join(c if c.isascii() and (c.isalnum() or c in "_-. ") else "_" for c in name)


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
