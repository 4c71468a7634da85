"""Comparison of a sealed package's predictions with those of its source model.

Different spellings of the same class match, such as `yes`, `True` and `1`.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sluice_base.labels import are_codes
from sluice_base.text import Text
from sluice_ledger.label_parser import LabelParser
from sluice_package.imported.flavours import PREDICT
from sluice_package.imported.model import ImportedModel, to_matrix
from sluice_package.package import ModelPackage
from sluice_package.portable.session import TOLERANCE
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import BasePredictor, NoAnswerError, Predictions, load_predictor

from sluice_components.imported.request import ModelImportError
from sluice_components.imported.sample import format_names
from sluice_components.model_inputs import class_text

PROBE_ROWS: Final = 2000
SINGLE_ROWS: Final = 10
"""Number of rows that are also predicted one at a time, as in single-row requests."""
_GAP_BATCHES: Final = 50
"""Limit on the columns whose rows with missing values are predicted as a batch of their own."""
_ALL: Final = slice(None)


def ask_model(model: ImportedModel, rows: pd.DataFrame) -> Predictions:
    """Predict with the model's own `predict`, which a server skips if probabilities suffice.

    Raises:
        ModelImportError: The model returns NaN or infinity for some rows.
    """
    try:
        return _predict(model, rows)
    except ValueError:
        _require_finite(model, rows)
        raise


def _require_finite(model: ImportedModel, rows: pd.DataFrame) -> None:
    """Name the rows without a finite prediction, and the missing values that explain them."""
    outputs = model.description.outputs
    result = model.call(outputs.probability or outputs.prediction or PREDICT, rows)
    if outputs.probability_columns:
        result = pd.DataFrame(result)[list(outputs.probability_columns)]
    values = to_matrix(result)
    if values.dtype.kind != "f" or len(values) != len(rows) or np.isfinite(values).all():
        return
    has_failed, gaps = ~np.isfinite(values).all(axis=1), rows.isna()
    names = [name for name in rows if gaps[name].any() and has_failed[gaps[name].to_numpy()].all()]
    problem = f"the model returns NaN or infinity for {has_failed.sum():,} of {len(rows):,} rows"
    if (unexplained := has_failed & ~gaps[names].any(axis=1).to_numpy()).any():
        raise ModelImportError(
            f"{problem}, such as row {unexplained.argmax() + 1}",
            hint="check their inputs, for example for a zero in a logarithm or a divisor",
            code="PredictionFailed",
        )
    raise ModelImportError(
        f"{problem}, which have missing values in {format_names(names)}",
        hint=Text(
            "remove them from the sample, and servers will reject such requests, or pass"
            " {--fill COLUMN=VALUE} to replace the missing values"
        ),
        code="PredictionFailed",
    )


def _predict(model: ImportedModel, rows: pd.DataFrame) -> Predictions:
    answers = model.predict(rows)
    if not hasattr(model, "classes_") and not np.isfinite(answers.astype(np.float64)).all():
        raise ValueError("a prediction is NaN or infinite")
    if not hasattr(model, "predict_proba"):
        return Predictions(predictions=answers.tolist(), confidences=None)
    confidences = model.predict_proba(rows)[answers[:, np.newaxis] == model.classes_]
    return Predictions(predictions=answers.tolist(), confidences=confidences.tolist())


def try_asking(model: ImportedModel, rows: pd.DataFrame) -> Predictions | None:
    """Return the model's predictions, or None if it fails on these rows."""
    try:
        return _predict(model, rows)
    except Exception:  # noqa: BLE001 - a model may raise anything
        return None


def count_differences(
    expected: Predictions, found: Predictions, rows: slice | NDArray[np.intp] = _ALL
) -> int:
    """Count the rows of `found` whose class, number or probability differs from `expected`."""
    wanted = np.asarray(expected.predictions)
    if wanted.dtype.kind == "f":
        least = TOLERANCE * np.abs(wanted).mean()
        same = np.isclose(found.predictions, wanted[rows], rtol=TOLERANCE, atol=least)
    else:
        same = wanted[rows] == np.asarray(found.predictions)
    if expected.confidences is not None:
        gaps = np.subtract(np.asarray(expected.confidences)[rows], found.confidences or np.nan)
        same &= np.abs(gaps) <= TOLERANCE
    return int((~same).sum())


def predicts_alike(model: ImportedModel, other: ImportedModel, rows: pd.DataFrame) -> bool:
    """Return whether the other model has the same outputs, if the first accepts these rows."""
    if (expected := try_asking(model, rows)) is None:
        return True
    found = try_asking(other, rows)
    if found is None or count_differences(expected, found):
        return False
    return expected.confidences is None or np.allclose(
        model.predict_proba(rows), other.predict_proba(rows), rtol=0, atol=TOLERANCE
    )


def require_same_answers(package: ModelPackage, rows: pd.DataFrame, expected: Predictions) -> None:
    """Verify the package's predictions as served, with and without its compiled model."""
    predictors = [load_predictor(package)]
    if predictors[0].engine != "original":
        predictors.append(load_predictor(package, compiled=False))
    columns = {name: rows[name].to_numpy() for name in rows.columns}
    parts = list(_list_parts(rows))
    for predictor in predictors:
        if count := count_differences(expected, predictor.predict_columns(columns)):
            raise ModelImportError(
                f"not imported: the package's predictions differ from the model's on {count:,} of"
                f" {len(rows):,} rows",
                hint="make sure that predictions do not depend on randomness, time or earlier"
                " calls",
                code="PredictionMismatch",
            )
        for places, problem in parts:
            if not _reproduces(predictor, columns, expected, places):
                raise ModelImportError(f"not imported: {problem}", code="RowDependentPrediction")


def _reproduces(
    predictor: BasePredictor, columns: Columns, expected: Predictions, places: NDArray[np.intp]
) -> bool:
    try:
        found = predictor.predict_columns({name: one[places] for name, one in columns.items()})
    except NoAnswerError:
        return False
    return not count_differences(expected, found, places)


def _list_parts(rows: pd.DataFrame) -> Iterator[tuple[NDArray[np.intp], str]]:
    """Yield rows to predict without the others, and the problem if their predictions change."""
    alone = np.linspace(0, len(rows) - 1, SINGLE_ROWS, dtype=np.intp).tolist()
    gaps = rows.isna().to_numpy()
    is_complete = np.asarray(~gaps.any(axis=1))
    # Complete rows come first, so that missing values are named only if they are the cause.
    yield from (_describe_row(place) for place in alone if is_complete[place])
    is_tried = np.zeros(len(rows.columns), dtype=bool)
    for count, column in enumerate(np.flatnonzero(gaps.any(axis=0)).tolist()):
        places = np.flatnonzero(gaps[:, column])[:PROBE_ROWS]
        problem = (
            f"the predictions for rows with a missing value in {rows.columns[column]!r} change or "
            "fail when these rows are sent without the others; if the model computes a replacement "
            "from the request, as with fillna(x.mean()), use a constant or a fitted SimpleImputer"
        )
        if count < _GAP_BATCHES:
            yield places, problem
        if not is_tried[column]:
            is_tried |= gaps[places[0]]
            yield _describe_row(int(places[0]))
    yield from (_describe_row(place) for place in alone if not is_complete[place])


def _describe_row(place: int) -> tuple[NDArray[np.intp], str]:
    return np.array([place]), (
        f"the prediction for row {place + 1} changes or fails when the row is sent alone; make "
        "sure that a prediction does not depend on other rows"
    )


def find_places(values: Iterable[Any], classes: Sequence[Any]) -> NDArray[np.intp]:
    """Return the index of each value's class, or -1. An exact spelling takes precedence."""
    names = tuple(map(class_text, classes))
    parser = LabelParser(names, are_texts=are_codes(names))
    places: dict[str | None, int] = {name: place for place, name in enumerate(names)}
    found = (parser.find_class(class_text(one)) for one in values)
    return np.array([places.get(one, -1) for one in found], dtype=np.intp)


def respell_classes(own: Sequence[Any], previous: Sequence[str]) -> tuple[str, ...]:
    """Return the previous name of each class if only the spelling differs, and else nothing."""
    places = find_places(own, previous).tolist()
    if sorted(places) != list(range(len(previous))) or {*map(class_text, own)} == {*previous}:
        return ()
    return tuple(previous[place] for place in places)
