"""The kinds of candidate: changes to the training table, and models with a runtime fault."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

import faults
import numpy as np
import pandas as pd
from datasets import DEMAND, DIAMONDS, INSURANCE, WAGES, Dataset, Parts

Change = Callable[[Dataset, Parts], pd.DataFrame]
HARMED_COLOR: Final = "H"


class Truth(StrEnum):
    """How a candidate really compares with stable on the live rows."""

    BETTER = "better"
    EQUAL = "equal"
    """Not worse by more than the policy's tolerance."""
    WORSE = "worse"
    WORSE_IN_SEGMENT = "worse in one segment"
    WORSE_LATER = "worse later"
    """Better on the first live rows, and worse on all of them together."""
    INCOMPATIBLE = "incompatible"
    SLOW = "slow"
    FAILING = "failing"

    @property
    def is_bad(self) -> bool:
        """Whether such a candidate should be stopped."""
        return self not in {Truth.BETTER, Truth.EQUAL}


@dataclass(frozen=True, slots=True)
class Candidate:
    """How to make one candidate."""

    kind: str
    dataset: Dataset
    truth: Truth
    change: Change
    is_imported: bool = False
    """Made with `sluice package`, because `sluice train` would refuse it or cannot build it."""
    fault: Callable[[], None] | None = None
    """What each prediction does once the fault is switched on."""
    fault_weight: int = 0
    """The traffic weight at which the fault is switched on."""
    has_level_shift: bool = False

    @property
    def name(self) -> str:
        """The name of its model, and of its deployment."""
        return f"{self.dataset.name}-{self.kind}"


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
    """Mislabel one class of diamonds of one color. More rows make up for it in the others."""
    rows = _use_all_rows(data, parts)
    is_harmed = (rows["color"] == HARMED_COLOR) & (rows["cut"] == "Ideal")
    return rows.assign(cut=rows["cut"].mask(is_harmed, "Premium"))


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


def _inject(kind: str, truth: Truth, fault: Callable[[], None], weight: int = 0) -> Candidate:
    return Candidate(
        kind, INSURANCE, truth, _use_all_rows, is_imported=True, fault=fault, fault_weight=weight
    )


_SHUFFLED: Final = (INSURANCE, DIAMONDS, WAGES)
CANDIDATES: Final = (
    Candidate("lost-feature", INSURANCE, Truth.WORSE, _drop_feature),
    Candidate("shuffled-labels", DIAMONDS, Truth.WORSE, _shuffle_labels, is_imported=True),
    Candidate("stale-data", DEMAND, Truth.WORSE, _keep_oldest_rows),
    Candidate("few-rows", DIAMONDS, Truth.WORSE, _keep_few_rows, is_imported=True),
    Candidate("constant", INSURANCE, Truth.WORSE, _make_constant, is_imported=True),
    Candidate("swapped-classes", INSURANCE, Truth.WORSE, _spoil_target),
    Candidate("input-unit", DEMAND, Truth.WORSE, _change_unit),
    Candidate("target-unit", WAGES, Truth.WORSE, _spoil_target),
    Candidate("renamed-classes", INSURANCE, Truth.INCOMPATIBLE, _rename_classes),
    Candidate("lost-class", DIAMONDS, Truth.INCOMPATIBLE, _drop_class),
    Candidate("new-input", WAGES, Truth.INCOMPATIBLE, _add_input),
    Candidate("narrower-range", DEMAND, Truth.WORSE_LATER, _narrow_range),
    Candidate("harmed-group", DIAMONDS, Truth.WORSE_IN_SEGMENT, _spoil_one_group),
    _inject("slow", Truth.SLOW, faults.delay_all),
    _inject("slow-tail", Truth.SLOW, faults.delay_some),
    _inject("failing", Truth.FAILING, faults.fail_some),
    _inject("failing-late", Truth.FAILING, faults.fail_some, weight=50),
    Candidate("worse-later", DEMAND, Truth.WORSE_LATER, _use_all_rows),
    *(Candidate("equal", one, Truth.EQUAL, _drop_a_few_rows) for one in (*_SHUFFLED, DEMAND)),
    # On wages, the drafted acceptance rule refuses this model, so it never reaches a rollout.
    *(Candidate("retrained", one, Truth.EQUAL, _add_recent_rows) for one in (INSURANCE, DIAMONDS)),
    *(Candidate("better", one, Truth.BETTER, _use_all_rows) for one in _SHUFFLED),
    Candidate("after-shift", DEMAND, Truth.BETTER, _use_all_rows, has_level_shift=True),
)
