"""Paired comparison with the champion, on rows that neither model was trained on.

The gates of a drafted rollout policy decide, unless the project names a metric of its own.
"""

import logging
import math
import pickle
import shlex
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.base import clone, is_regressor
from sklearn.compose import ColumnTransformer
from sluice_core.errors import SpecError
from sluice_core.types import Verdict
from sluice_ledger.label_parser import describe_renamed
from sluice_package.contract import PredictionInterval
from sluice_package.environment.store import find_interpreter
from sluice_package.errors import PackageError
from sluice_package.model_loader import load_model
from sluice_package.objective import (
    Goal,
    Objective,
    read_objective,
)
from sluice_package.package import ModelPackage
from sluice_package.portable.output_rule import NO_RULE, OutputRule
from sluice_package.portable.spelling import find_spelling
from sluice_package.predictor import Predictor
from sluice_package.schema import ColumnType
from sluice_package.self_check import run_check

from sluice_components.dataset import Dataset
from sluice_components.errors import DataError, StoreUnavailableError
from sluice_components.evaluate.champion_views import OwnViews, replace_features
from sluice_components.evaluate.confidence_interval import Interval, paired_interval
from sluice_components.evaluate.judging import Pair, check_unlabelled, find_gross_faults, judge_pair
from sluice_components.evaluate.metrics import measure
from sluice_components.evaluation_report import ChampionResult, Comparison, Loss
from sluice_components.holdout_predictions import (
    AnyPredictions,
    Predictions,
    find_classes,
    join_predictions,
    predict_holdout,
    predict_numbers,
)
from sluice_components.model_inputs import class_text, fit_rows, select_inputs, select_truth
from sluice_components.objective import apply_objective
from sluice_components.progress import report_progress
from sluice_components.project.checks import Champion, Rejection
from sluice_components.reviewed_rows import drop_reviewed
from sluice_components.row_hashes import find_seen_rows
from sluice_components.row_units import RowUnits
from sluice_components.train.own_training import fit_again

MODEL_FILE = "model.pkl"
MIN_NEW_SHARE: Final = 0.5
"""If less of the hold-out is new, the champion has about as many rows as the evaluated fit."""
_DAMAGE_CODES: Final = frozenset(
    {"ContentMismatch", "DamagedManifest", "DigestMismatch", "NotAPackage"}
)
_FITTED_AGAIN: Final = "refitted on the same training rows, because it may have seen the hold-out"

NOT_ASKED = Comparison(
    standing=ChampionResult.NOT_ASKED,
    reason="no comparison is configured; add `champion` to the project file to enable it",
)
NO_CHAMPION = Comparison(
    standing=ChampionResult.NO_CHAMPION,
    reason="no champion yet: no version has the alias `champion`, so nothing was compared",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChampionPackage:
    """The champion's package, as recorded in the registry."""

    folder: Path
    digest: str | None = None
    """The registered digest, or None if the registry has none."""
    model: str = ""
    """The version as `models:/NAME/NUMBER`, or empty if the package is not from a registry."""
    base: str = ""
    """Where the relative source paths of its feature views start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChampionModel:
    """A champion that was verified and loaded."""

    digest: str
    model: Any
    features: tuple[str, ...]
    is_regression: bool = False
    interval: PredictionInterval | None = None
    rule: OutputRule = NO_RULE
    views: OwnViews | None = None
    """Its views whose features the new model's tables lack, or define differently."""
    own_features: pd.DataFrame | None = None
    """The features of those views for every held-out row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """The data behind the new model, which decides how to compare it fairly."""

    train: pd.DataFrame
    target: str
    holdout_digest: str
    has_time: bool
    chooses_calendar: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Challenger:
    """The new model, and the hold-out on which both are compared."""

    model: Any
    frame: pd.DataFrame
    inputs: pd.DataFrame
    truth: NDArray[Any]
    """The true targets, as canonical class texts or as numbers."""
    interval: PredictionInterval | None = None
    rule: OutputRule = NO_RULE
    history: History | None = None
    """Without it, the champion is assumed not to have seen the hold-out."""
    dataset: Dataset | None = None
    """The parts of a large hold-out. Then `frame` and `inputs` hold only a part of it."""
    views: tuple[str, ...] = ()
    """The views whose features are in the tables, as `identify_view` names them."""
    timezone: str | None = None
    """The zone in which the main source's local times were read."""
    replaced: tuple[str, ...] = ()
    """The columns that hold masks or pseudonyms."""
    objective: Objective | None = None
    units: RowUnits = field(default_factory=RowUnits)
    unlabelled: pd.DataFrame | None = None
    """The rows on days without any label."""

    def predict(
        self, classes: Sequence[str], champion: ChampionModel | None = None
    ) -> AnyPredictions:
        """Predict all held-out rows with the new model, or with the champion if one is given."""
        one, batches = champion or self, self._iter_inputs(champion)
        if self.is_regression:
            numbers = join_predictions(
                predict_numbers(one.model, inputs, truth, one.interval, one.rule)
                for inputs, truth in batches
            )
            return apply_objective(numbers, self.objective)
        said = join_predictions(
            predict_holdout(one.model, inputs, truth, classes, one.rule)
            for inputs, truth in batches
        )
        return apply_objective(said, self.objective)

    def _iter_inputs(
        self, champion: ChampionModel | None
    ) -> Iterator[tuple[pd.DataFrame, NDArray[Any]]]:
        names = list(self.inputs.columns if champion is None else champion.features)
        if self.dataset is None and champion is None:
            yield self.inputs, self.truth
            return
        done = 0
        for frame in self.iter_frames(champion, names):
            yield select_inputs(frame, names), self.truth[done : done + len(frame)]
            done += len(frame)
            if self.dataset is not None:
                report_progress(f"predicting: {done:,} of {len(self.truth):,} rows")

    def iter_frames(
        self, champion: ChampionModel | None, names: Sequence[str] | None = None
    ) -> Iterator[pd.DataFrame]:
        """Yield the hold-out with at least the named columns, as a champion defines them."""
        own = champion.own_features if champion else None
        if champion and champion.views and names:
            stored = [name for name in names if name not in champion.views.features]
            names = list(dict.fromkeys([*stored, *champion.views.columns]))
        done = 0
        for frame in self.dataset.iter_frames(names) if self.dataset else [self.frame]:
            yield frame if own is None else replace_features(frame, own[done : done + len(frame)])
            done += len(frame)

    def read_weights(self, name: str | None) -> NDArray[np.float64] | None:
        """Return a column as numbers, or None if the hold-out lacks it."""
        dataset = self.dataset
        if name is None or name not in (dataset.schema.names if dataset else self.frame):
            return None
        cells = (dataset.read([name]) if dataset else self.frame)[name]
        return pd.to_numeric(cells, errors="coerce").to_numpy(dtype=np.float64, na_value=np.nan)

    @property
    def is_regression(self) -> bool:
        """Whether the new model is a regressor."""
        if self.objective is not None:  # also known for an imported model
            return self.objective.goal is Goal.AMOUNT
        return bool(is_regressor(self.model))


def compare_with_champion(
    package: ChampionPackage | None, rule: Champion | None, challenger: Challenger, seed: int
) -> Comparison:
    """Compare the new model with the champion's package, if there is one."""
    if rule is None:
        return NOT_ASKED
    if package is None:
        return NO_CHAMPION
    found = _try_comparison(package, rule, challenger, seed)
    if rule.reject is Rejection.WORSE and found.standing is ChampionResult.NOT_COMPARABLE:
        return found.model_copy(update={"standing": ChampionResult.INCONCLUSIVE})
    return found


def _try_comparison(
    package: ChampionPackage, rule: Champion, challenger: Challenger, seed: int
) -> Comparison:
    try:
        opened = ModelPackage.open(package.folder, expect_digest=package.digest)
        views = OwnViews.select(opened.views, challenger.views, package.base)
        champion = replace(_load(opened), views=views)
        if obstacle := _find_obstacle(challenger, champion) or _compare_zones(opened, challenger):
            return skip_comparison(f"{obstacle}, or remove `champion` from the project file")
        if views is not None:
            keys = (
                challenger.dataset.read(views.columns) if challenger.dataset else challenger.frame
            )
            champion = replace(champion, own_features=views.compute(keys))
        seen = _find_seen(opened, rule, challenger, champion)
        challenger = _add_weights(challenger, opened)
        champion, pair, units, basis = _predict_fairly(challenger, champion, seen)
        judged = _judge_objective(opened, replace(challenger, units=units), pair, rule.gate_margin)
        judged = _check_unlabelled(judged, pair, challenger, champion)
        if rule.metric:
            is_binding = _is_harm_binding(opened, challenger)
            found = _add_verdict(
                _compare(rule, champion, pair, seed), judged, is_binding=is_binding
            )
        else:
            found = _apply_rejection(rule, judged)
        found = found.model_copy(update={"basis": basis})
    except PackageError as error:
        return skip_comparison(f"the champion's package is unusable: {_advise(package, error)}")
    except StoreUnavailableError:
        raise
    except DataError as error:
        return skip_comparison(f"the champion's views cannot be computed: {error.without_data}")
    except (ValueError, TypeError, AttributeError, ImportError) as error:
        return skip_comparison(f"the champion cannot predict this hold-out: {error}")
    return _withdraw_unfounded(found, pair, is_imported=opened.is_imported)


def _add_weights(challenger: Challenger, champion: ModelPackage) -> Challenger:
    """Read the weight column of the champion's objective. The judge reports an absent one."""
    weights = challenger.read_weights(read_objective(champion).weight)
    return replace(challenger, units=replace(challenger.units, weights=weights))


def _compare_zones(champion: ModelPackage, challenger: Challenger) -> str:
    """The hold-out has only times in UTC, from which another zone's reading cannot be restored."""
    spelling, views = find_spelling(champion.spellings, ""), champion.views
    then, now = (spelling and spelling.timezone) or "UTC", challenger.timezone or "UTC"
    has_dates = any(one.type is ColumnType.TIMESTAMP for one in champion.contract.input.columns)
    if then == now or not (has_dates or (views and any(one.spec["time"] for one in views.views))):
        return ""
    return f"the champion reads local times in {then} instead of {now}; compare them in a rollout"


def _judge_objective(
    champion: ModelPackage, challenger: Challenger, pair: Pair, margin: float | None = None
) -> Comparison:
    try:
        found = judge_pair(read_objective(champion), pair, challenger.units, margin)
    except SpecError as error:
        found = skip_comparison(error.problem)
    classes = {class_text(name) for name in getattr(challenger.model, "classes_", ())}
    known = {*classes, *champion.contract.classes}
    if found.verdict != Verdict.HARM and (problem := _find_renamed(pair[1], known)):
        reason, verdict = f"inconclusive: {problem}; correct these labels", Verdict.INCONCLUSIVE
        found = Comparison(
            standing=ChampionResult.INCONCLUSIVE, reason=reason, verdict=verdict.value
        )
    losses = (*find_gross_faults(champion, classes, pair), *found.losses)
    return found.model_copy(update={"champion": champion.digest, "losses": losses})


def _find_renamed(old: AnyPredictions, known: set[str]) -> str:
    """Describe a class that only the hold-out has, if it seems to replace one of both models."""
    if not isinstance(old, Predictions) or not (unknown := set(old.classes) - known):
        return ""
    names = np.array(old.classes, dtype=object)
    pairs = Counter(zip(names[old.predicted], names[old.truth], strict=True))
    return describe_renamed(pairs, unknown)


def _apply_rejection(rule: Champion, judged: Comparison) -> Comparison:
    standing, reason = judged.standing, judged.reason
    if standing is ChampionResult.INCONCLUSIVE and rule.reject is Rejection.UNPROVEN:
        standing = ChampionResult.NOT_PROVEN
        reason += "; hold out more rows, or set `champion.reject: worse`"
    return judged.model_copy(update={"standing": standing, "reason": reason})


def _is_harm_binding(champion: ModelPackage, challenger: Challenger) -> bool:
    """Return whether Harm rejects a model whatever `champion.metric` and its margin allow."""
    old = read_objective(champion)
    new = challenger.objective or old
    is_changed = old.goal is not Goal.CLASSIFY and (new.goal, new.loss, new.quantile) != (
        old.goal,
        old.loss,
        old.quantile,
    )
    settings = (old.costs, old.capacity, old.weight, old.custom_loss)
    return is_changed or old.goal is Goal.DETECT or any(settings)


def _add_verdict(found: Comparison, judged: Comparison, *, is_binding: bool) -> Comparison:
    """Add the gates' result to that of the project's own metric."""
    changes: dict[str, Any] = {"verdict": judged.verdict, "losses": judged.losses}
    if judged.verdict == Verdict.HARM:
        reason = f"a rollout's default gates find harm: {judged.reason.partition(': ')[2]}"
        changes["losses"] = (*judged.losses, Loss(reason=reason, is_harm=is_binding))
        if found.standing is ChampionResult.NOT_WORSE:
            changes["standing"] = ChampionResult.INCONCLUSIVE
            changes["reason"] = "this is within the margin, but a rollout's default gates find harm"
    return found.model_copy(update=changes)


def _advise(package: ChampionPackage, error: PackageError) -> str:
    """Return the error's message, with the repair command as its remedy if that applies."""
    if not package.model or error.code not in _DAMAGE_CODES:
        return str(error)
    command = shlex.join(["sluice", "package", "repair", package.model])
    return (
        f"{error.problem}; to restore it, run `{command}` with the "
        "--workspace or --namespace of this training, if any"
    )


def _withdraw_unfounded(found: Comparison, pair: Pair, *, is_imported: bool) -> Comparison:
    """Make a result inconclusive if its figures prove nothing about the two versions."""
    changes, reason = dict[str, Any](), ""
    if is_imported:
        changes["losses"] = tuple(Loss(reason=one.reason) for one in found.losses)
        if found.verdict == Verdict.HARM:
            changes["verdict"] = Verdict.INCONCLUSIVE.value
        if found.standing is ChampionResult.WORSE:
            reason = (
                "the champion was imported and may have seen these rows, so the rollout decides"
            )
            if not found.method:
                changes["losses"] += (Loss(reason=found.reason.partition(": ")[2]),)
    elif found.basis == _FITTED_AGAIN and _scores_the_same(found, pair):
        changes["verdict"] = found.verdict if found.losses else Verdict.INCONCLUSIVE.value
        reason = (
            "both pipelines score the same, so only the rollout can show the effect of the new data"
        )
    if reason:
        changes |= {"standing": ChampionResult.INCONCLUSIVE, "reason": reason}
    return found.model_copy(update=changes)


def _scores_the_same(found: Comparison, pair: Pair) -> bool:
    if found.method and found.value is not None and found.champion_value is not None:
        return math.isclose(found.value, found.champion_value, rel_tol=1e-6)
    new, old = pair
    is_equal = np.allclose(new.predicted, old.predicted, atol=0) and np.allclose(
        new.means, old.means
    )
    return is_equal and found.standing is not ChampionResult.NOT_COMPARABLE


def _find_seen(
    package: ModelPackage, rule: Champion, challenger: Challenger, champion: ChampionModel
) -> NDArray[np.bool_]:
    """Return which rows of the hold-out the champion must be assumed to have been trained on."""
    history, none = challenger.history, np.zeros(len(challenger.frame), dtype=bool)
    if history is None or package.is_imported:
        return none
    data = package.lineage.get("data", {})
    if "refit" in data:
        return find_seen_rows(package, challenger.iter_frames(champion))
    split = package.lineage.get("parameters", {}).get("values", {}).get("split", {})
    is_unseen = data.get("holdout") == history.holdout_digest or (
        history.has_time and split.get("method") == "temporal"
    )
    # A random hold-out of changed data overlaps the champion's training rows. The strict rule has
    # always accepted that, and existing projects keep their results.
    return none if is_unseen or (rule.metric and rule.reject is Rejection.UNPROVEN) else ~none


def _predict_fairly(
    challenger: Challenger, champion: ChampionModel, seen: NDArray[np.bool_]
) -> tuple[ChampionModel, Pair, RowUnits, str | None]:
    """Return the champion's fit, both out-of-sample predictions, and how they were obtained.

    In a time series, a champion that has seen part of the hold-out also has more recent data than
    the evaluated fit, so even the rows after that part would favour it.
    """
    history = challenger.history
    if history is None or not seen.any():
        return champion, _predict_both(challenger, champion), challenger.units, None
    if not history.has_time and (~seen).mean() >= MIN_NEW_SHARE:
        ours, theirs = _predict_both(challenger, champion)
        basis = f"on the {(~seen).sum():,} hold-out rows that are new to the champion"
        return champion, (ours.at(~seen), theirs.at(~seen)), challenger.units.at(~seen), basis
    champion = _fit_again(champion, history, challenger.model)
    return champion, _predict_both(challenger, champion), challenger.units, _FITTED_AGAIN


def _check_unlabelled(
    judged: Comparison, pair: Pair, challenger: Challenger, champion: ChampionModel
) -> Comparison:
    """Keep Safe only if it also applies to the days without any label."""
    if (rows := challenger.unlabelled) is None or judged.verdict != Verdict.SAFE:
        return judged
    inputs = select_inputs(rows, list(challenger.inputs.columns))
    truth = np.resize(challenger.truth, len(rows))  # only the predictions are compared
    other = replace(challenger, frame=rows, inputs=inputs, truth=truth, dataset=None)
    own = champion.views.compute(rows) if champion.views else None
    try:
        unlabelled = _predict_both(other, replace(champion, own_features=own))
    except ValueError:  # such as a new category, which says nothing about the difference
        return judged
    return check_unlabelled(judged, pair, unlabelled)


def _fit_again(champion: ChampionModel, history: History, new: Any) -> ChampionModel:
    rows = history.train
    if champion.views is not None:
        rows = drop_reviewed(rows)  # they have no keys
        rows = replace_features(rows, champion.views.compute(rows))
    inputs = select_inputs(rows, champion.features)
    truth = select_truth(rows, history.target, champion.model)
    try:
        with warnings.catch_warnings(action="ignore"):
            if own := fit_again(champion.model, rows):
                return replace(champion, model=own)
            model = clone(champion.model)
            if history.chooses_calendar:
                _copy_calendar(new, model)
            return replace(champion, model=fit_rows(model, inputs, truth))
    except Exception as error:  # Each library has its own errors, which may quote personal values.
        raise ValueError(f"refitting its pipeline raised {type(error).__name__}") from error


def _copy_calendar(new: Any, old: Any) -> None:
    """Give both pipelines the evaluated fit's date encoding, as only final fits choose theirs."""
    source, target = (
        next((one for one in parts if isinstance(one, ColumnTransformer)), None)
        for parts in (new.get_params().values(), old.get_params().values())
    )
    if source is None or target is None:
        return
    ours, theirs = (
        [part for part in one.transformers if part[0].startswith(("days", "date "))]
        for one in (clone(source), target)
    )
    new_dates, old_dates = ([p[2] for p in one if p[0] != "days"] for one in (ours, theirs))
    if old_dates and old_dates == new_dates:
        place = target.transformers.index(theirs[0])
        target.transformers[place : place + len(theirs)] = ours


def compare_import(challenger: Challenger, champion: ModelPackage) -> Comparison:
    """Compare an imported model with the champion, by the champion's objective."""
    challenger = replace(challenger, rule=OutputRule(positive=read_objective(champion).positive))
    challenger = _add_weights(challenger, champion)
    found = _judge_objective(champion, challenger, _predict_both(challenger, _load(champion)))
    return found.model_copy(update={"basis": "on the sample, which either model may have seen"})


def _find_obstacle(challenger: Challenger, champion: ChampionModel) -> str:
    """Return why the models cannot be compared and how to fix it, or an empty string."""
    if champion.is_regression != challenger.is_regression:
        kinds = ("a classifier", "the new model predicts numbers")
        if champion.is_regression:
            kinds = ("a regression model", "the new model predicts classes")
        return (
            f"the champion is {kinds[0]}, but {kinds[1]}; register the new model under another name"
        )
    known = challenger.dataset.schema.names if challenger.dataset else challenger.frame.columns
    needed = list(champion.features)
    if views := champion.views:
        needed = [*views.columns, *(name for name in needed if name not in views.features)]
    if replaced := [name for name in needed if name in challenger.replaced]:
        return (
            f"the champion needs the raw values of {replaced[0]!r}, which are masked or"
            " pseudonymized; register the new model under another name"
        )
    absent = [name for name in needed if name not in known]
    if absent:
        return f"the champion needs the column {absent[0]!r}, which is not in `schema`; add it"
    return ""


def load_champion(folder: Path, digest: str | None = None) -> ChampionModel:
    """Verify a package's files and digest, then unpickle its model.

    Raises:
        PackageError: The directory is not a package, was modified, or has another digest.
    """
    return _load(ModelPackage.open(folder, expect_digest=digest))


def _load(package: ModelPackage) -> ChampionModel:
    if package.is_imported or find_interpreter(package):
        model = load_model(package)
    else:
        package.import_code()
        model = pickle.loads(package.read(MODEL_FILE))  # noqa: S301 - verified above
    contract = package.contract
    predictor = Predictor(model, contract)
    own = predictor.environment
    if warning := run_check(package, predictor, own.requirements.versions if own else None):
        logging.getLogger(__name__).warning("Champion: %s", warning)
    return ChampionModel(
        digest=package.digest,
        model=model,
        features=tuple(column.name for column in contract.input.columns),
        is_regression=not contract.classes,
        interval=contract.interval,
        rule=contract.rule,
    )


def _predict_both(
    challenger: Challenger, champion: ChampionModel
) -> tuple[AnyPredictions, AnyPredictions]:
    classes: tuple[str, ...] = ()
    if not challenger.is_regression:
        both = np.append(challenger.truth, find_classes(champion.model, challenger.truth))
        classes = find_classes(challenger.model, both, challenger.rule.positive)
    return challenger.predict(classes), challenger.predict(classes, champion)


def _compare(rule: Champion, champion: ChampionModel, pair: Pair, seed: int) -> Comparison:
    assert rule.metric
    value, champion_value = (measure(rule.metric, predictions) for predictions in pair)
    interval = paired_interval(rule.metric, pair, rule.confidence, seed)
    if value is None or champion_value is None or interval is None:
        return skip_comparison(f"{rule.metric} cannot be computed for both models on this hold-out")
    margin = rule.margin * abs(champion_value) if rule.relative else rule.margin
    standing = _judge(rule, interval, margin)
    reason = _format_interval(rule, interval, margin, standing)
    if standing is ChampionResult.WORSE:
        reason += "; improve the model, or increase `champion.margin`"
    return Comparison(
        standing=standing,
        reason=reason,
        champion=champion.digest,
        metric=rule.metric,
        value=value,
        champion_value=champion_value,
        difference=rule.metric.sign * (value - champion_value),
        low=interval.low,
        high=interval.high,
        margin=margin,
        confidence=rule.confidence,
        method=interval.method,
    )


def _judge(rule: Champion, interval: Interval, margin: float) -> ChampionResult:
    if interval.low >= -margin:
        return ChampionResult.NOT_WORSE
    if rule.reject is Rejection.UNPROVEN:
        return ChampionResult.NOT_PROVEN
    return ChampionResult.WORSE if interval.high < -margin else ChampionResult.INCONCLUSIVE


def _format_interval(
    rule: Champion, found: Interval, margin: float, standing: ChampionResult
) -> str:
    interval = (
        f"{rule.metric} gain {found.low:+.4f} to {found.high:+.4f}, {rule.confidence:.0%} interval"
    )
    if standing is ChampionResult.NOT_WORSE:
        return f"not worse than the champion by more than the margin of {margin:g} ({interval})"
    if standing is ChampionResult.INCONCLUSIVE:
        return (
            "inconclusive: the hold-out neither shows nor rules out a loss of more than "
            f"{margin:g} ({interval})"
        )
    if standing is ChampionResult.WORSE:
        return f"worse than the champion by more than the margin of {margin:g} ({interval})"
    return (
        f"may be worse than the champion by more than the margin of {margin:g} ({interval}); "
        "improve the model, hold out more rows, or increase `champion.margin`"
    )


def skip_comparison(reason: str) -> Comparison:
    """Return the result of a comparison that was not possible."""
    return Comparison(standing=ChampionResult.NOT_COMPARABLE, reason=f"not comparable: {reason}")
