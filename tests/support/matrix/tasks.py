"""Prediction tasks, with packages whose models repeat an input as their output.

A table with the columns `y`, `old` and `new` therefore means the same on every path.
"""

import pickle
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from scipy.special import expit
from sklearn.base import BaseEstimator, ClassifierMixin, RegressorMixin
from sluice_components.evaluate.stage import evaluate_plain
from sluice_components.evaluation_report import Evaluation
from sluice_components.ingest.stage import ingest_plain
from sluice_components.model_inputs import read_labelled_rows
from sluice_components.package.stage import build_contract, select_profiled_columns
from sluice_components.project.config import Project
from sluice_components.split.stage import split_plain
from sluice_components.validate.stage import validate_plain
from sluice_package.atomic_write import write_atomically
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.seal import seal
from sluice_pipelines.arguments import build_arguments

from support.models.packages import write_model
from support.models.stages import FILES

OBJECTIVE = "sluice/objective.json"
ROWS = 2400
MODELS = ("old", "new")


class Echo(BaseEstimator):
    """Reads one column. Fitting changes nothing."""

    def __init__(self, column: str, classes: tuple[Any, ...] = (), dtype: str = "float64") -> None:
        self.column, self.classes, self.dtype = column, classes, dtype

    def fit(self, *_: Any) -> "Echo":
        return self

    def read(self, rows: pd.DataFrame) -> Any:
        return np.asarray(rows[self.column], dtype=self.dtype)


class EchoAmount(RegressorMixin, Echo):
    """Predicts its input, and so fails on a missing one."""

    predict = Echo.read


class EchoClass(ClassifierMixin, Echo):
    """Predicts the class whose position is the whole part of its input."""

    @property
    def classes_(self) -> Any:
        return np.array(self.classes, dtype=object if isinstance(self.classes[0], str) else None)

    def predict(self, rows: pd.DataFrame) -> Any:
        return self.classes_[self.read(rows).astype(int)]


class EchoScore(EchoClass):
    """Its input is the probability of the second class."""

    def predict_proba(self, rows: pd.DataFrame) -> Any:
        return np.column_stack((1 - self.read(rows), self.read(rows)))

    def predict(self, rows: pd.DataFrame) -> Any:
        return self.classes_[(self.read(rows) > 0.5) * 1]


Draw = Callable[["Task", np.random.Generator, int, float], dict[str, Any]]


@dataclass(frozen=True, eq=False)
class Task:
    """What both models are for, and their healthy rows."""

    name: str
    sample: Draw
    """Returns the columns. Its last argument scales the candidate's avoidable errors."""
    goal: str
    classes: tuple[Any, ...] = ()
    target: dict[str, Any] = field(default_factory=dict)
    """Further keys of the project's `target`."""
    weight: str | None = None
    dtype: str = "float64"
    """That of the candidate's outputs."""
    loss: str | None = None

    @property
    def has_scores(self) -> bool:
        return len(self.classes) == 2

    def draw(self, noise: float, rows: int = ROWS, seed: int = 1) -> pd.DataFrame:
        """Return healthy rows. With a `noise` of 1, both models are equally good."""
        return pd.DataFrame(self.sample(self, np.random.default_rng(seed), rows, noise))

    def name_classes(self, places: Any) -> Any:
        return np.array(self.classes, dtype=object)[np.asarray(places).astype(int)]

    def build_model(self, column: str) -> Echo:
        kind = EchoScore if self.has_scores else EchoClass if self.classes else EchoAmount
        return kind(column, self.classes, self.dtype if column == "new" else "float64")

    def build_project(self, *, is_dated: bool = False, **sections: Any) -> Project:
        types = (
            {"y": {str: "string", int: "integer"}[type(self.classes[0])]} if self.classes else {}
        )
        types |= {"day": "timestamp"} if is_dated else {}
        names = dict.fromkeys(filter(None, ("y", *MODELS, self.weight, *types)))
        kind = "LogisticRegression" if self.classes else "Ridge"
        plain = {
            "name": "rows",
            "source": {"path": "rows.csv"},
            "schema": [
                {"name": one, "type": types.get(one, "float"), "nullable": True} for one in names
            ],
            "target": {"column": "y", **self.target},
            "objective": {"goal": self.goal, "weight": self.weight, "loss": self.loss},
            "features": {"numeric": MODELS},
            "split": {"method": "random", "holdout": 0.9},
            "estimator": {"class": f"sklearn.linear_model.{kind}"},
        }
        return Project.model_validate(plain | ({"time": "day"} if is_dated else {}) | sections)


def evaluate_model(
    project: Project, model: Echo, rows: pd.DataFrame, folder: Path, champion: str = ""
) -> Evaluation:
    """Run the stages of training up to the evaluation, with a given model instead of a fit."""
    arguments, paths = build_arguments(project), {name: str(folder / name) for name in FILES}
    rows.to_csv(folder / "rows.csv", index=False)
    ingest_plain(str(folder), **arguments.ingest, raw=paths["raw"])
    outputs = (paths["clean"], str(folder / "quarantine"), str(folder / "page"))
    rules = arguments.validate
    validate_plain(paths["raw"], rules["schema"], *outputs, rules["max_quarantined"])
    split_plain(paths["clean"], arguments.plan, paths["train"], paths["holdout"])
    Path(paths["model"]).write_bytes(pickle.dumps(model))
    trained_on = read_labelled_rows(paths["train"]).digest
    return evaluate_plain(
        paths, arguments.demands, trained_on, champion, project.name, split=arguments.plan
    )


@cache
def build_packages(task: Task, root: Path) -> tuple[ModelPackage, ...]:
    """Return stable and the candidate. Their hold-outs were healthy, and showed no difference."""
    folder, rows = root / task.name, task.draw(1, 6000, seed=0)
    folder.mkdir()
    found = evaluate_model(task.build_project(), task.build_model("old"), rows, folder)
    assert found.objective
    for column in MODELS:
        project, model = task.build_project(), task.build_model(column)
        contract = build_contract(project, model, rule=found.output_rule)
        profile = profile_frame(select_profiled_columns(rows, contract), contract.profiled)
        write_model(folder / column, model)
        write_atomically(folder / column / OBJECTIVE, found.objective.model_dump_json().encode())
        seal(
            folder / column,
            contract=contract,
            profile=profile.model_copy(update={"answers": found.answers}),
            lineage={"parameters": {"values": project.model_dump(mode="json", by_alias=True)}},
            metrics=found.model_dump(mode="json", exclude={"answers", "objective"}),
            card="# Echo\n",
        )
    return tuple(ModelPackage.open(folder / column) for column in MODELS)


def _draw_scores(centre: float) -> Draw:
    def draw(task: Task, rng: np.random.Generator, rows: int, noise: float) -> dict[str, Any]:
        odds = rng.normal(centre, 5, rows)
        old, new = (expit(odds + rng.normal(0, 2 * one, rows)) for one in (1, noise))
        labels = task.name_classes(odds > rng.logistic(size=rows))
        weights = {task.weight: rng.lognormal(3, 0.5, rows).round(2)} if task.weight else {}
        return {"y": labels, "old": old, "new": new, **weights}

    return draw


def _draw_tenths(task: Task, rng: np.random.Generator, rows: int, _: float) -> dict[str, Any]:
    """Ten trees have few distinct scores, and the threshold is one of them."""
    scores = rng.choice([0.1, 0.3, 0.7, 0.9], rows)
    labels = task.name_classes((scores > 0.5) ^ (rng.random(rows) < 0.05))
    return {"y": labels, "old": scores + rng.uniform(0, 0.01, rows), "new": scores}


def _draw_classes(task: Task, rng: np.random.Generator, rows: int, noise: float) -> dict[str, Any]:
    count, luck = len(task.classes), rng.random(rows)
    truth, step = rng.integers(count, size=rows), rng.integers(1, count, size=rows)
    old, new = ((truth + step * (luck < 0.12 * one)) % count for one in (1, noise))
    return {"y": task.name_classes(truth), "old": old + luck / 2, "new": new + luck / 2}


def _draw_prices(_: Task, rng: np.random.Generator, rows: int, noise: float) -> dict[str, Any]:
    mean = rng.uniform(700, 2500, rows)
    old, new = (mean + rng.normal(0, 50 * one, rows) for one in (1, noise))
    return {"y": (mean + rng.normal(0, 50, rows)).round(2), "old": old, "new": new}


def _draw_revenue(_: Task, rng: np.random.Generator, rows: int, __: float) -> dict[str, Any]:
    """Under 1% of the visits buy, and stable knows which are likely to."""
    chance = np.where(rng.random(rows) < 0.02, 0.3, 0.001) * rng.uniform(0.9, 1.1, rows)
    labels = rng.uniform(60, 100, rows).round(2) * (rng.random(rows) < chance)
    return {"y": labels, "old": 80 * chance, "new": 80 * chance}


CHURN = Task("churn", _draw_scores(0), "classify", ("no", "yes"))
FLAGS = Task("flags", _draw_scores(0), "classify", (0, 1))
PAYMENTS = Task("payments", _draw_scores(0), "classify", ("no", "yes"), weight="w")
FRAUD = Task("fraud", _draw_scores(-7), "detect", ("clean", "fraud"), {"positive": "fraud"})
MOSTLY_OK = Task("ok", _draw_scores(8), "detect", ("fraud", "ok"), {"positive": "ok"})
FOREST = Task("forest", _draw_tenths, "classify", (0, 1), {"threshold": 0.7}, dtype="float32")
TOPICS = Task("topics", _draw_classes, "classify", ("arts", "news", "sport"))
GRADES = Task("grades", _draw_classes, "classify", (0, 1, 2))
CODES = Task("codes", _draw_classes, "classify", ("3.1", "3.10", "3.2"))
PRICES = Task("prices", _draw_prices, "amount")
REVENUE = Task("revenue", _draw_revenue, "amount")
STOCK = Task(
    "stock", _draw_prices, "amount", loss="max(9 * (label - prediction), prediction - label)"
)
RATIOS = Task("ratios", _draw_prices, "amount", loss="abs(log(prediction / label))")
ALERTS = Task(
    "alerts",
    _draw_scores(0),
    "classify",
    ("no", "yes"),
    loss="(prediction != label) * (20 if label == 'yes' else 1)",
)
