"""What a model is for. Training, rollouts and the monitor choose their measures from it."""

import json
import math
import operator
from collections.abc import Mapping
from contextlib import suppress
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final, Literal, Self

from pydantic import BaseModel, ConfigDict, Field

from sluice_package.layout import OBJECTIVE

if TYPE_CHECKING:  # these import pandas, which readers of a published objective do not need
    from sluice_package.contract import Contract
    from sluice_package.package import ModelPackage
    from sluice_package.profile import Profile

RARE_SHARE: Final = 0.1
"""A binary classifier detects a rare class if that class has less than this share of the rows."""
CLEAR_MINORITY: Final = 0.4
"""A class with a smaller share is unlikely to be the larger one in the next training."""
CAP_QUANTILE: Final = 0.99
_CAP_PER_ERROR: Final = {
    "root_mean_squared_error": -math.log(1 - CAP_QUANTILE) / math.sqrt(2),
    "mean_absolute_error": -math.log(1 - CAP_QUANTILE),
}
"""The error cap as a multiple of each metric. Source: the quantiles of the Laplace distribution."""
_MEDIAN: Final = 0.5
_DEFAULT_ALPHA: Final = 0.9
"""The default quantile of LightGBM and of scikit-learn's `GradientBoostingRegressor`."""
_LOSS_PARAMETERS: Final = (
    *("loss", "criterion", "objective", "loss_function"),
    *("objective_type", "application", "app"),  # LightGBM's aliases
)
_ABSOLUTE_LOSSES: Final = frozenset(
    {"absolute_error", "quantile", "huber", "epsilon_insensitive"}  # scikit-learn
    | {"l1", "regression_l1", "mae", "mean_absolute_error", "mape", "fair"}  # LightGBM
    | {"mean_absolute_percentage_error"}
    | {"reg:absoluteerror", "reg:quantileerror", "reg:pseudohubererror"}  # XGBoost
)
_ABSOLUTE_ESTIMATORS: Final = frozenset(
    {"QuantileRegressor", "HuberRegressor", "TheilSenRegressor", "SVR", "NuSVR", "LinearSVR"}
)


class Goal(StrEnum):
    """The kind of result that users of a model depend on."""

    DETECT = "detect"
    """Find the rows of one rare class. Measured by recall and precision."""
    CLASSIFY = "classify"
    """Predict the right class. Measured by accuracy and the recall of each class."""
    SCORE = "score"
    """Estimate the probability of one of two classes. Measured by Brier score and ranking."""
    AMOUNT = "amount"
    """Estimate a number. Measured by squared or absolute error, and the predicted total."""


class Costs(BaseModel):
    """The costs of a binary classifier's errors, in any one unit."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    false_positive: float = Field(gt=0)
    false_negative: float = Field(gt=0)


class Objective(BaseModel):
    """The goal of a packaged model, and the facts that its measures need."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    goal: Goal
    is_declared: bool = False
    """Whether the user's project or call stated the goal. Otherwise it was inferred."""
    positive: str | None = None
    """The class of interest. Every binary classifier has one."""
    costs: Costs | None = None
    has_probabilities: bool = False
    loss: Literal["squared", "absolute"] | None = None
    """The error that a regression minimizes."""
    error_cap: float | None = Field(default=None, gt=0)
    """About the 99th percentile of a regression's absolute hold-out errors, if it is known."""
    has_total: bool = False
    """Whether the target is never negative, so that the sum of the predictions is meaningful."""
    quantile: float | None = Field(default=None, gt=0, lt=1, exclude_if=operator.not_)
    """The quantile that a regression forecasts. It takes precedence over `loss`."""
    capacity: float | None = Field(default=None, gt=0, lt=1, exclude_if=operator.not_)
    """The share of the rows, from the highest score, on which users can act."""
    weight: str | None = Field(default=None, exclude_if=operator.not_)
    """The column that states how much each row counts."""
    custom_loss: str | None = Field(default=None, exclude_if=operator.not_)
    """The user's own loss of one row, as an expression. It replaces the goal's main measure."""

    @property
    def needs_scores(self) -> bool:
        """Whether users act on the probabilities instead of the predicted class."""
        return self.goal is Goal.SCORE or self.capacity is not None

    def with_quantile(self, quantile: float | None) -> Self:
        """Return the objective of a forecast of this quantile, whose total has no meaning."""
        if quantile is None:
            return self
        if quantile == _MEDIAN:
            return self.model_copy(update={"loss": "absolute", "quantile": None})
        return self.model_copy(
            update={"loss": "absolute", "quantile": quantile, "has_total": False}
        )

    def describe(self) -> str:
        """Return the goal and its measures as a phrase for reports."""
        total = " and the predicted total" if self.has_total else ""
        text = {
            Goal.DETECT: f"detect the class {self.positive!r}, measured by recall and precision",
            Goal.CLASSIFY: "classify, measured by accuracy and the recall of each class",
            Goal.SCORE: f"score the class {self.positive!r}, measured by Brier score and ranking",
            Goal.AMOUNT: f"estimate an amount, measured by {self.loss or 'squared'} error{total}",
        }[self.goal]
        if self.quantile:
            text = f"forecast the {self.quantile:g} quantile, measured by pinball loss"
        if self.capacity:
            text = (
                f"rank the class {self.positive!r}, measured by precision in the top"
                f" {100 * self.capacity:g}% of the rows"
            )
        if self.custom_loss:
            text = f"minimize the loss `{self.custom_loss}`"
        if self.weight:
            text += f", with rows weighted by {self.weight!r}"
        if self.costs is None:
            return text
        return (
            f"{text}; missing a row of the class {self.positive!r} costs "
            f"{self.costs.false_negative:g}, and a false alarm costs {self.costs.false_positive:g}"
        )


def read_objective(package: "ModelPackage") -> Objective:
    """Return the stored objective, or infer it if the package has none.

    Raises:
        DifferentContentError: A file of the package has changed or is invalid.
    """
    if OBJECTIVE in package.manifest.files:
        stored = package.parse(OBJECTIVE, Objective)
        if stored.loss != "absolute" or stored.quantile:
            return stored
        # Earlier releases stored a quantile forecast as one of the median.
        return stored.with_quantile(infer_quantile(*_find_estimator(package.lineage)))
    return infer_objective(package.contract, package.profile, package.metrics, package.lineage)


def is_personal(package: "ModelPackage", name: str) -> bool:
    """Return whether an input, or another column of the project, is marked as personal."""
    declared = _find_section(package.lineage, "parameters", "values").get("schema") or ()
    columns = (*declared, *(one.model_dump() for one in package.contract.input.columns))
    return any(
        isinstance(one, Mapping) and one.get("name") == name and one.get("personal")
        for one in columns
    )


def infer_objective(
    contract: "Contract",
    profile: "Profile",
    metrics: Mapping[str, Any],
    lineage: Mapping[str, Any],
) -> Objective:
    """Infer the objective from the other documents of a package."""
    target = profile.columns.get(contract.target)
    if not contract.classes:
        estimator = _find_estimator(lineage)
        lowest = getattr(target, "minimum", None)
        return Objective(
            goal=Goal.AMOUNT,
            loss=infer_loss(*estimator),
            error_cap=_estimate_error_cap(_find_section(metrics, "metrics") or metrics),
            has_total=lowest is not None and lowest >= 0,
        ).with_quantile(infer_quantile(*estimator))
    counts = getattr(target, "categories", {})
    rows = {name: counts.get(name, 0) for name in contract.classes}
    has_threshold = contract.threshold is not None
    return Objective(
        goal=infer_goal(rows, contract.positive, has_threshold=has_threshold),
        positive=choose_positive(rows, contract.positive),
        has_probabilities=has_threshold or bool(profile.answers and profile.answers.confidence),
    )


def infer_goal(rows: Mapping[str, int], positive: str | None, *, has_threshold: bool) -> Goal:
    """Return a classifier's goal. A common class is not detected, as its recall hides the other."""
    positive, total = choose_positive(rows, positive), sum(rows.values())
    if rows.get(positive or "", 0) > (1 - CLEAR_MINORITY) * total:
        return Goal.CLASSIFY
    return Goal.DETECT if has_threshold or find_rare_class(rows) is not None else Goal.CLASSIFY


def find_rare_class(rows: Mapping[str, int]) -> str | None:
    """Return the smaller of two classes if it is rare, given the row count of each class."""
    if len(rows) != 2:  # noqa: PLR2004 - binary means two classes
        return None
    return next((name for name in rows if rows[name] < RARE_SHARE * sum(rows.values())), None)


def choose_positive(rows: Mapping[str, int], declared: str | None = None) -> str | None:
    """Return the declared, the rare or the second of two classes, in this order of preference.

    A minority that is not rare is ignored, because it can change between two trainings.
    """
    if len(rows) != 2:  # noqa: PLR2004 - binary means two classes
        return None
    return next(one for one in (declared, find_rare_class(rows), list(rows)[1]) if one is not None)


def infer_loss(estimator: str, parameters: Mapping[str, Any]) -> Literal["squared", "absolute"]:
    """Return the error that best describes what an estimator minimizes, given its class name."""
    if stated := _read_losses(parameters):
        return "absolute" if stated.keys() & _ABSOLUTE_LOSSES else "squared"
    return "absolute" if estimator.rpartition(".")[2] in _ABSOLUTE_ESTIMATORS else "squared"


def infer_quantile(estimator: str, parameters: Mapping[str, Any]) -> float | None:
    """Return the quantile that an estimator forecasts, unless that is the median."""
    losses = _read_losses(parameters)
    if "reg:quantileerror" in losses:
        found = parameters.get("quantile_alpha")
    elif estimator.rpartition(".")[2] == "QuantileRegressor":  # its `alpha` is a penalty
        found = parameters.get("quantile")
    elif "quantile" in losses and "catboost" in estimator.lower():
        options = dict(one.partition("=")[::2] for one in losses["quantile"].split(";"))
        found = options.get("alpha")
    elif "quantile" in losses:
        found = parameters.get("quantile", parameters.get("alpha", _DEFAULT_ALPHA))
    else:
        return None
    try:  # XGBoost has a list of single-precision numbers
        quantile = round(float(str(found).strip("[](), ")), 6)
    except ValueError:
        return None
    return quantile if 0 < quantile < 1 and quantile != _MEDIAN else None


def _read_losses(parameters: Mapping[str, Any]) -> dict[str, str]:
    """Return each stated loss with its options, which CatBoost writes as `Quantile:alpha=0.9`."""
    stated = (str(parameters[key]).lower() for key in _LOSS_PARAMETERS if key in parameters)
    return dict((one, "") if one.startswith("reg:") else one.partition(":")[::2] for one in stated)


def _find_estimator(lineage: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]]:
    estimator = _find_section(lineage, "parameters", "values", "estimator")
    name = estimator.get("class") or _find_section(lineage, "import").get("class")
    return str(name), _find_section(estimator, "parameters")


def _estimate_error_cap(metrics: Mapping[str, Any]) -> float | None:
    for name, factor in _CAP_PER_ERROR.items():
        if isinstance(error := metrics.get(name), int | float) and 0 < error * factor < math.inf:
            return error * factor
    return None


def _find_section(document: Any, *keys: str) -> Mapping[str, Any]:
    """Return a nested mapping, or an empty one, as manually sealed documents have any shape."""
    for key in keys:
        document = document.get(key) if isinstance(document, Mapping) else None
    if isinstance(document, str):  # the lineage stores an estimator's parameters as JSON text
        with suppress(ValueError):
            document = json.loads(document)
    return document if isinstance(document, Mapping) else {}
