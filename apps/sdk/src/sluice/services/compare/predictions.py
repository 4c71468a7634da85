"""Reads labels and predictions as classes, probabilities or numbers, and infers the objective."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np
from sluice_base.text import Text
from sluice_components.table.convert import PERCENT
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.rows import UNKNOWN_CLASS, Values
from sluice_judge.policy import AMOUNT, CLASSIFY, DETECT, SCORE
from sluice_ledger.label_parser import describe_renamed
from sluice_ledger.score import TINY, spread_tiny
from sluice_package.objective import CAP_QUANTILE, choose_positive, find_rare_class
from sluice_package.portable.problems import format_names

from sluice.errors import InvalidInputError
from sluice.services.compare.column import BINARY, Classes, Codes, Column, has_dotted_codes
from sluice.services.compare.options import NUMERIC, REQUIRED, CompareOptions

_MAX_NUMBERED_CLASSES: Final = 20
"""More distinct whole numbers than this can be classes or counts."""
_DEFAULT_THRESHOLD: Final = 0.5
_LARGEST: Final = 1e60
"""The tests sum the fourth powers of errors, which must stay finite."""
_INVERTED_SCORE: Final = 3.0
_MIN_ADDENDS: Final = 10
_UNKNOWN_CODE: Final = -1
_ODD_SHARE, _FEWEST_HITS, _SAMPLE_ROWS = 0.05, 5, 2**16
_CHOOSE: Final = Text(
    "use {--objective classify} for classes, or {--objective amount} for quantities"
)

_FACTOR: Final = 10
"""Beyond this ratio of two means, the other reading of a percentage fits better."""


class Predictions(NamedTuple):
    """The fields of a `PairTable`, before incomplete rows are left out."""

    objective: ModelObjective
    labels: Values
    predictions: Values
    confidences: FloatArray
    is_missing: BoolArray
    """Whether stable, and whether the candidate, has no prediction for each row."""
    scored_class: str | None = None
    """The class whose probabilities the columns hold, if they hold any."""


def read_predictions(
    columns: Mapping[str, Column], options: CompareOptions, notes: list[str]
) -> Predictions:
    """Read the columns as the objective requires, and add each assumption to `notes`."""
    columns = _align_units(columns)
    label, *models = (columns[role] for role in REQUIRED)
    if _is_amount(label, models, options, notes):
        options.reject(
            "positive", "threshold", "stable_proba", "capacity", reason="the labels are quantities"
        )
        return _read_amounts(label, models, options)
    options.reject(*("loss",) * bool(options.error), "quantile", reason="the labels are classes")
    classes = Classes(label, models)
    if len(classes.rows) < BINARY:
        raise InvalidInputError(
            f"every label in {label.name!r} is {classes.names[-1] or classes.markers[0]!r}",
            hint="include rows of the other classes, and fill in the labels that are empty",
            code="SingleClass",
        )
    read = _read_two_classes if classes.is_binary else _read_many_classes
    found = read(classes, columns, options, notes)
    names = to_texts([*classes.names, UNKNOWN_CLASS] if found.labels.min() < 0 else classes.names)
    return found._replace(labels=names[found.labels], predictions=names[found.predictions])


def to_texts(names: Sequence[str]) -> Values:
    """Return an array that needs at most 8 bytes for each row that is taken from it."""
    texts = np.array(names)
    return texts if texts.itemsize <= np.dtype(object).itemsize else texts.astype(object)


def _is_amount(
    label: Column, models: Sequence[Column], options: CompareOptions, notes: list[str]
) -> bool:
    if options.objective or options.error or options.quantile:
        return options.objective in {AMOUNT, None}
    has_many = len(label.sample.unique()) > _MAX_NUMBERED_CLASSES
    is_numeric = label.is_numeric or (has_many and all(one.is_numeric for one in models))
    if not is_numeric or (
        not has_many and Classes(label).is_binary and not has_dotted_codes(label)
    ):
        return False
    _refuse_odd_fractions(label, models)
    if label.has_fractions:
        _refuse_codes(label, models)
        _refuse_swapped_label(label, models)
        return True
    if fractional := [one for one in models if one.has_fractions]:
        scores = next((one for one in fractional if not _find_improbable(one).any()), None)
        if scores is None:
            return True
        raise InvalidInputError(
            f"{scores.name!r} seems to hold probabilities, but {Classes(label).describe()}",
            hint=Text(
                "correct the labels, pass the predicted classes, or use"
                " {--objective amount} for quantities"
            ),
            code="InvalidObjective",
        )
    if has_many:
        raise InvalidInputError(
            "the labels and the predictions are whole numbers, which can be classes or quantities",
            hint=_CHOOSE,
            code="InvalidObjective",
        )
    notes.append(
        Text("The whole numbers are read as classes. For quantities, use {--objective amount}.")
    )
    return False


def _refuse_odd_fractions(label: Column, models: Sequence[Column]) -> None:
    """Reject a few fractions among numbered classes, which would turn them into quantities."""
    deciding = [one for one in (label, *models) if one.has_fractions]
    if label in deciding:  # probabilities fit classes as well
        deciding = [label, *(one for one in deciding[1:] if _find_improbable(one).any())]
    if deciding and all(map(_has_odd_fractions, deciding)):
        row = int((deciding[0].numbers % 1 > 0).argmax())
        hint = Text("correct it, or {}", _CHOOSE)
        raise deciding[0].refuse_cell(
            row, "a whole number like most others", hint, "InvalidObjective"
        )


def _has_odd_fractions(column: Column) -> bool:
    """The rare purchases among amounts of 0 are not odd, because 0 alone is no set of classes."""
    numbers = column.numbers[:: len(column.cells) // _SAMPLE_ROWS + 1]
    fractions = np.count_nonzero(numbers % 1 > 0)
    if fractions > _ODD_SHARE * len(numbers):
        return False
    counts = np.sort(np.unique_counts(numbers[numbers % 1 == 0]).counts)
    return bool(len(counts) <= _MAX_NUMBERED_CLASSES and fractions < counts[:-1].sum())


def _refuse_codes(label: Column, models: Sequence[Column]) -> None:
    """Reject codes such as `1.1` and `1.10`, which would be the same quantity."""
    if not all(one.holds_text for one in (label, *models)):
        return
    labels, *predictions = (set(one.sample.unique().to_pylist()) for one in (label, *models))
    if all(len(one - labels) < len(one & labels) for one in predictions) and has_dotted_codes(
        label
    ):
        raise InvalidInputError(
            f"{Classes(label).describe()}, of which some are equal as numbers",
            hint=_CHOOSE,
            code="InvalidObjective",
        )


def _refuse_swapped_label(label: Column, models: Sequence[Column]) -> None:
    for one in models:
        if one.is_numeric and not one.has_fractions and not _find_improbable(label).any():
            raise InvalidInputError(
                f"the labels in {label.name!r} seem to be probabilities, and {one.name!r} has only"
                " whole numbers",
                hint=Text("swap these columns, or use {--objective amount} for quantities"),
                code="InvalidObjective",
            )


def _refuse_total(label: Column) -> None:
    """Reject the sum below a spreadsheet, which would count as an outlier or as another class."""
    rest, last = label.numbers[:-1], label.numbers[-1]
    if np.isclose(last, np.nansum(rest), rtol=1e-6, atol=0) and np.sum(rest > 0) >= _MIN_ADDENDS:
        hint = "it is the sum of the column, so delete this row"
        raise label.refuse_cell(len(rest), "a label", hint)


def _read_amounts(label: Column, models: Sequence[Column], options: CompareOptions) -> Predictions:
    for column in (label, *models):
        if (is_huge := (column.numbers > _LARGEST) | (column.numbers < -_LARGEST)).any():
            raise column.refuse_cell(int(is_huge.argmax()), f"within ±{_LARGEST:g}")
    _refuse_total(label)
    _require_same_scale([label, *models])
    labels, predictions = label.numbers, np.stack([one.numbers for one in models])
    errors = np.abs(labels - predictions[0])
    errors = errors[~np.isnan(errors)]
    cap = float(np.quantile(errors, CAP_QUANTILE, overwrite_input=True)) if len(errors) else None
    objective = ModelObjective(
        goal=AMOUNT,
        loss=options.error or "squared",
        quantile=options.quantile and float(options.quantile),
        error_cap=cap or None,
        has_total=not (labels < 0).any(),
    )
    return Predictions(
        objective, labels, predictions, _build_unknown(predictions), np.isnan(predictions)
    )


def _build_unknown(predictions: Values) -> FloatArray:
    return np.broadcast_to(np.nan, predictions.shape)


def _read_many_classes(
    classes: Classes, columns: Mapping[str, Column], options: CompareOptions, notes: list[str]
) -> Predictions:
    label, *models = (columns[role] for role in REQUIRED)
    if label.is_numeric and classes.is_ordered:
        _refuse_total(label)
    reason = f"it needs two classes, and {classes.describe()}"
    options.reject("positive", "threshold", "stable_proba", "capacity", reason=reason)
    if options.objective != CLASSIFY:
        options.reject("objective", reason=reason)
    for one in models:
        if one.has_fractions and not label.has_fractions:
            raise InvalidInputError(
                f"{one.name!r} holds scores, but {classes.describe()}",
                hint=(
                    "scores need exactly two classes, so correct the labels or pass the"
                    " predicted classes"
                ),
                code="InvalidObjective",
            )
    labels, is_stated = classes.read_labels(notes), bool(options.objective)
    predictions = np.stack([classes.read(one, notes, is_stated=is_stated) for one in models])
    predicted = {classes.find(text) for one in models for text in one.categories.texts} - {0}
    if not is_stated:
        _refuse_odd_labels(label, labels, predictions, predicted)
    unknown = _list_unpredicted(classes, labels, predictions[0], predicted)
    if unknown and options.loss is None:  # a custom loss is defined for every class
        labels[~np.isin(labels, [0, *predicted])] = _UNKNOWN_CODE
        rows = format_count(sum(map(classes.rows.__getitem__, unknown)), "row")
        notes.append(
            f"Neither model predicts {format_names(unknown)}, the label of {rows}. The metrics"
            " count these errors of both models, and the gates leave them out."
        )
    return Predictions(
        ModelObjective(goal=CLASSIFY),
        labels,
        predictions,
        _build_unknown(predictions),
        predictions == 0,
    )


def _list_unpredicted(
    classes: Classes, labels: Codes, stable: Codes, predicted: Collection[int]
) -> list[str]:
    """Return the classes that neither model predicts, unless they rename another one."""
    unknown = [name for name in classes.rows if classes.find(name) not in predicted]
    if unknown and (problem := describe_renamed(classes.count(stable, labels), unknown)):
        hint = "use the same spellings in all columns"
        raise InvalidInputError(problem, hint=hint, code="UnmatchedClass")
    return unknown


def _refuse_odd_labels(
    label: Column, labels: Codes, predictions: Codes, predicted: Collection[int]
) -> None:
    """Reject a few labels beside two classes. They would replace recall by accuracy."""
    counts = np.bincount(labels)[1:]
    main = np.argsort(-counts, kind="stable")[:BINARY] + 1
    if len(predicted) <= BINARY:
        main = np.array(list(predicted))
    elif counts.sum() - counts[main - 1].sum() > _ODD_SHARE * counts.sum():
        return
    is_odd = ~np.isin(labels, [0, *main])
    if np.count_nonzero(is_odd & (predictions == labels).any(axis=0)) < _FEWEST_HITS:
        hint = Text(
            "correct it, leave it empty, or use {--objective classify} if it is a real class"
        )
        expected = "a class that the models predict"
        raise label.refuse_cell(int(is_odd.argmax()), expected, hint, code="UnmatchedClass")


def _read_two_classes(
    classes: Classes, columns: Mapping[str, Column], options: CompareOptions, notes: list[str]
) -> Predictions:
    _, *models = (columns[role] for role in REQUIRED)
    declared = None if options.positive is None else classes.find_positive(options.positive)
    scored = [one for one in models if classes.holds_scores(one) or _is_cut(classes, one, options)]
    probable = _choose_probabilities(scored, columns, options)
    if (scored or probable) and not (declared or classes.is_ordered):
        raise InvalidInputError(
            f"{classes.describe()}, and the scores could be for either",
            hint=Text("name the class of the high scores with {--positive}"),
            code="InvalidPositiveClass",
        )
    high, labels = classes.find(declared or classes.names[BINARY]), classes.read_labels(notes)
    goal = _choose_goal(classes, options, has_only_scores=bool(scored))
    if scored and options.threshold is None and goal != SCORE:
        notes.append(
            Text("A probability of 0.5 or more counts as positive. Change this with {--threshold}.")
        )
    if options.threshold is not None and goal != SCORE:
        _require_threshold_in_range(scored, options.threshold)
    threshold = _DEFAULT_THRESHOLD if options.threshold is None else options.threshold
    predictions = np.stack(
        [
            _cut(one, threshold, high)
            if one in scored
            else classes.read(one, notes, is_stated=bool(options.objective))
            for one in models
        ]
    )
    confidences, is_missing = _build_unknown(predictions), predictions == 0
    if not (probable and _is_confidence(probable[0], predictions[0], high)):
        _require_direction(probable or scored, labels, high, classes.names[high])
    if probable:
        confidences = np.stack([one.numbers for one in probable])
        for column, codes, own in zip(probable, predictions, confidences, strict=True):
            if _is_confidence(column, codes, high):
                notes.append(f"{column.name!r} is read as the probability of the predicted class.")
            else:
                is_tiny = own < TINY
                own[is_tiny] = spread_tiny(own[is_tiny])
                np.subtract(1.0, own, out=own, where=codes != high)
        is_missing |= np.isnan(confidences)
    else:
        options.reject("capacity", reason="the predictions are not probabilities")
    objective = ModelObjective(
        goal=goal,
        positive=classes.names[high]
        if probable and options.loss is not None  # `probability` is the given one
        else _choose_positive(classes, declared, goal, options, notes),
        has_probabilities=bool(probable),
        capacity=options.capacity and float(options.capacity),
        minority=min(classes.rows, key=classes.rows.__getitem__),
    )
    is_passed = probable and scored and (options.threshold is None or goal == SCORE)
    scored_class = classes.names[high] if is_passed else None
    return Predictions(objective, labels, predictions, confidences, is_missing, scored_class)


def _is_confidence(column: Column, predictions: Codes, high: int) -> bool:
    """Return whether probabilities are those of the predicted class, as Sluice returns them.

    Those of one class are separated by a threshold into the two predictions.
    """
    values = column.numbers
    if (values < _DEFAULT_THRESHOLD).any():
        return False
    is_known = ~np.isnan(values)
    highs, lows = (values[is_known & (predictions == one)] for one in (high, BINARY + 1 - high))
    return bool(len(highs) and len(lows) and lows.max() > highs.min())


def _is_cut(classes: Classes, column: Column, options: CompareOptions) -> bool:
    """Return whether the options show that a column of a few whole numbers holds scores."""
    if not column.is_numeric or options.stable_proba is not None:
        return False
    has_other_values = not all(map(classes.find, column.categories.texts[1:]))
    return options.objective == SCORE or (options.threshold is not None and has_other_values)


def _choose_probabilities(
    scored: Sequence[Column], columns: Mapping[str, Column], options: CompareOptions
) -> Sequence[Column]:
    """Return the columns with both models' probabilities, or none."""
    if scored:
        options.reject("stable_proba", reason=f"{scored[0].name!r} holds scores instead of classes")
    else:
        options.reject("threshold", reason="the predictions are classes already")
    found = scored or [
        columns[role] for role in ("stable_proba", "candidate_proba") if role in columns
    ]
    may_lack = options.threshold is not None and options.objective != SCORE
    for one in found:
        if (is_improbable := _find_improbable(one)).any():
            if may_lack:
                return ()
            hint = Text(
                "pass classes or probabilities, or turn other scores into classes with"
                " {--threshold}"
            )
            raise one.refuse_cell(int(is_improbable.argmax()), "a probability from 0 to 1", hint)
    if len(found) == 1 and not may_lack:
        raise InvalidInputError(
            f"{found[0].name!r} holds scores, but the other model's column holds classes",
            hint=Text(
                "pass the same kind for both models, or turn the scores into classes with"
                " {--threshold}"
            ),
            code="InvalidObjective",
        )
    if not found and options.objective == SCORE:
        options.reject("objective", reason="the predictions are not probabilities")
    return found if len(found) > 1 else ()


def _choose_goal(classes: Classes, options: CompareOptions, *, has_only_scores: bool) -> str:
    if options.objective:
        return options.objective
    if has_only_scores and options.threshold is None:
        return SCORE
    is_rare = find_rare_class(classes.rows) is not None
    return DETECT if is_rare or options.capacity else CLASSIFY


def _choose_positive(
    classes: Classes, declared: str | None, goal: str, options: CompareOptions, notes: list[str]
) -> str | None:
    """Return the class to judge. A constant model has the best recall of a common class."""
    rare = find_rare_class(classes.rows)
    if goal != DETECT or options.objective or options.capacity or declared in {None, rare}:
        return choose_positive(classes.rows, declared)
    notes.append(f"The class {rare!r} is rare, so it is judged instead of {declared!r}.")
    return rare


def _require_threshold_in_range(scored: Sequence[Column], threshold: float) -> None:
    """Reject a threshold in another unit. A single model that never reaches it is judged."""
    outside = [
        one
        for one in scored
        if not 0 < one.reaches(threshold).sum() < np.count_nonzero(~np.isnan(one.numbers))
    ]
    for one in outside:
        if len(outside) == len(scored) or (threshold > 1 and not _find_improbable(one).any()):
            low, high = np.nanmin(one.numbers), np.nanmax(one.numbers)
            problem = f"the scores in {one.name!r} range from {low:g} to {high:g}"
            raise InvalidInputError(
                Text("{--threshold} is {}, but {}", f"{float(threshold):g}", problem),
                hint="use a threshold between the scores, and the same unit for both models",
                code="InvalidOptions",
            )


def _find_improbable(column: Column) -> BoolArray:
    return (column.numbers < 0) | (column.numbers > 1)


def _cut(column: Column, threshold: float, high: int) -> Codes:
    codes = np.where(column.reaches(threshold), np.int32(high), np.int32(BINARY + 1 - high))
    codes[np.isnan(column.numbers)] = 0
    return codes


def _require_direction(scores: Sequence[Column], labels: Codes, high: int, name: str) -> None:
    """Reject the probabilities of the other class, by which the worse model would seem better."""
    if not scores:
        return
    values = scores[0].numbers
    is_known = (labels != 0) & ~np.isnan(values)
    values, is_high = values[is_known], labels[is_known] == high
    if not (count := int(is_high.sum())) or count == len(values):
        return
    deficit = count * values.mean() - values[is_high].sum()
    if np.ptp(values) and deficit > _INVERTED_SCORE * values.std() * np.sqrt(
        count * (1 - count / len(values))
    ):
        raise InvalidInputError(
            f"the scores in {scores[0].name!r} are lower for the class {name!r} than for the other",
            hint=Text("name the class of the high scores with {--positive}"),
            code="InvalidPositiveClass",
        )


def _align_units(columns: Mapping[str, Column]) -> Mapping[str, Column]:
    """Return the columns with percentages as fractions, unless labels and predictions all are.

    Raises:
        InvalidInputError: The columns have different units.
    """
    main = [columns[key] for key in REQUIRED]
    if len(units := {one.unit: one for one in main if one.unit}) > 1:
        raise _refuse(*list(units.values())[:2])
    if all(one.unit == PERCENT for one in main):
        return columns
    shares = {
        key: replace(one, holds_shares=True)
        for key, one in columns.items()
        if key in NUMERIC and one.unit == PERCENT
    }
    return {**columns, **shares}


def _require_same_scale(columns: list[Column]) -> None:
    """Check that quantities without a percent sign are fractions, if the others have one."""
    for shares in (one for one in columns if one.holds_shares):
        for plain in (one for one in columns if not one.holds_shares):
            if np.nanmean(np.abs(plain.numbers)) > _FACTOR * np.nanmean(np.abs(shares.numbers)):
                raise _refuse(shares, plain)


def _refuse(first: Column, second: Column) -> InvalidInputError:
    other = f"is in {second.unit}" if second.unit else "is not"
    return InvalidInputError(
        f"column {first.name!r} is in {first.unit}, but {second.name!r} {other}",
        hint="convert the labels and both predictions to one unit",
        code="MixedUnits",
    )
