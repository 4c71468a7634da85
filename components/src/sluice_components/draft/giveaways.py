"""Target leakage detection: copies of the target, and columns recorded after the outcome."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_package.schema import ColumnType

from sluice_components.draft.sample import Sample
from sluice_components.filled_cells import find_only_class
from sluice_components.table.profile import ColumnProfile

_NUMBERS: Final = frozenset({ColumnType.INTEGER, ColumnType.FLOAT})
_LEAST_ROWS: Final = 100
"""Minimum number of rows needed to judge a column."""
_MOST_ROWS: Final = 10_000
_COPY: Final = 0.999999
"""Correlation above which a numeric column counts as a copy of the target."""
_NEARLY: Final = 0.98
"""Explained fraction of the target at which a feature is suspected of leakage."""
_NEARLY_BY_SIGN: Final = 0.9
"""Lower than `_NEARLY`, because two dates on the same day occur with any outcome."""
_MANY_VALUES: Final = 40
_MOST_TERMS: Final = 5
_WORTH_A_TERM: Final = 2 / 3
"""A term is added to a sum only if it reduces the unexplained variance to this fraction or less."""
_MOST_PARTS: Final = 200
_LEAST_PER_PART: Final = 10
_LEAST_FILLED: Final = 20
_SIGNIFICANCE: Final = 0.01
_TELLING_ODDS: Final = 20.0
"""Odds ratio between missingness and class that suggests leakage. Legitimate features are lower."""


def find_giveaways(
    sample: Sample, target: ColumnProfile, owner: Sequence[ColumnProfile]
) -> Iterator[str]:
    """Yield the columns whose value or missingness determines the target.

    Such columns are copies of the target or were recorded after it.
    """
    known = _choose_rows(sample, target, owner)
    if len(known) < _LEAST_ROWS:
        return
    if target.type in _NUMBERS and target.distinct > _MANY_VALUES:
        yield from _find_copies(sample, target, known)
        return
    classes = pd.factorize(sample.read(target).iloc[known])[0]
    if not classes.any():
        return  # any column trivially predicts a single class
    for column in sample.profile.columns:
        if column is target:
            continue
        is_empty = sample.find_empty(column)[known]
        is_late = any(find_only_class(rows, classes) is not None for rows in (is_empty, ~is_empty))
        if is_late or _has_one_class_each(sample, column, known, classes):
            yield column.name


def _has_one_class_each(
    sample: Sample, column: ColumnProfile, known: NDArray[np.int64], classes: NDArray[np.int64]
) -> bool:
    """Return whether a column's values repeat and each occurs with only one class."""
    if column.distinct > len(known) / 10:
        return False
    codes = pd.factorize(sample.read(column).iloc[known], use_na_sentinel=False)[0]
    pairs = pd.DataFrame({"cell": codes, "class": classes}).drop_duplicates()
    return bool(len(pairs) == codes.max() + 1 > 1)


def _choose_rows(
    sample: Sample, target: ColumnProfile, owner: Sequence[ColumnProfile]
) -> NDArray[np.int64]:
    """Return the rows that have a target, one per group, because a group's rows are dependent."""
    known = ~sample.find_empty(target) & ~sample.find_unreadable(target)
    if owner:
        names = pd.DataFrame({column.name: sample.read(column) for column in owner})
        known &= ~names[known].duplicated().reindex(names.index, fill_value=True).to_numpy()
    return np.flatnonzero(known)


def _find_copies(sample: Sample, target: ColumnProfile, known: NDArray[np.int64]) -> Iterator[str]:
    """Yield the columns that copy a numeric target, possibly rescaled or as its logarithm."""
    truth = sample.read_numbers(target).iloc[known]
    for column in sample.profile.columns:
        if column is target or column.type not in _NUMBERS or column.distinct <= 1:
            continue
        cells = sample.read_numbers(column).iloc[known]
        if abs(cells.corr(truth)) > _COPY or _compare_order(cells, truth) > _COPY:
            yield column.name


def _compare_order(cells: "pd.Series[float]", truth: "pd.Series[float]") -> float:
    """Return the absolute Spearman correlation, or 0 if too few rows have both values."""
    both = cells.notna() & truth.notna()
    if both.sum() < _LEAST_ROWS or cells[both].min() == cells[both].max():
        return 0.0
    return float(abs(cells[both].rank().corr(truth[both].rank())))


def find_hints(
    sample: Sample,
    target: ColumnProfile,
    features: Sequence[ColumnProfile],
    owner: Sequence[ColumnProfile],
) -> Iterator[str]:
    """Yield warnings about features so predictive that they may leak the target."""
    for names, what in _group_suspects(sample, target, features, owner):
        yield from _warn(names, what)


def _group_suspects(
    sample: Sample,
    target: ColumnProfile,
    features: Sequence[ColumnProfile],
    owner: Sequence[ColumnProfile],
) -> Iterator[tuple[list[str], str]]:
    known = _choose_rows(sample, target, owner)
    known = known[:: max(1, len(known) // _MOST_ROWS)]
    if len(known) < _LEAST_ROWS:
        return
    if target.type in _NUMBERS and target.distinct > _MANY_VALUES:
        truth = sample.read_numbers(target).iloc[known]
        numbers = {
            column.name: sample.read_numbers(column).iloc[known]
            for column in features
            if column.type in _NUMBERS
        }
        yield from _hint_at_amounts(numbers, truth, target.name)
        return
    classes = pd.factorize(sample.read(target).iloc[known])[0]
    telling, late, absent = list[str](), list[str](), list[str]()
    for column in features:
        cells = sample.read(column).iloc[known]
        if _measure_purity(_part(cells, column), classes) >= _NEARLY:
            telling.append(column.name)
        elif _is_filled_in_late(cells, column, classes):
            late.append(column.name)
        elif _is_absent_for_a_class(cells, classes):
            absent.append(column.name)
    yield (telling, f"enough to predict {target.name} in nearly all rows")
    yield (late, f"0 or empty in most rows, and highly predictive of {target.name} in the others")
    yield (absent, f"highly predictive of {target.name} just by being empty or not")


def find_suspects(
    sample: Sample, target: ColumnProfile, features: Sequence[ColumnProfile]
) -> list[str]:
    """Return the features that `find_hints` warns about."""
    return [name for names, _ in _group_suspects(sample, target, features, ()) for name in names]


def is_related(sample: Sample, target: ColumnProfile, flags: NDArray[np.bool_]) -> bool:
    """Return whether the target differs significantly between the flagged rows and the others."""
    from scipy.stats import chi2_contingency  # noqa: PLC0415 - slow to import

    truth = sample.read(target)
    if target.type in _NUMBERS and target.distinct > _MANY_VALUES:
        truth = (truth.rank(pct=True) * 4).clip(upper=3) // 1
    counts = pd.crosstab(truth, flags)
    return bool(counts.size and chi2_contingency(counts).pvalue < _SIGNIFICANCE)


def is_predicted_by_sign(
    sample: Sample, target: ColumnProfile, numbers: "pd.Series[float]"
) -> bool:
    """Return whether the sign of a number predicts the class in nearly all rows that have both."""
    known = _choose_rows(sample, target, ())
    known = known[numbers.notna().to_numpy()[known]]
    if len(known) < _LEAST_ROWS or target.distinct > _MANY_VALUES:
        return False
    signs = pd.factorize(np.sign(numbers.to_numpy()[known]))[0]
    classes = pd.factorize(sample.read(target).iloc[known])[0]
    return _measure_purity(signs, classes) >= _NEARLY_BY_SIGN


def _hint_at_amounts(
    numbers: "dict[str, pd.Series[float]]", truth: "pd.Series[float]", target: str
) -> Iterator[tuple[list[str], str]]:
    alone = [name for name in numbers if _compare_order(numbers[name], truth) >= _NEARLY]
    yield (alone, f"enough to predict {target} almost exactly")
    others = pd.DataFrame({name: numbers[name] for name in numbers if name not in alone})
    if len(others.columns) > 1 and truth.min() < truth.max():
        terms = _find_terms(others, truth)
        yield (terms, f"together enough to predict {target} almost exactly")


def _warn(names: Sequence[str], what: str) -> Iterator[str]:
    they, them = ("it is", "it") if len(names) == 1 else ("they are", "them")
    if names:
        yield (
            f"{', '.join(names)}: {what}; if {they} known only after the outcome (target "
            f"leakage), remove {them} from `features`"
        )


def _find_terms(numbers: pd.DataFrame, truth: "pd.Series[float]") -> list[str]:
    """Return a few columns whose weighted sum nearly equals the target, or an empty list.

    Source: orthogonal matching pursuit, Pati, Rezaiifar and Krishnaprasad (1993), 27th Asilomar
    Conference on Signals, Systems and Computers.
    """
    numbers = numbers.loc[:, numbers.std() > 0]
    scaled = ((numbers - numbers.mean()) / numbers.std()).fillna(0).to_numpy()
    wanted = (truth - truth.mean()).to_numpy()
    left, unexplained, terms = wanted, 1.0, list[int]()
    while len(terms) < min(_MOST_TERMS, scaled.shape[1]):
        following = [*terms, int(np.abs(scaled.T @ left).argmax())]
        weights = np.linalg.lstsq(scaled[:, following], wanted)[0]
        left = wanted - scaled[:, following] @ weights
        share = float((left**2).sum() / (wanted**2).sum())
        if share > _WORTH_A_TERM * unexplained:
            break
        terms, unexplained = following, share
    return [numbers.columns[place] for place in terms] if unexplained <= 1 - _NEARLY else []


def _part(cells: "pd.Series[Any]", column: ColumnProfile) -> NDArray[np.int64]:
    """Return each row's category code or quantile bin. Missing values get their own code."""
    if column.type not in _NUMBERS:
        return pd.factorize(cells, use_na_sentinel=False)[0]
    parts = min(_MOST_PARTS, len(cells) // _LEAST_PER_PART)
    values, codes, counts = np.unique(cells.to_numpy(), return_inverse=True, return_counts=True)
    is_known = ~np.isnan(values)
    ranks = (counts.cumsum() - (counts - 1) / 2) / max(1, int(counts[is_known].sum()))
    return np.asarray(np.where(is_known, ranks * parts, parts + 1)[codes], dtype=np.int64)


def _measure_purity(parts: NDArray[np.int64], classes: NDArray[np.int64]) -> float:
    """Return the fraction of the majority-class baseline's errors that the bins eliminate."""
    counts = np.zeros((parts.max() + 1, classes.max() + 1))
    np.add.at(counts, (parts, classes), 1)
    usual = counts[:, counts.sum(axis=0).argmax()]
    told = np.where(counts.sum(axis=1) >= _LEAST_PER_PART, counts.max(axis=1), usual)
    return float((told - usual).sum() / max(1, len(classes) - usual.sum()))


def _is_filled_in_late(
    cells: "pd.Series[Any]", column: ColumnProfile, classes: NDArray[np.int64]
) -> bool:
    """Return whether a column is mostly empty or 0, and being filled predicts the class."""
    is_number = column.type in _NUMBERS
    is_filled = np.nan_to_num(cells.to_numpy()) != 0 if is_number else cells.notna().to_numpy()
    is_flag = column.type is not ColumnType.STRING and column.distinct <= 2  # noqa: PLR2004
    if is_flag or not _LEAST_FILLED <= is_filled.sum() <= len(cells) / 2:
        return False
    return _measure_odds(is_filled, classes) >= _TELLING_ODDS


def _is_absent_for_a_class(cells: "pd.Series[Any]", classes: NDArray[np.int64]) -> bool:
    """Return whether a column's missingness, such as a missing reason, predicts the class."""
    is_filled = cells.notna().to_numpy()
    is_unusual = classes != np.bincount(classes).argmax()
    if min((~is_filled).sum(), is_unusual.sum()) < _LEAST_FILLED:
        return False  # a few rows of a rare class may all be filled in by chance
    return _measure_odds(is_filled, classes) >= _TELLING_ODDS


def _measure_odds(is_filled: NDArray[np.bool_], classes: NDArray[np.int64]) -> float:
    """Return the odds ratio of the majority class between filled and empty rows, at least 1."""
    is_usual = classes == np.bincount(classes).argmax()
    counts = [
        (is_usual[rows] == wanted).sum() + 0.5
        for rows in (is_filled, ~is_filled)
        for wanted in (True, False)
    ]
    odds = counts[0] * counts[3] / (counts[1] * counts[2])
    return float(max(odds, 1 / odds))
