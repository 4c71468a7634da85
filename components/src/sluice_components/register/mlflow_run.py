"""One MLflow run per pipeline run: what was run, on what, with which parameters, to which end."""

import posixpath
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from typing import Any, Final

from sluice_package.package import ModelPackage

from sluice_components.environment import digest_json
from sluice_components.evaluation_report import Evaluation, Search, round_metrics
from sluice_components.registry import DIGEST_TAG
from sluice_components.serving_report import ServingReport

ACCEPTED_TAG: Final = "sluice.accepted"
REFUSALS_TAG: Final = "sluice.refusals"
"""Which rules were not met; on runs without a version alone."""
LIBRARIES_TAG: Final = "sluice.libraries"
TRIALS_TAG: Final = "sluice.trials"
"""How many estimators a search has tried; each is a run of its own."""
PARENT_TAG: Final = "mlflow.parentRunId"
LONGEST_VALUE: Final = 500
"""Characters of a parameter or tag that MLflow's pages show."""
MOST_PARAMETERS: Final = 1000
"""Parameters of a run that MLflow's pages still show quickly."""
LONGEST_KEY: Final = 200
"""Characters of a key, less than MLflow allows: metrics of classes get a word before it."""
_SOURCE: Final = "features.function.source"
_INVALID: Final = re.compile(r"[^/\w.\- :]")
LONGEST_DIGEST: Final = 36
"""Characters of a data set's digest that MLflow stores."""


def build_tags(package: ModelPackage) -> dict[str, str]:
    """Digests of the package and of everything that it came from; no tag is empty."""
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
    """The project as flat parameters: `estimator.class`, `split.holdout`, `features.numeric`."""
    values = package.lineage["parameters"]["values"]
    found = [
        # of code its digest says whether two runs had the same
        (name, digest_json(text) if name == _SOURCE else text)
        for name, text in _flatten("", values)
        if text
    ]
    # columns last: of a table with thousands, the package knows the rest
    flat = sorted(found, key=lambda item: item[0].startswith("schema."))[:MOST_PARAMETERS]
    return dict(_clean_parameters(flat))


def _clean_parameters(found: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """As MLflow takes and shows them: weights of classes have the names of these."""
    names, texts = zip(*found, strict=True)
    return zip(make_valid_keys(names), (text[:LONGEST_VALUE] for text in texts), strict=True)


def collect_metrics(found: Evaluation) -> dict[str, float]:
    """Every metric, and precision and recall of each class."""
    names = make_valid_keys([_metric_key(one.name) for one in found.per_class])
    per_class = {
        f"{kind}/{name}": value
        for name, one in zip(names, found.per_class, strict=True)
        for kind, value in (("precision", one.precision), ("recall", one.recall))
    }
    return {**found.metrics, **per_class, "holdout_rows": float(found.rows)}


def make_valid_keys(names: Sequence[str]) -> list[str]:
    """The names as MLflow takes them: letters, digits and `_-. :/`, a plain path, each once.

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


@contextmanager
def open_run(
    client: Any, experiment: str, name: str, parent: str = "", *, outcome: str = "FINISHED"
) -> Iterator[str]:
    """The id of a new run that ends with the block, for MLflow ends none by itself."""
    tags = {PARENT_TAG: parent} if parent else {}
    run = str(client.create_run(experiment, run_name=name, tags=tags).info.run_id)
    try:
        yield run
    except BaseException as wrong:
        with suppress(Exception):  # the first error says more
            client.set_terminated(run, "FAILED" if isinstance(wrong, Exception) else "KILLED")
        raise
    client.set_terminated(run, outcome)


def log_run(
    client: Any, experiment: str, run: str, package: ModelPackage, found: Evaluation
) -> None:
    """Write the run in two calls, whatever the number of metrics."""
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
    """Write the run of a model that was trained elsewhere, and so has no evaluation."""
    from mlflow.entities import Metric, RunTag  # noqa: PLC0415 - slow, and only here

    now, tags = int(time.time() * 1000), build_tags(package) | {ACCEPTED_TAG: "true"}
    metrics = [Metric(n, v, now, 0) for n, v in package.metrics.get("metrics", {}).items()]
    client.log_batch(run, metrics=metrics, tags=[RunTag(n, v) for n, v in tags.items()])


def log_serving(client: Any, run: str, serving: ServingReport) -> None:
    """Add a serving test to a run; MLflow keeps the figures of earlier ones as their history."""
    from mlflow.entities import Metric, RunTag  # noqa: PLC0415 - slow, and only here

    now, refusals = int(time.time() * 1000), "; ".join(serving.refusals)[:LONGEST_VALUE]
    client.log_batch(
        run,
        metrics=[Metric(n, v, now, 0) for n, v in round_metrics(serving.metrics).items()],
        tags=[RunTag(ACCEPTED_TAG, "false"), RunTag(REFUSALS_TAG, refusals)] if refusals else [],
    )


def _log_trials(client: Any, experiment: str, parent: str, search: Search) -> None:
    """A run for each trial, below the run of the model."""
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
    """What people ask about a run and its digests do not tell."""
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
    """A class name as part of a metric's name, which MLflow restricts."""
    return "".join(c if c.isascii() and (c.isalnum() or c in "_-. ") else "_" for c in name)
