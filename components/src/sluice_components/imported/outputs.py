"""Detection of what a model's outputs mean: numbers, labels or probabilities."""

import json
import re
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.metrics import roc_auc_score
from sluice_base.text import Text
from sluice_core.text import format_count
from sluice_package.imported.description import Format, Outputs
from sluice_package.imported.flavours import PREDICT, SourceModel, is_from
from sluice_package.imported.model import to_matrix
from sluice_package.predictor import predict_is_argmax

from sluice_components.imported.comparison import respell_classes
from sluice_components.imported.features import list_steps, read_formula
from sluice_components.imported.onnx_graph import list_class_lists
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.sample import format_names
from sluice_components.model_inputs import class_text

_BINARY: Final = (0, 1)
_MOST_GUESSED_CLASSES: Final = 20
_PROBABILITY_OBJECTIVES: Final = frozenset(
    {"binary:logistic", "multi:softprob", "binary", "multiclass", "multiclassova"}
)
_DECIDING: Final = {
    "StackingClassifier": "final_estimator_",
    "FrozenEstimator": "estimator",
    **dict.fromkeys(("RFE", "RFECV", "SelfTrainingClassifier"), "estimator_"),
}
"""The attribute with the estimator whose `predict` each of scikit-learn's wrappers calls."""
_LABEL_OBJECTIVES: Final = frozenset({"binary:hinge", "multi:softmax"})

_SUM_TOLERANCE: Final = 1e-3
_LEAST_AUC: Final = 0.8
"""How well a score must rank the labels if no threshold explains them, as with business rules."""
_TWO: Final = 2


def find_outputs(
    source: SourceModel, rows: Any, request: ImportRequest, warnings: list[str]
) -> Outputs:
    """Determine the outputs from the model's metadata, or else from its predictions."""
    is_pyfunc = source.storage.format is Format.PYFUNC
    result = pd.DataFrame(source.call(PREDICT, rows) if is_pyfunc else None)
    name = _choose_output(source, result, request.answer)
    values = to_matrix(source.call(name, rows))
    if len(values) != len(rows):
        raise ModelImportError(
            f"the model returned {format_count(len(values), 'prediction')} for "
            f"{format_count(len(rows), 'row')}; it must return one per row",
            code="PredictionCountMismatch",
        )
    found = None if request.is_regression else _read_outputs(source, name, rows, values)
    if not request.answer and name == find_label(result) and values.dtype.kind == "f":
        values = values.astype(np.int64)
    found = found or _guess_outputs(name, values, request, warnings)
    if found.prediction is not None and values.shape[1] > 1:
        raise ModelImportError(
            f"the model returns {values.shape[1]} values per row that are not class probabilities",
            hint="save a model with a single target, and add a softmax if these are logits",
            code="UnsupportedOutputShape",
        )
    classes = _name_classes(found.labels, request.classes)
    found = found.model_copy(update={"classes": classes})
    if is_pyfunc and classes and found.prediction not in {None, PREDICT}:
        found = _add_scores(found, result, warnings)
    elif found.probability == PREDICT and len(classes) == len(result.columns):
        columns = _match_columns(classes, [one for one in result if isinstance(one, str)])
        if columns != tuple(result.columns):
            found = found.model_copy(update={"probability_columns": columns})
    if not request.classes and (kept := respell_classes(classes, request.previous_classes)):
        warnings.append(
            Text(
                "the model's classes {} are served as {}, like those of the previous version; to"
                " use other names, pass {--classes}",
                format_names(classes),
                format_names(kept),
            )
        )
        return found.model_copy(update={"classes": _parse_names(kept)})
    return found


def _choose_output(source: SourceModel, result: pd.DataFrame, wanted: str) -> str:
    names: list[str] = []
    if source.storage.format is Format.ONNX:
        names = [output.name for output in source.native.get_outputs()]
        wanted = wanted or names[0]
    elif source.storage.format is Format.PYFUNC:
        names = [name for name in result if isinstance(name, str)]
        wanted = wanted or find_label(result)
        if names[1:] and not wanted and not _are_probabilities(result.to_numpy()):
            raise ModelImportError(
                f"the model has several outputs ({format_names(names)})",
                hint=Text("choose one with {--answer}"),
                code="AmbiguousOutput",
            )
    if wanted and wanted not in names:
        advice = f"choose one of {format_names(names)}" if names else Text("omit {--answer}")
        raise ModelImportError(
            f"the model has no output {wanted!r}", hint=advice, code="UnknownOutput"
        )
    return wanted or PREDICT


def _read_outputs(
    source: SourceModel, name: str, rows: Any, values: NDArray[Any]
) -> Outputs | None:
    model = source.native
    if source.storage.format is Format.ONNX:
        return _read_graph(source, name, rows, values)
    if is_from(model, "xgboost.core") or is_from(model, "lightgbm.basic"):
        return _read_objective(model)
    if is_from(model, "statsmodels") and (labels := _read_levels(model.model)):
        return Outputs(prediction=None, probability=PREDICT, labels=labels, is_argmax=True)
    # MLflow's flavour keeps the outputs of its pyfunc, which existing packages serve.
    if read_formula(model) and source.path.suffix != ".statsmodels":
        return _read_family(model.model)
    classes = getattr(model, "classes_", None)  # a CatBoost regressor has an empty list
    if classes is None or not len(classes) or values.shape[1] > 1:
        return None
    classes, is_argmax = np.asarray(classes), _is_argmax(model)
    probability = "predict_proba" if hasattr(model, "predict_proba") else None
    if is_argmax and probability:
        places = to_matrix(source.call(probability, rows)).argmax(axis=1)
        is_argmax = np.array_equal(classes[places], values[:, 0])
    return Outputs(
        prediction=PREDICT, probability=probability, labels=classes.tolist(), is_argmax=is_argmax
    )


def _is_argmax(model: Any) -> bool:
    """Look into wrappers such as stacking, which leave the decision to an inner estimator."""
    last = list_steps(model)[-1]
    if not any(is_from(model, one) for one in ("sklearn", "imblearn", "xgboost", "lightgbm")):
        return False  # a custom pipeline or search may have its own rule
    if type(last).__name__ == "OneVsRestClassifier":  # it uses margins, or breaks ties differently
        return hasattr(last, "decision_function") and _is_argmax(last.estimators_[0])
    if is_from(last, "sklearn") and hasattr(last, inner := _DECIDING.get(type(last).__name__, "")):
        return _is_argmax(getattr(last, inner))
    return type(last).__name__ in {"XGBClassifier", "LGBMClassifier"} or predict_is_argmax(model)


def _read_levels(model: Any) -> tuple[Any, ...]:
    """Return the classes of a statsmodels model that predicts one probability for each."""
    levels: Any = ()
    if type(model).__name__ == "MNLogit":
        levels = [one for _, one in sorted(getattr(model, "_ynames_map", {}).items())]
    elif type(model).__name__ == "OrderedModel":
        levels = getattr(model, "labels", ())
    return _parse_names([class_text(one) for one in levels])


def _read_family(model: Any) -> Outputs | None:
    """Return the outputs of a statsmodels model that predicts the probability of one class."""
    names = {type(one).__name__ for one in (model, getattr(model, "family", None))}
    if names.isdisjoint({"Logit", "Probit", "Binomial"}) or not isinstance(model.endog_names, str):
        return None
    is_binary = model.endog is None or np.isin(model.endog, _BINARY).all()
    return _from_probabilities(PREDICT, len(_BINARY)) if is_binary else None


def _read_objective(booster: Any) -> Outputs | None:
    if is_from(booster, "xgboost"):
        learner = json.loads(booster.save_config())["learner"]
        objective, count = learner["objective"]["name"], learner["learner_model_param"]["num_class"]
        if int(learner["learner_model_param"]["num_target"]) > 1:
            return Outputs(prediction=PREDICT)
    else:
        dumped = booster.dump_model(num_iteration=1)
        objective, count = dumped.get("objective", "").partition(" ")[0], dumped["num_class"]
    if objective in _LABEL_OBJECTIVES:
        return Outputs(prediction=PREDICT, labels=_number_classes(int(count)))
    return (
        _from_probabilities(PREDICT, int(count)) if objective in _PROBABILITY_OBJECTIVES else None
    )


def _read_graph(source: SourceModel, name: str, rows: Any, values: NDArray[Any]) -> Outputs | None:
    """Find an ONNX graph's label and probability outputs. It may have several class lists."""
    if values.dtype.kind == "f":
        return None
    seen = values[:, 0].tolist()
    lists = [labels for labels in list_class_lists(source.path) if set(seen) <= set(labels)]
    for output in (one.name for one in source.native.get_outputs() if one.name != name):
        scores = to_matrix(source.call(output, rows))
        counted = _number_classes(scores.shape[1])
        fitting = [one for one in (*lists, counted) if len(one) == scores.shape[1]]
        if _are_probabilities(scores) and set(seen) <= set(fitting[0]):
            return Outputs(prediction=name, probability=output, labels=fitting[0])
    return Outputs(prediction=name, labels=lists[0]) if lists else None


def _guess_outputs(
    name: str, values: NDArray[Any], request: ImportRequest, warnings: list[str]
) -> Outputs:
    if _are_probabilities(values) and not request.is_regression:
        return _from_probabilities(name, values.shape[1])
    are_floats = values.dtype.kind == "f"
    if request.is_regression or values.shape[1] > 1 or (are_floats and not request.classes):
        return Outputs(prediction=name)
    if are_floats and (values % 1).any():
        if values.min() < 0 or values.max() > 1:
            raise ModelImportError(
                "the model returns numbers that are not probabilities",
                hint=Text("omit {--classes}"),
                code="NotProbabilities",
            )
        return _from_probabilities(name, len(_BINARY))
    seen = (False, True) if values.dtype == bool else tuple(sorted(set(values[:, 0].tolist())))
    return Outputs(prediction=name, labels=_complete_labels(seen, request.classes, warnings))


def _complete_labels(
    seen: tuple[Any, ...], names: Sequence[str], warnings: list[str]
) -> tuple[Any, ...]:
    are_texts = isinstance(seen[0], str)
    if isinstance(seen[0], bool):
        return seen
    if names:
        lists = [tuple(names)] if are_texts else [_parse_names(names), tuple(range(len(names)))]
        if fitting := [labels for labels in lists if set(seen) <= set(labels)]:
            return fitting[0]
        raise ModelImportError(
            Text("the model predicts classes that {--classes} lacks"),
            hint=f"list all of {format_names(seen)}",
            code="UnlistedClasses",
        )
    if len(seen) == 1 or len(seen) > _MOST_GUESSED_CLASSES:
        raise ModelImportError(
            "the model does not list its classes, and predicts"
            f" {format_count(len(seen), 'distinct value')} on the sample",
            hint=Text(
                "list all classes with {--classes}, or pass {--regression} if it predicts"
                " quantities"
            ),
            code="UnknownClasses",
        )
    warnings.append(
        Text(
            "the model does not list its classes, so any prediction other than {} will count as an"
            " error; list all classes with {--classes}, or pass {--regression} if it predicts"
            " quantities",
            format_names(seen),
        )
    )
    return seen


def _name_classes(labels: tuple[Any, ...], names: Sequence[str]) -> tuple[Any, ...]:
    texts = [class_text(label) for label in labels]
    if not names or set(names) == set(texts):
        return labels
    if len(names) != len(labels):
        raise ModelImportError(
            Text(
                "the model has {} classes ({}), but {--classes} lists {}",
                len(labels),
                format_names(texts),
                len(names),
            ),
            hint="pass one name per class, in this order",
            code="ClassCountMismatch",
        )
    return _parse_names(names)


def _parse_names(names: Sequence[str]) -> tuple[Any, ...]:
    are_numbers = all(re.fullmatch(r"0|-?[1-9][0-9]{0,17}", name) for name in names)
    return tuple(map(int, names)) if are_numbers else tuple(names)


def _from_probabilities(name: str, count: int) -> Outputs:
    return Outputs(prediction=None, probability=name, labels=_number_classes(count), is_argmax=True)


def _number_classes(count: int) -> tuple[int, ...]:
    return tuple(range(count)) if count > 1 else _BINARY


def _are_probabilities(values: NDArray[Any]) -> bool:
    """Return whether each row has several numbers that are not negative and sum to 1."""
    if values.dtype.kind != "f" or values.shape[1] == 1 or values.min() < -_SUM_TOLERANCE:
        return False
    return np.allclose(values.sum(axis=1), 1, atol=_SUM_TOLERANCE)


def find_label(result: pd.DataFrame) -> str:
    """Return the only column that can be a label beside scores, or an empty string."""
    scores = _list_scores(result)
    others = [name for name in result.columns if name not in scores]
    if others[1:]:  # such as the model's version
        others = [name for name in others if len({*map(str, result[name])}) > 1]
    is_clear = scores and len(others) == 1 and not _has_fractions(result[others[0]])
    return others[0] if is_clear else ""


def _match_columns(classes: Sequence[Any], names: Sequence[str]) -> tuple[str, ...]:
    """Return the column that is named after each class, such as `proba_yes`, or nothing."""
    texts = [class_text(one).casefold() for one in classes]
    owners = {}
    for name in names:
        named = (
            text
            for text in texts
            if re.search(rf"(?<![^\W_]){re.escape(text)}(?![^\W_])", _split_digits(name, text))
        )
        owners[name] = max(named, key=len, default=None)  # `p_not_spam` also contains `spam`
    found = [[name for name in names if owners[name] == text] for text in texts]
    return tuple(one[0] for one in found) if all(len(one) == 1 for one in found) else ()


def _add_scores(outputs: Outputs, result: pd.DataFrame, warnings: list[str]) -> Outputs:
    """Return the outputs with the probabilities among the other columns of the result."""
    assert outputs.prediction is not None
    scores = _list_scores(result)
    places = pd.Index(outputs.labels).get_indexer(pd.Index(result[outputs.prediction]))
    columns = (
        _match_columns(outputs.labels, scores)
        or _match_columns(outputs.classes, scores)
        or _match_largest(result[scores], places, len(outputs.labels))
    )
    if columns and _are_probabilities(result[list(columns)].to_numpy()):
        return outputs.model_copy(update={"probability": PREDICT, "probability_columns": columns})
    is_single = (
        len(scores) == 1 or _are_probabilities(result[scores].to_numpy()) if scores else False
    )
    if is_single and len(scores) <= len(outputs.labels) == len(set(places)) == _TWO:
        name = scores[-1]
        if owner := _find_owner(result[name], places == 1, outputs.classes, warnings):
            stored = None if owner == "second" else owner
            return outputs.model_copy(update={"probability": name, "probability_of": stored})
    if scores:
        warnings.append(
            f"the package returns no probabilities, because {format_names(scores)} cannot be"
            " matched to the classes; return one column for each class, such as"
            f" `probability_{class_text(outputs.labels[0])}`"
        )
    return outputs


def _split_digits(name: str, text: str) -> str:
    """Separate a numeric class from a prefix, as in `p1`."""
    return re.sub(r"\d+", r" \g<0> ", name) if text.isdigit() else name.casefold()


def _match_largest(scores: pd.DataFrame, places: NDArray[np.intp], count: int) -> tuple[str, ...]:
    """Return the column that is the largest whenever each label is predicted, or nothing."""
    if len(scores.columns) != count:
        return ()
    pairs = sorted(set(zip(places.tolist(), map(str, scores.idxmax(axis=1)), strict=True)))
    is_unique = len(pairs) == len(dict(pairs)) == len({name for _, name in pairs}) == count
    return tuple(name for _, name in pairs) if is_unique else ()


def _find_owner(
    score: "pd.Series[float]",
    is_second: NDArray[np.bool_],
    classes: Sequence[Any],
    warnings: list[str],
) -> str:
    """Return the class whose probability the score is, if a threshold on it gives the labels."""
    readings = {"second": score, "first": 1 - score, "predicted": score.where(is_second, 1 - score)}
    fitting = [
        key for key, one in readings.items() if one[is_second].min() >= one[~is_second].max()
    ]
    if len(fitting) == 1:
        return fitting[0]
    area = roc_auc_score(is_second, score)
    if "predicted" in fitting and "confidence" in str(score.name).lower():
        return "predicted"
    if max(area, 1 - area) < _LEAST_AUC:
        return ""
    place = int(area >= _LEAST_AUC)
    warnings.append(
        f"{score.name} is served as the probability of the class {class_text(classes[place])!r},"
        " because it is higher for that label; if this is wrong, return one column for each class"
    )
    return ("first", "second")[place]


def _list_scores(result: pd.DataFrame) -> list[str]:
    return [
        name
        for name, values in result.items()
        if isinstance(name, str)
        and _has_fractions(values)
        and values.between(0, 1).all()
        and values.min() < values.max()
    ]


def _has_fractions(values: "pd.Series[Any]") -> bool:
    return values.dtype.kind == "f" and bool((values % 1).any())
