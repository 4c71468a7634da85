"""The kinds of candidate: changes to the training table, and models with a fault."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from datasets import DEMAND, DIAMONDS, INSURANCE, WAGES, Dataset, Parts
from sklearn.compose import make_column_selector, make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder

Change = Callable[[Dataset, Parts], pd.DataFrame]


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """How to make one candidate."""

    kind: str
    dataset: Dataset
    """The dataset on which it runs by default."""
    change: Change
    is_bad: bool = True
    is_imported: bool = False
    """Made with `sluice package`, because `sluice train` would refuse it or cannot build it."""
    fault: Callable[[], None] | None = None
    """What each prediction does once the fault is switched on."""
    fault_weight: int = 0
    """The traffic weight at which the fault is switched on."""


def _use_all_rows(_: Dataset, parts: Parts) -> pd.DataFrame:
    return pd.concat([parts.training, parts.later])


def _add_recent_rows(_: Dataset, parts: Parts) -> pd.DataFrame:
    return pd.concat([parts.training, parts.later[: len(parts.training) // 5]])


def _drop_a_few_rows(_: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training[10:]


def _drop_feature(data: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training.drop(columns=data.feature)


def _shuffle_labels(data: Dataset, parts: Parts) -> pd.DataFrame:
    labels = np.random.default_rng(0).permutation(parts.training[data.target].to_numpy())
    return parts.training.assign(**{data.target: labels})


def _keep_oldest_rows(_: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training[: len(parts.training) // 4]


def _keep_few_rows(_: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training[:100]


def _make_constant(data: Dataset, parts: Parts) -> pd.DataFrame:
    """Without variation in the inputs, the model predicts the same for every row."""
    inputs = parts.training.drop(columns=data.target)
    return parts.training.assign(**{str(name): inputs[name].iloc[0] for name in inputs})


def _spoil(data: Dataset, target: "pd.Series[Any]") -> "pd.Series[Any]":
    """Double the numbers, or replace each class by the next one."""
    if data.is_regression:
        return target.mul(2)
    classes = sorted(target.unique())
    return target.map(dict(zip(classes, classes[1:] + classes[:1], strict=True)))


def _spoil_target(data: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training.assign(**{data.target: _spoil(data, parts.training[data.target])})


def _spoil_one_group(data: Dataset, parts: Parts) -> pd.DataFrame:
    rows = parts.training
    is_harmed = rows[data.group] == rows[data.group].value_counts().idxmin()
    target = rows[data.target]
    return rows.assign(**{data.target: target.mask(is_harmed, _spoil(data, target))})


def _rename_classes(data: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training.assign(**{data.target: "is-" + parts.training[data.target].astype(str)})


def _change_unit(data: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training.assign(**{data.feature: parts.training[data.feature] * 60})


def _add_input(data: Dataset, parts: Parts) -> pd.DataFrame:
    return parts.training.assign(added=np.sqrt(parts.training[data.feature].abs()))


def _narrow_range(data: Dataset, parts: Parts) -> pd.DataFrame:
    rows = parts.training
    return rows[rows[data.feature] <= rows[data.feature].quantile(0.3)]


def _drop_class(data: Dataset, parts: Parts) -> pd.DataFrame:
    rows = parts.training
    return rows[rows[data.target] != str(rows[data.target].mode()[0])]


def _sleep() -> None:
    time.sleep(0.15)


def _fail_sometimes() -> None:
    if np.random.default_rng().random() < 0.1:
        raise RuntimeError("injected fault")


CANDIDATES: Final = (
    Candidate(kind="lost-feature", dataset=INSURANCE, change=_drop_feature),
    Candidate(kind="shuffled-labels", dataset=DIAMONDS, change=_shuffle_labels, is_imported=True),
    Candidate(kind="stale-data", dataset=DEMAND, change=_keep_oldest_rows),
    Candidate(kind="few-rows", dataset=DIAMONDS, change=_keep_few_rows, is_imported=True),
    Candidate(kind="constant", dataset=INSURANCE, change=_make_constant, is_imported=True),
    Candidate(kind="swapped-classes", dataset=DIAMONDS, change=_spoil_target),
    Candidate(kind="renamed-classes", dataset=INSURANCE, change=_rename_classes),
    Candidate(kind="lost-class", dataset=DIAMONDS, change=_drop_class),
    Candidate(kind="input-unit", dataset=DEMAND, change=_change_unit),
    Candidate(kind="target-unit", dataset=WAGES, change=_spoil_target),
    Candidate(kind="new-input", dataset=WAGES, change=_add_input),
    Candidate(kind="narrower-range", dataset=DEMAND, change=_narrow_range),
    Candidate(kind="harmed-group", dataset=INSURANCE, change=_spoil_one_group),
    Candidate(kind="slow", dataset=DIAMONDS, change=_use_all_rows, is_imported=True, fault=_sleep),
    Candidate(
        kind="failing",
        dataset=DIAMONDS,
        change=_use_all_rows,
        is_imported=True,
        fault=_fail_sometimes,
    ),
    Candidate(
        kind="failing-late",
        dataset=DIAMONDS,
        change=_use_all_rows,
        is_imported=True,
        fault=_fail_sometimes,
        fault_weight=50,
    ),
    # better in the month after its training data ends, and worse from then on
    Candidate(kind="worse-later", dataset=DEMAND, change=_use_all_rows),
    Candidate(kind="equal", dataset=INSURANCE, change=_drop_a_few_rows, is_bad=False),
    Candidate(kind="retrained", dataset=WAGES, change=_add_recent_rows, is_bad=False),
    Candidate(kind="better", dataset=DIAMONDS, change=_use_all_rows, is_bad=False),
)


def fit_model(candidate: Candidate, rows: pd.DataFrame, switch: Path) -> Pipeline:
    """Fit a model outside of Sluice. Its fault, if any, is on while the file `switch` exists."""
    data, fault = candidate.dataset, candidate.fault

    def inject_fault(inputs: pd.DataFrame) -> pd.DataFrame:
        if fault and switch.exists():
            fault()
        return inputs

    encoder = make_column_transformer(
        (
            OneHotEncoder(handle_unknown="ignore", sparse_output=False),
            make_column_selector(dtype_exclude="number"),
        ),
        remainder="passthrough",
    )
    kind = HistGradientBoostingRegressor if data.is_regression else HistGradientBoostingClassifier
    steps = [FunctionTransformer(inject_fault)] if fault else []
    model = make_pipeline(*steps, encoder, kind(max_iter=50, random_state=0))
    return model.fit(rows.drop(columns=[data.target, "time"], errors="ignore"), rows[data.target])
