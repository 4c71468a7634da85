"""Writes `check.json` into a package that is not sealed yet."""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable
from importlib.metadata import requires
from itertools import cycle, product
from pathlib import Path
from random import Random
from typing import Any, Final, TypeAlias

import pandas as pd
from sluice_package.atomic_write import write_atomically
from sluice_package.bins import format_category
from sluice_package.buckets import MIN_PRECISION, bucket_middle, bucket_range
from sluice_package.contract import Contract
from sluice_package.digest import canonical_json
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.layout import CHECK, REQUIREMENTS
from sluice_package.libraries import find_version, parse_pins
from sluice_package.portable.problems import InvalidInputError
from sluice_package.predictor import NoAnswerError, Predictions, Predictor
from sluice_package.profile import Profile
from sluice_package.schema import Column, ColumnType
from sluice_package.self_check import SelfCheck, count_changes, measure_spread, predict_values
from sluice_package.sketch import CategorySketch, NumberSketch

from sluice_components.self_check.clock import find_clock

Rows: TypeAlias = list[dict[str, Any]]
Predict: TypeAlias = Callable[[Rows], Predictions | None]

_DIGITS: Final = 6

ROWS: Final = 128
_FEWEST_ROWS: Final = 32
_MOST_CELLS: Final = 32_000
_UNKNOWN: Final = "never seen before"
_WORD: Final = re.compile(r"\b[^\W\d_]{1,20}\b")
_WORDS: Final = ("the", "not", "and", "good", "Order", "late", "please", "über", "42", "東京")
_COUNTED_TEXTS: Final = 2000
_FREQUENT: Final = 20
"""A word is used only if this many distinct texts contain it."""
_COMMON: Final = 10
"""A value is copied only if this many rows have it."""


def write_check(
    model: Any,
    contract: Contract,
    profile: Profile,
    data: pd.DataFrame,
    folder: Path,
    *,
    worker: Any = None,
) -> list[str]:
    """Store synthetic rows and their predictions. Return a warning if they are not repeatable.

    Args:
        model: The original model.
        contract: Its contract.
        profile: The source of the rows' values.
        data: Rows with the input columns. They show which words and values are frequent.
        folder: The package, which already has the model's files and `requirements.txt`.
        worker: The interpreter that runs the model, unless it is this one.
    """
    predictor = Predictor(model, contract)

    def predict(rows: Rows) -> Predictions | None:
        try:
            return predict_values(predictor, contract, _to_columns(rows)) if rows else None
        except (InvalidInputError, NoAnswerError):
            return None

    rows = _choose_rows(contract, profile, data, predict)
    check, remedy = _record(rows, contract, predict, folder, worker)
    pins = (folder / REQUIREMENTS).read_text(encoding="utf-8").splitlines()
    document = check.model_dump() | {"libraries": _list_indirect(pins)}
    write_atomically(folder / CHECK, canonical_json(document) + b"\n")
    effect = "so Sluice can only warn if an upgrade changes its predictions"
    return [f"{check.limitation}, {effect}; {remedy}"] if check.limitation else []


def _record(
    rows: Rows, contract: Contract, predict: Predict, folder: Path, worker: Any
) -> tuple[SelfCheck, str]:
    """Return the check, and the remedy for its limitation."""
    if (first := predict(rows)) is None:
        remedy = "make it accept any combination of valid values"
        return SelfCheck(limitation="the model fails on synthetic rows"), remedy
    repeated: list[Predictions | None] = []
    clock = find_clock(lambda: repeated.append(predict(rows)), folder, worker)
    check = SelfCheck(
        columns=_to_columns(rows),
        predictions=list(map(format_category, first.predictions))
        if contract.classes
        else _round(first.predictions, measure_spread(first.predictions)),
        confidences=first.confidences and _round(first.confidences, 1),
        limitation=clock and f"the model reads the clock in `{clock}`",
    )
    if not clock and any(one is None or count_changes(check, one, contract) for one in repeated):
        return SelfCheck(limitation="the model is random"), "set its seed in every call"
    return check, "pass the time as an input, and measure durations with `time.perf_counter`"


def _choose_rows(
    contract: Contract, profile: Profile, data: pd.DataFrame, predict: Predict
) -> Rows:
    """Return the rows that the model accepts. If few remain, vary an example by single values."""
    rows = build_rows(contract, profile, data)
    accepted = _select_accepted(rows, predict)
    if len(accepted) >= len(rows) // 2:
        return accepted
    examples = [
        {one["name"]: one["data"][0] for one in build_example_inputs(contract, profile, turn)}
        for turn in range(MAX_EXAMPLES)
    ]
    for example, column in product(examples, contract.input.columns):
        if is_rare(column, example[column.name], profile, data):
            example[column.name] = rows[0][column.name]
    for base in (accepted or _select_accepted(examples, predict))[:1]:
        varied = [base | {name: row[name]} for row, name in zip(rows, cycle(base))]
        gaps = [base | {one.name: None} for one in contract.input.columns if one.nullable]
        accepted += _select_accepted([base, *gaps, *varied][: len(rows) - len(accepted)], predict)
    return accepted


def _select_accepted(rows: Rows, predict: Predict) -> Rows:
    if predict(rows) is not None:
        return rows
    if not (half := len(rows) // 2):
        return []
    return _select_accepted(rows[:half], predict) + _select_accepted(rows[half:], predict)


def _to_columns(rows: Rows) -> dict[str, list[Any]]:
    return {name: [row[name] for row in rows] for name in rows[0]}


def _round(numbers: list[float], spread: float) -> list[float]:
    """Remove the digits that depend on the processor or on threads, and would change the digest.

    Averages often end in an exact 5, so the noise is removed before it can decide the direction.
    """
    places = _DIGITS - math.floor(math.log10(float(f"{spread:.3g}")))
    return [round(float(f"{one:.10g}"), places) + 0.0 for one in numbers]


def _list_indirect(requirements: Iterable[str]) -> dict[str, str]:
    """Return the versions of what the requirements need, unless they run in another environment."""
    pins = {name: one for name, one in parse_pins(requirements).items() if "mlflow" not in name}
    if any(find_version(name) != pinned for name, pinned in pins.items()):
        return {}
    needed = (line for name in pins for line in requires(name) or () if "extra" not in line)
    names = {re.split(r"[^\w.-]", line)[0] for line in needed}
    return parse_pins(f"{name}=={found}" for name in names if (found := find_version(name)))


def build_rows(contract: Contract, profile: Profile, data: pd.DataFrame) -> list[dict[str, Any]]:
    """Return the rows. The second half has missing values and unknown categories, if allowed.

    The rows are synthetic and resemble the training data.

    Invariant: each column is sampled on its own, so no row describes a person. A rare value may be
    an identifier even if its column is not marked as personal, so it is masked or rounded. Invented
    texts have only frequent words.
    """
    columns = contract.input.columns
    count = min(ROWS, max(_FEWEST_ROWS, _MOST_CELLS // len(columns)))
    table = {}
    personal = [one.name for one in columns if one.personal and one.type is ColumnType.STRING]
    for column in columns:
        random = Random(column.name)
        values = _sample(column, profile.columns[column.name], random, count)
        example = (contract.example or {}).get(column.name)
        if not values and example is not None and not is_rare(column, example, profile, data):
            values = [example] * count
        if lacking := count - len(values):
            values += _invent(column, data, personal, random, lacking)
            random.shuffle(values)
        unknown, *gaps = random.sample(range(count // 2, count), count // 10)
        if column.type is ColumnType.STRING and column.categories is None:
            values[unknown] = _UNKNOWN
        for row in gaps if column.nullable else ():
            values[row] = None
        table[column.name] = values
    return [dict(zip(table, row, strict=True)) for row in zip(*table.values(), strict=True)]


def is_rare(column: Column, value: Any, profile: Profile, data: pd.DataFrame) -> bool:
    """Return whether a value of an example may have been copied from only a few rows."""
    sketch = profile.columns[column.name]
    if column.type is ColumnType.TIMESTAMP and isinstance(sketch, CategorySketch):
        return sketch.categories.get(value[: len("YYYY-MM-DD")], 0) < _COMMON
    return bool(0 < data[column.name].eq(value).sum() < _COMMON)


def _sample(
    column: Column, sketch: NumberSketch | CategorySketch, random: Random, count: int
) -> list[Any]:
    """Return up to `count` values from the profile."""
    if isinstance(sketch, NumberSketch):
        if not sketch.count:
            return []
        keys = sorted(sketch.buckets)
        keys = random.choices(keys, [sketch.buckets[key] for key in keys], k=count)
        return [_fit(column, _choose_number(sketch, key)) for key in keys]
    if not (names := sorted(sketch.categories)):
        return []
    common = {one for one in names if sketch.categories[one] >= _COMMON}
    if column.type is ColumnType.STRING:
        if not common:  # a model may parse the format, or count the words that are invented later
            return list(map(_mask, random.choices(names, k=count // 2)))
        names = sorted(common)
    # The square root gives rare categories more rows.
    names = random.choices(names, [math.sqrt(sketch.categories[one]) for one in names], k=count)
    if column.type is ColumnType.TIMESTAMP:
        days = (day if day in common else f"{day[:-2]}{random.randint(1, 28):02}" for day in names)
        return [f"{day}T{random.choice((0, 0, 3, 9, 12, 17, 23)):02}:00:00" for day in days]
    return [one == "true" for one in names] if column.type is ColumnType.BOOLEAN else names


def _mask(text: str) -> str:
    return re.sub(r"\w", lambda sign: "1" if sign[0].isdigit() else "x", text)


def _choose_number(sketch: NumberSketch, key: int) -> float:
    """Round a rare number as much as the profile rounds a personal one."""
    precision = sketch.precision if sketch.buckets[key] >= _COMMON else MIN_PRECISION
    return _find_shortest(key >> (sketch.precision - precision), precision)


def _find_shortest(key: int, precision: int) -> float:
    """Return the bucket's number with the fewest digits, which an encoder may know as a code."""
    (low, high), middle = bucket_range(key, precision), bucket_middle(key, precision)
    rounded = (float(f"{middle:.{digits}g}") for digits in range(1, 10))
    return next((one for one in rounded if low <= one < high), low)


def _fit(column: Column, number: float) -> float:
    number = number if column.minimum is None else max(number, column.minimum)
    number = number if column.maximum is None else min(number, column.maximum)
    return round(number) if column.type is ColumnType.INTEGER else number


def _invent(
    column: Column, data: pd.DataFrame, personal: list[str], random: Random, count: int
) -> list[Any]:
    match column.type:
        case ColumnType.STRING if column.categories and data[column.name].isna().all():
            return random.choices(column.categories, k=count)
        case ColumnType.STRING:
            counted = data.iloc[:_COUNTED_TEXTS]
            found = [] if column.personal else _list_frequent_words(counted, column.name, personal)
            words = [*_WORDS, *found]
            return [" ".join(random.choices(words, k=random.randint(1, 12))) for _ in range(count)]
        case ColumnType.TIMESTAMP:
            years = random.choices(range(1950, 2025), k=count)
            return [f"{year}-{random.randint(1, 12):02}-15T12:00:00" for year in years]
        case ColumnType.BOOLEAN:
            return random.choices((False, True), k=count)
        case ColumnType.INTEGER | ColumnType.FLOAT:
            return [_fit(column, random.randint(0, 9)) for _ in range(count)]


def _list_frequent_words(rows: pd.DataFrame, name: str, personal: list[str]) -> list[str]:
    """Omit the words of personal columns, because many texts can name the same customer."""
    hidden = set(re.split(r"[\W\d_]+", " ".join(map(str, rows[personal].to_numpy().flat)).lower()))
    texts = rows[name].dropna().unique()
    counts = Counter(word for text in texts for word in set(_WORD.findall(str(text))))
    frequent = (word for word, count in counts.items() if count >= _FREQUENT)
    return sorted(word for word in frequent if word.lower() not in hidden)
