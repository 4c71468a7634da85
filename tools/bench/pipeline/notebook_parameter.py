"""Compare `sluice.train` with plain scikit-learn and MLflow calls, in one running process.

Both have trained before, on a DataFrame of 5,000 rows. The learning rate then changes, and both
train again, in rotating order. The plain calls do the work that a user would write by hand for the
same result: fit, hold-out metrics, permutation importance, a final fit on all rows, a logged run,
and a registered version with an alias. Their pip requirements are pinned, so MLflow does not spend
seconds on inferring them. They do not profile the data, compile to ONNX, or write a report and a
model card, which Sluice does. A third variant only fits once, scores, logs and registers.

Usage: `python tools/bench/pipeline/notebook_parameter.py [--runs N] [--quick]`; writes
build/bench/notebook-parameter.json.
"""

import os

# Libraries read these on import. Without the first, a plain fit stalls on a busy machine.
os.environ |= {"OMP_WAIT_POLICY": "passive", "MLFLOW_DISABLE_TELEMETRY": "true"}

import argparse
import json
import logging
import platform
import shutil
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from statistics import median
from typing import Any

import mlflow
import mlflow.sklearn
import pandas as pd
import sluice
from changed_parameter import ROOT, ROWS, format_spread, rates, write_table
from sklearn import metrics
from sklearn.base import clone
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.inspection import permutation_importance
from sklearn.model_selection import train_test_split
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder

SCRATCH = ROOT / "build" / "bench" / "notebook-parameter"
MOST_RATIO = 1.5
REQUIREMENTS = [f"{name}=={version(name)}" for name in ("scikit-learn", "pandas", "numpy")]


def main() -> int:
    """Train all ways in turn and save the results. Return 1 if Sluice misses its target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=12, help="changes of the parameter")
    parser.add_argument("--quick", action="store_true", help="one change")
    given = parser.parse_args()
    runs = 1 if given.quick else given.runs
    seconds = measure(prepare_variants(), runs)
    ratios = {
        name: [ours / plain for ours, plain in zip(seconds["sluice"], seconds[name], strict=True)]
        for name in ("plain", "minimal")
    }
    same = (
        f"a parameter change on {ROWS:,} rows in a running process:"
        f" {format_spread(seconds['sluice'], 1)} seconds, plain calls with the same evaluation and"
        f" final fit {format_spread(seconds['plain'], 1)}; ratio"
        f" {format_spread(ratios['plain'], 2)}, at most {MOST_RATIO:.2f}"
    )
    less = (
        "plain calls that only fit once, score, log and register:"
        f" {format_spread(seconds['minimal'], 1)} seconds; ratio"
        f" {format_spread(ratios['minimal'], 2)}"
    )
    holds = median(ratios["plain"]) <= MOST_RATIO
    figures = {
        "name": "notebook-parameter",
        "runs": runs,
        "seconds": seconds,
        "claims": [{"claim": f"{same}; {less}", "holds": holds}],
        "machine": {"python": platform.python_version(), "cpus": os.cpu_count()},
        "load_average": os.getloadavg()[0],
    }
    SCRATCH.with_suffix(".json").write_text(json.dumps(figures, indent=2) + "\n")
    print(same, less, sep="\n")
    return 0 if holds else 1


def prepare_variants() -> dict[str, Callable[[float], object]]:
    """Create the table and the stores, and return each way to train with a learning rate."""
    shutil.rmtree(SCRATCH, ignore_errors=True)
    SCRATCH.mkdir(parents=True)
    write_table(SCRATCH / "customers.csv")
    rows = pd.read_csv(SCRATCH / "customers.csv")
    logging.getLogger("mlflow").setLevel(logging.ERROR)
    mlflow.set_tracking_uri(f"sqlite:///{SCRATCH}/plain.db")
    mlflow.set_experiment(experiment_id=mlflow.create_experiment("churn", str(SCRATCH / "plain")))
    train = partial(sluice.train, rows, target="churn", workspace=SCRATCH / "workspace")
    return {
        "sluice": lambda rate: train(params={"learning_rate": rate}),
        "plain": partial(train_plainly, rows, is_complete=True),
        "minimal": partial(train_plainly, rows, is_complete=False),
    }


def measure(variants: dict[str, Callable[[float], object]], runs: int) -> dict[str, list[float]]:
    """Return the wall-clock seconds of each variant, without its first run."""
    seconds: dict[str, list[float]] = {name: [] for name in variants}
    names = list(variants)
    for number, rate in enumerate(rates(runs + 1)):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            started = time.perf_counter()
            variants[name](rate)
            seconds[name].append(round(time.perf_counter() - started, 3))
    return {name: values[1:] for name, values in seconds.items()}


def train_plainly(rows: pd.DataFrame, rate: float, *, is_complete: bool) -> None:
    """Train the estimator that Sluice chooses for this table, and register it."""
    inputs, truth = rows.drop(columns="churn"), rows["churn"]
    train, holdout, train_truth, holdout_truth = train_test_split(
        inputs, truth, test_size=0.2, stratify=truth, random_state=7
    )
    encoder = OrdinalEncoder(handle_unknown="use_encoded_value", unknown_value=-1)
    texts = ["contract", "payment", "region"]
    parameters = {"learning_rate": rate, "l2_regularization": 10, "random_state": 7}
    model = make_pipeline(
        make_column_transformer((encoder, texts), remainder="passthrough"),
        HistGradientBoostingClassifier(**parameters),
    )
    with mlflow.start_run():
        model.fit(train, train_truth)
        mlflow.log_params(parameters)
        mlflow.log_metrics(score(holdout_truth, model.predict_proba(holdout)[:, 1]))
        if is_complete:
            found = permutation_importance(model, holdout, holdout_truth, scoring="roc_auc")
            mlflow.log_dict(
                dict(zip(inputs, found.importances_mean.tolist(), strict=True)), "i.json"
            )
            model = clone(model).fit(inputs, truth)
        logged = mlflow.sklearn.log_model(
            model,
            name="model",
            signature=mlflow.models.infer_signature(train.head(), model.predict(train.head())),
            pip_requirements=REQUIREMENTS,
            registered_model_name="churn",
            serialization_format="cloudpickle",  # the default format rejects this model
        )
    number = str(logged.registered_model_version)
    mlflow.MlflowClient().set_registered_model_alias("churn", "challenger", number)


def score(truth: Any, probability: Any) -> dict[str, float]:
    """Return the hold-out metrics that Sluice reports."""
    of_classes = ("accuracy", "balanced_accuracy", "precision", "recall", "f1")
    predicted = probability > 0.5
    return {name: getattr(metrics, f"{name}_score")(truth, predicted) for name in of_classes} | {
        "roc_auc": metrics.roc_auc_score(truth, probability),
        "average_precision": metrics.average_precision_score(truth, probability),
        "brier": metrics.brier_score_loss(truth, probability),
        "log_loss": metrics.log_loss(truth, probability),
    }


if __name__ == "__main__":
    sys.exit(main())
