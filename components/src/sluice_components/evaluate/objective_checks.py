"""Determines a trained model's objective, and checks that the model can serve it."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from sklearn.pipeline import Pipeline
from sluice_core.errors import SpecError
from sluice_core.loss import TURN_AROUND, is_valid
from sluice_core.text import format_count
from sluice_package.history import History
from sluice_package.objective import (
    Goal,
    Objective,
    choose_positive,
    infer_goal,
)

from sluice_components.evaluate.baseline import ConstantAnswer, find_defeat
from sluice_components.evaluate.checks import ExaminedModel
from sluice_components.evaluation_report import (
    OUTLIER_CHECK,
    ChampionResult,
    CheckResult,
    CheckState,
    Comparison,
    Loss,
)
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    RegressionPredictions,
    compute_custom_losses,
    predict_again,
)
from sluice_components.model_inputs import class_text
from sluice_components.objective import (
    apply_stated,
    count_classes,
    measure_error_cap,
)
from sluice_components.project.target import StatedObjective
from sluice_components.quantile import find_loss

MIN_POSITIVES: Final = 5
"""On a hold-out with fewer, a useful model may flag no row by chance."""
_ALLOW: Final = "; if this is intended, allow it with `objective: false` under `checks`"
_WORSE_THAN_CONSTANT: Final = "WorseThanConstant"
_IMPROVE: Final = (
    "try other features, another estimator or another `objective`, or allow it with"
    " `constant: false` under `checks`"
)
_REFIT_WINS: Final = 0.75
_MAX_REASONS: Final = 3
_OUTLIER_SHARE: Final = 0.9
"""A row with this share of the target's squared deviations is reported as an outlier."""
_MIN_OUTLIER_ROWS: Final = 100


def build_objective(
    model: Any, learned: NDArray[Any], said: AnyPredictions, stated: StatedObjective | None
) -> Objective:
    """Return the objective, given the training targets and the hold-out predictions.

    Raises:
        TargetError: The stated objective does not fit the number of classes.
    """
    if isinstance(said, RegressionPredictions):
        amount = Objective(
            goal=Goal.AMOUNT,
            loss=find_loss(model),
            error_cap=measure_error_cap(said),
            has_total=bool((learned >= 0).all() and (said.truth >= 0).all()),
        )
        return apply_stated(amount.with_quantile(said.quantile), stated, {})
    counts = count_classes(learned)
    rows = {name: counts.get(name, 0) for name in map(class_text, model.classes_)}
    inferred = Objective(
        goal=infer_goal(rows, said.rule.positive, has_threshold=said.rule.threshold is not None),
        positive=choose_positive(rows, said.rule.positive),
        has_probabilities=said.probability is not None,
    )
    return apply_stated(inferred, stated, rows, said.rule.positive)


def check_probabilities(objective: Objective) -> CheckResult | None:
    """Reject a scoring model that has no probabilities."""
    if not objective.needs_scores or objective.has_probabilities:
        return None
    what = "a capacity" if objective.capacity else "the objective `score`"
    reason = (
        f"{what} requires probabilities, but the estimator has none; choose one that "
        "has `predict_proba`"
    )
    return CheckResult(name="probabilities", state=CheckState.FAILED, reason=reason)


def check_loss(said: AnyPredictions) -> CheckResult | None:
    """Reject a model whose custom loss cannot be trusted on the hold-out."""
    if said.loss is None or (losses := compute_custom_losses(said)) is None:
        return None
    changes: dict[str, Any] = {"predicted": said.truth}
    if isinstance(said, Predictions):
        changes["probability"] = np.eye(len(said.classes))[said.truth]
    perfect = np.nan_to_num(np.asarray(compute_custom_losses(replace(said, **changes)))).clip(0)
    try:
        said.loss.check(said.classes if isinstance(said, Predictions) else ())
    except SpecError as error:
        reason = str(error)
    else:
        if invalid := int((~is_valid(losses)).sum()):
            rows = format_count(invalid, "hold-out row")
            reason = f"the loss is negative or not a finite number in {rows}; define it for them"
        elif perfect.sum() > (1 + 1e-9) * losses.sum():
            reason = f"perfect predictions have a higher loss than this model's; {TURN_AROUND}"
        else:
            return None
    return CheckResult(name="loss", state=CheckState.FAILED, reason=reason)


def check_outlier(learned: NDArray[Any], said: AnyPredictions) -> CheckResult | None:
    """Warn if one value of a numeric target dominates the squared error. It is never quoted."""
    if not isinstance(said, RegressionPredictions):
        return None
    values = np.concatenate([learned, said.truth])
    distances = np.abs(values - np.median(values))
    if len(values) < _MIN_OUTLIER_ROWS or not distances.any():
        return None
    place = int(distances.argmax())
    if 1 / np.sum((distances / distances[place]) ** 2) < _OUTLIER_SHARE:
        return None
    part = "training" if place < len(learned) else "hold-out"
    end, key = ("largest", "maximum") if values[place] == values.max() else ("smallest", "minimum")
    reason = (
        f"the {end} value of the target, in one {part} row, is an outlier that causes over "
        f"{_OUTLIER_SHARE:.0%} of its variance; correct that row, or quarantine it with a `{key}` "
        "for the column in `schema`"
    )
    return CheckResult(name=OUTLIER_CHECK, state=CheckState.WARNING, reason=reason)


def check_detection(
    one: ExaminedModel, objective: Objective, *, is_refused: bool
) -> CheckResult | None:
    """Report a model that never predicts the class of interest, if the project has such a class."""
    said, name = one.said, objective.positive
    if not isinstance(said, Predictions) or name is None or objective.needs_scores:
        return None
    place = said.classes.index(name)
    if _is_dummy(one.model) or (said.predicted == place).any():
        return None
    positives = int((said.truth == place).sum())
    remedy = _choose_remedy(said, objective)
    if positives < MIN_POSITIVES:
        again = predict_again(one.model, one.learned, said.at(np.zeros(len(one.learned), int)))
        if (again.predicted == place).any():
            remedy, is_refused = "hold out more rows", False
    reason = (
        f"the model never predicts the class {name!r}, which has {positives:,} of the "
        f"{said.rows:,} hold-out rows; {remedy}"
    )
    if is_refused and (objective.goal is Goal.DETECT or said.rule.positive is not None):
        reason += ", or allow it with `detection: false` under `checks`"
        return CheckResult(name="detection", state=CheckState.FAILED, reason=reason)
    return CheckResult(name="detection", state=CheckState.WARNING, reason=reason)


def check_beats_constant(
    one: ExaminedModel,
    constant: ConstantAnswer | None,
    objective: Objective,
    weights: NDArray[np.float64] | None,
) -> CheckResult | None:
    """Reject a model that is worse than a constant on its objective, unless it is a dummy."""
    if constant is None or _is_dummy(one.model):
        return None
    if not (defeat := find_defeat(one.said, constant, objective, weights)):
        return None
    state, remedy = CheckState.FAILED, _IMPROVE
    said, is_rare = one.said, False
    if objective.goal is Goal.DETECT and isinstance(said, Predictions):
        is_positive = said.truth == said.classes.index(str(objective.positive))
        is_rare = int(is_positive.sum()) < MIN_POSITIVES
    if is_rare:
        state, remedy = CheckState.WARNING, "hold out more rows of the rare class"
    reason = f"the model is worse than a constant on its objective: {defeat}; {remedy}"
    code = "" if is_rare else _WORSE_THAN_CONSTANT
    return CheckResult(name="constant", state=state, reason=reason, code=code)


def excuse_refit(check: CheckResult, history: History | None, objective: Objective) -> CheckResult:
    """Accept a loss against a constant on the hold-out if the recipe's refits beat one.

    The evaluated fit knows no row of the hold-out, which can span months. After one unusual week,
    it would block every refit until that week has left the hold-out.
    """
    is_measured = not (objective.custom_loss or objective.weight or objective.costs)
    if not (history and is_measured and check.code == _WORSE_THAN_CONSTANT) or history.proof.cause:
        return check
    wins = [(one.loss or 0.0) < (one.naive_loss or 0.0) for one in history.origins]
    if not wins[-1] or sum(wins) < _REFIT_WINS * len(wins):
        return check
    reason = check.reason.removesuffix(_IMPROVE) + (
        f"but its refits beat the naive baseline in {sum(wins)} of {len(wins)} past periods,"
        " including the newest"
    )
    return CheckResult(name=check.name, state=CheckState.WARNING, reason=reason)


def check_harm(judged: Comparison, *, is_refused: bool) -> Comparison:
    """Add the remedy to a verdict of Harm, or turn it into a warning if the check is disabled."""
    if judged.standing is not ChampionResult.WORSE:
        return judged
    if is_refused:
        return judged.model_copy(update={"reason": judged.reason + _ALLOW})
    losses = (Loss(reason=judged.reason.partition(": ")[2]), *judged.losses)
    return judged.model_copy(update={"standing": ChampionResult.INCONCLUSIVE, "losses": losses})


def check_losses(losses: Sequence[Loss], *, is_refused: bool) -> CheckResult | None:
    """Summarize the losses by the champion's objective, starting with those that are harm."""
    if not losses:
        return None
    shown = sorted(losses, key=lambda one: not one.is_harm)[:_MAX_REASONS]
    reason = f"compared with the champion, {'; '.join(one.reason for one in shown)}"
    if is_refused and shown[0].is_harm:
        reason += _ALLOW
        return CheckResult(name="objective", state=CheckState.FAILED, reason=reason)
    return CheckResult(name="objective", state=CheckState.WARNING, reason=reason)


def _choose_remedy(said: Predictions, objective: Objective) -> str:
    if said.probability is None:
        return (
            "it has no probabilities for a threshold, so choose an estimator with `predict_proba`"
        )
    if said.rule.threshold is None:
        return "set `target.threshold: auto`, or the objective `score` if only probabilities matter"
    return "check the costs and the threshold" if objective.costs else "set a lower `threshold`"


def _is_dummy(model: Any) -> bool:
    estimator = model[-1] if isinstance(model, Pipeline) else model
    return type(estimator).__module__.startswith("sklearn.dummy")
