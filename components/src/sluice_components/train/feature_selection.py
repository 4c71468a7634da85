"""Feature selection: drops constant, duplicate and uninformative features."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.model_selection import GroupKFold
from sluice_core.text import format_count

from sluice_components.errors import TrainingError
from sluice_components.evaluation_report import FeatureChoice, FeatureSelection
from sluice_components.project.features import Features, OwnFunction
from sluice_components.train.columns import plan_columns
from sluice_components.train.own_function import add_columns, build_own_step
from sluice_components.train.preprocessing import build_pipeline

_DIGITS: Final = 6
"""Decimal places of standardized values to compare. Copies in another unit differ by rounding."""
_CLEAR: Final = 0.01
"""Distance from the mean, in standard deviations, beyond which a value's sign is reliable."""
_ORDERED: Final = 10_000
"""Rows whose ranks must also match, because an extreme outlier makes other values look equal."""
_ASKED: Final = 1000
"""Number of rows used to test which columns the custom feature function needs."""

FOLDS: Final = 3
REPEATS: Final = 3
"""Number of shuffles per feature."""
LEAST_ROWS: Final = 100
"""Minimum rows for a reliable result. With classes, half as many must be outside the largest."""
MOST_ROWS: Final = 10_000
MOST_ANSWERS: Final = 2_000_000
"""Limit on rows x features x repeats, which determines the run time. Wide tables get fewer rows."""
STANDARD_ERRORS: Final = 2.0
"""An error increase within this many standard errors is not significant."""

Numbers = NDArray[np.float64]


@dataclass(frozen=True, slots=True, kw_only=True)
class Examples:
    """Training rows."""

    inputs: pd.DataFrame
    truth: NDArray[Any]
    """Target values: numbers for regression, otherwise classes."""
    owners: NDArray[Any]
    """The group of each row. A group is never split across folds."""
    is_regression: bool

    def at(self, rows: NDArray[Any]) -> "Examples":
        """Return the rows at these positions."""
        return Examples(
            inputs=self.inputs.iloc[rows],
            truth=self.truth[rows],
            owners=self.owners[rows],
            is_regression=self.is_regression,
        )


class Growth(NamedTuple):
    """The relative increase of the prediction error."""

    mean: float
    deviation: float
    """Standard error of the mean."""

    @property
    def is_felt(self) -> bool:
        """Whether the increase is statistically significant."""
        return self.mean > STANDARD_ERRORS * self.deviation


def _judge_use(
    examples: Examples, features: Features, names: Sequence[str], seed: int
) -> Iterator[FeatureChoice]:
    """Yield whether each named feature is kept, with the reason.

    Use is measured as permutation importance on cross-validation folds. A feature's values are
    shuffled among the held-out rows, together with all columns it is encoded into. Redundant
    features can be dropped one at a time but not all together, so the features that appear useless
    are also shuffled jointly.

    Source: Breiman (2001), Random Forests, Machine Learning 45, section 10.

    Args:
        examples: The training rows only.
        features: All features available to the model.
        names: The features that may be dropped.
        seed: The project's seed.
    """
    some = examples.at(_draw_rows(examples, len(features.names), seed))
    few = _find_lack(some)
    judge = None if few else _Judge(dict(_encode_columns(some, features, seed)), some, seed)
    if judge is None or not judge.is_able:
        few = few or format_count(len(examples.truth), "training row")
        reason = f"too little data to measure its effect ({few})"
        yield from (FeatureChoice(column=name, kept=True, reason=reason) for name in names)
        return
    alone = {name: judge.shuffle([name]) for name in names}
    spared = _spare_together(judge, alone)
    for name, growth in alone.items():
        if growth.is_felt:
            reason = f"predictions are {_format_share(growth.mean)} worse without it"
        elif spared[name].is_felt:
            worse = _format_share(spared[name].mean)
            reason = f"predictions are {worse} worse without both it and the dropped features"
        else:
            change = f"{growth.mean:+.1%}"
            reason = f"the error changes by {change} without it, which is not significant"
        kept = growth.is_felt or spared[name].is_felt
        yield FeatureChoice(column=name, kept=kept, reason=reason)


def _spare_together(judge: "_Judge", alone: Mapping[str, Growth]) -> dict[str, Growth]:
    """Return the cost of dropping each seemingly useless feature, on top of earlier drops."""
    useless = sorted(
        (name for name, growth in alone.items() if not growth.is_felt),
        key=lambda name: alone[name].mean,
    )
    whole = judge.shuffle(useless) if useless else Growth(0.0, 0.0)
    if not whole.is_felt:
        return dict.fromkeys(useless, whole)
    costs, dropped = dict[str, Growth](), list[str]()
    for name in useless:
        costs[name] = judge.shuffle([*dropped, name])
        if not costs[name].is_felt:
            dropped.append(name)
    return costs


def _format_share(share: float) -> str:
    if share > 10:  # noqa: PLR2004 - the baseline error is near zero
        return "more than ten times"
    return f"{share:.1%}" if share >= 0.001 else "less than 0.1%"  # noqa: PLR2004 - 0.1%


def _draw_rows(examples: Examples, width: int, seed: int) -> NDArray[Any]:
    """Sample row positions in their original order, oversampling rare classes."""
    rows = len(examples.truth)
    most = max(10 * LEAST_ROWS, min(MOST_ROWS, MOST_ANSWERS // (width * REPEATS)))
    if rows <= most:
        return np.arange(rows)
    order = np.random.default_rng(seed).permutation(rows)
    kind = np.zeros(rows) if examples.is_regression else pd.factorize(examples.truth)[0][order]
    places = pd.Series(kind).groupby(kind).cumcount().to_numpy()
    return np.sort(order[places < most / len(np.unique(kind))])


def _encode_columns(
    examples: Examples, features: Features, seed: int
) -> Iterator[tuple[str, Numbers]]:
    """Yield each feature encoded for trees: one column, or several for a date or text."""
    none: dict[str, tuple[str, ...]] = dict.fromkeys(features.by_use, ())
    for use, names in features.by_use.items():
        for name in names:
            column = examples.inputs[[name]]
            if use == "numeric":
                yield name, column.to_numpy(dtype=np.float64)
                continue
            try:
                plan = plan_columns(column, features.model_copy(update={**none, use: (name,)}))
            except TrainingError:  # the sampled rows have no words in this column
                yield name, np.zeros((len(column), 1))
                continue
            steps = build_pipeline(_build_trees(examples, seed), plan, seed)[:-1]
            cells = steps.fit_transform(column, examples.truth)
            dense = cells.toarray() if hasattr(cells, "toarray") else cells
            yield name, np.asarray(dense, dtype=np.float64)


def _build_trees(examples: Examples, seed: int) -> Any:
    """Return a fast model that accepts missing values and needs no scaling."""
    shared = {"min_samples_leaf": 10, "early_stopping": False, "random_state": seed}
    if examples.is_regression:
        return HistGradientBoostingRegressor(max_iter=100, **shared)
    # each iteration grows a tree for each class
    rounds = max(10, 200 // len(np.unique(examples.truth)))
    return HistGradientBoostingClassifier(max_iter=rounds, **shared)


class _Fold(NamedTuple):
    """A fold's held-out rows, repeated once per shuffle, and a model fitted on the other rows."""

    model: Any
    cells: Numbers
    truth: NDArray[Any]
    errors: Numbers


class _Judge:
    """Cross-validated models that measure the effect of shuffling features."""

    def __init__(self, blocks: Mapping[str, Numbers], examples: Examples, seed: int) -> None:
        """Fit one model per fold on the encoded features."""
        ends = np.cumsum([block.shape[1] for block in blocks.values()])
        self._places = {
            name: np.arange(end - block.shape[1], end)
            for end, (name, block) in zip(ends, blocks.items(), strict=True)
        }
        self._seed = seed
        cells = np.hstack(list(blocks.values()))
        self._folds = list(_fit_folds(cells, examples, seed))
        self.is_able = len(self._folds) == FOLDS

    def shuffle(self, names: Sequence[str]) -> Growth:
        """Return the error increase when these features are shuffled with the same permutation."""
        random = np.random.default_rng(self._seed)
        places = np.concatenate([self._places[name] for name in names])
        growth = []
        for fold in self._folds:
            before = fold.cells[:, places]
            orders = [random.permutation(len(fold.errors)) for _ in range(REPEATS)]
            fold.cells[:, places] = before[np.concatenate(orders)]
            errors = _measure_errors(fold.model, fold.cells, np.tile(fold.truth, REPEATS))
            fold.cells[:, places] = before
            growth.append(errors.reshape(REPEATS, -1).mean(axis=0) - fold.errors)
        rows = np.concatenate(growth)
        usual = max(float(np.mean(np.concatenate([f.errors for f in self._folds]))), 1e-12)
        return Growth(float(rows.mean()) / usual, float(rows.std()) / len(rows) ** 0.5 / usual)


def _find_lack(examples: Examples) -> str:
    """Describe what is too scarce for a reliable result, or return "" if there is enough data."""
    rows, owners = len(examples.truth), len(np.unique(examples.owners))
    if rows < LEAST_ROWS:
        return format_count(rows, "training row")
    if owners < FOLDS:
        return f"{format_count(owners, 'group')} of training rows"
    if examples.is_regression:
        return ""
    others = rows - int(np.unique(examples.truth, return_counts=True)[1].max())
    return (
        f"{format_count(others, 'training row')} outside the largest class"
        if 2 * others < LEAST_ROWS
        else ""
    )


def _fit_folds(cells: Numbers, examples: Examples, seed: int) -> Iterator[_Fold]:
    """Yield a fitted model per fold, skipping folds whose training target is constant."""
    truth: NDArray[Any]
    if examples.is_regression:
        # Use ranks, because a few extreme values would dominate the error.
        truth = pd.Series(examples.truth).rank(pct=True).to_numpy()
    else:
        truth = pd.factorize(examples.truth)[0]
    folds = GroupKFold(FOLDS, shuffle=True, random_state=seed)
    for learned, held in folds.split(cells, groups=examples.owners):
        if np.ptp(truth[learned]) == 0:
            continue
        model = _build_trees(examples, seed).fit(cells[learned], truth[learned])
        errors = _measure_errors(model, cells[held], truth[held])
        yield _Fold(model, np.tile(cells[held], (REPEATS, 1)), truth[held], errors)


def _measure_errors(model: Any, cells: Numbers, truth: NDArray[Any]) -> Numbers:
    """Return each row's squared error, or its multiclass Brier score for a classifier."""
    if not hasattr(model, "classes_"):
        return np.asarray(np.square(np.asarray(model.predict(cells)) - truth))
    stated = np.asarray(model.predict_proba(cells))
    places = np.searchsorted(model.classes_, truth).clip(max=len(model.classes_) - 1)
    is_known = model.classes_[places] == truth
    right = np.where(is_known, stated[np.arange(len(truth)), places], 0.0)
    return np.asarray(np.square(stated).sum(axis=1) - 2 * right + 1)


def select_features(examples: Examples, features: Features, seed: int) -> FeatureSelection:
    """Decide whether to keep each feature, with a reason. The result is deterministic.

    Raises:
        TrainingError: The custom feature function fails.
    """
    found = {one.column: one for one in _find_repetition(examples.inputs, features)}
    rest, function = features.without(found), features.function
    if rest.names:
        seen = rest
        if function is not None:
            own = build_own_step(function, examples.inputs)
            examples = replace(examples, inputs=own.transform(examples.inputs))
            seen = add_columns(rest, own)
        found |= {one.column: one for one in _judge_use(examples, seen, rest.names, seed)}
    if function is not None:
        dropped = [name for name in features.names if not found[name].kept]
        for name in _find_needed(function, examples.inputs[list(features.names)], dropped):
            found[name] = FeatureChoice(column=name, kept=True, reason=f"{function.name} needs it")
    return FeatureSelection(columns=tuple(found[name] for name in features.names))


def _find_repetition(inputs: pd.DataFrame, features: Features) -> Iterator[FeatureChoice]:
    """Yield the features that are constant or duplicate another feature."""
    first, rows = dict[bytes, str](), f"{len(inputs):,} training rows"
    for use, names in features.by_use.items():
        for name in names:
            values = inputs[name]
            if len(values.unique()) <= 1:
                what = "no value in any of" if values.isna().all() else "the same value in all"
                yield FeatureChoice(column=name, kept=False, reason=f"it has {what} {rows}")
                continue
            twin = first.setdefault(_sign(values, use), name)
            if twin != name:
                reason = f"it duplicates {twin!r} in all {rows}"
                yield FeatureChoice(column=name, kept=False, reason=reason)


def _sign(values: "pd.Series[Any]", use: str) -> bytes:
    """Return a fingerprint that is equal for columns that differ only in units or labels."""
    if use in {"categorical", "text"}:
        codes, distinct = pd.factorize(values, use_na_sentinel=False)
        if len(distinct) > len(values) / 2:  # mostly unique, so equal codes prove nothing
            return _digest(use, pd.util.hash_pandas_object(values, index=False).to_numpy())
        if len(distinct) > 2:  # noqa: PLR2004 - two categories are compared as numbers
            return _digest("groups", codes)
        values = pd.Series(codes)
    elif use == "dates":
        values = (values - pd.Timestamp(0)) / pd.Timedelta(seconds=1)
    if len(values.dropna().unique()) == 1:
        return _digest("gaps", values.isna().to_numpy())
    numbers = values.to_numpy(dtype=np.float64)
    scaled = (numbers - np.nanmean(numbers)) / np.nanstd(numbers)
    turn = -1 if (scaled[np.abs(scaled) > _CLEAR][:1] < 0).any() else 1
    places = pd.Series(turn * numbers[:_ORDERED]).rank(method="dense").to_numpy()
    # adding zero turns -0.0 into 0.0
    cells = np.append(np.round(turn * scaled, _DIGITS) + 0.0, places)
    # A date never duplicates a number, because it also provides weekdays and months.
    return _digest("dates" if use == "dates" else "numbers", np.nan_to_num(cells, nan=np.inf))


def _digest(kind: str, values: Any) -> bytes:
    return hashlib.sha256(kind.encode() + np.ascontiguousarray(values).tobytes()).digest()


def _find_needed(
    function: OwnFunction, inputs: pd.DataFrame, dropped: Iterable[str]
) -> Iterator[str]:
    """Yield the dropped columns without which the function fails or returns other values."""
    some = inputs.iloc[:: max(1, len(inputs) // _ASKED)]
    wanted = build_own_step(function, some).transform(some).drop(columns=some.columns)
    for name in dropped:
        without = some.drop(columns=name)
        try:
            made = build_own_step(function, without).transform(without)
        except TrainingError:
            yield name
            continue
        if made.drop(columns=without.columns).equals(wanted):
            some = without
        else:
            yield name
