"""Steps converted by skl2onnx, which is imported only if a pipeline has such a step."""

from copy import copy
from typing import Any, Final

import numpy as np
from sklearn.utils import get_tags
from sluice_package.portable.session import import_runtime

from sluice_components.compile.answers import Answer
from sluice_components.compile.features import Features, Numbers, build_matrix, list_features
from sluice_components.compile.graph import OPSETS, Graph, NotCompiledError

_MODULES: Final = (
    "sklearn.cross_decomposition",
    "sklearn.decomposition",
    "sklearn.discriminant_analysis",
    "sklearn.linear_model",
    "sklearn.naive_bayes",
    "sklearn.neural_network",
)
"""The scikit-learn modules that skl2onnx may convert.

Support vector machines are excluded because ONNX computes them in 32 bits. Steps with trees are
excluded because skl2onnx 1.20 loops forever on the infinite threshold that separates missing
values. Preprocessing is excluded because the results differ at thresholds and on all-zero rows, and
skl2onnx hangs on QuantileTransformer.
"""


def convert_other_transformer(graph: Graph, step: Any, features: Features) -> Features:
    """Convert a numeric transformer with skl2onnx."""
    (matrix,) = _embed(graph, step, features)
    return list_features(Numbers(graph.cast(matrix, np.float64), len(step.get_feature_names_out())))


def convert_other_estimator(graph: Graph, estimator: Any, features: Features) -> Answer:
    """Convert a classifier or regressor with skl2onnx."""
    *classes, values = _embed(graph, estimator, features)
    matrix = graph.cast(graph.add("Flatten", values), np.float64)
    if not classes:
        return Answer(matrix)
    return Answer(matrix, graph.cast(graph.add("Reshape", classes[0], [-1]), np.int64))


def _embed(graph: Graph, step: Any, features: Features) -> list[str]:
    name = type(step).__name__
    if not type(step).__module__.startswith(_MODULES) or hasattr(step, "estimator_"):
        raise NotCompiledError(f"{name} has no ONNX converter", code="NoConverter")
    matrix = build_matrix(graph, features)
    if not get_tags(step).input_tags.allow_nan:
        graph.require_finite(matrix, len(features))
    try:
        converted = _convert(step, len(features))
    except Exception as error:  # the message may contain learned values
        raise NotCompiledError(
            f"skl2onnx cannot convert {name} ({type(error).__name__})", code="ConversionFailed"
        ) from error
    return graph.embed(converted.graph, {"X": matrix})


def _convert(step: Any, width: int) -> Any:
    import_runtime()  # before skl2onnx can import it with telemetry enabled
    from skl2onnx import to_onnx  # noqa: PLC0415

    options = None
    if hasattr(step, "classes_"):
        step, options = copy(step), {"zipmap": False}
        step.classes_ = np.arange(len(step.classes_))
    return to_onnx(step, np.zeros((1, width)), target_opset=OPSETS[""], options=options)
