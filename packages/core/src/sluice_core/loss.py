"""Custom losses: expressions of one row's label and prediction, such as `abs(prediction - label)`.

simpleeval walks the syntax tree, so no Python code is run. Each operator is a NumPy function of
floats, which bounds the time and memory per row. An undefined value is NaN, also after a
comparison, so that it cannot turn into a loss of 0.
"""

import ast
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import lru_cache, reduce
from itertools import pairwise
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from simpleeval import InvalidExpression, SimpleEval
from sluice_base.labels import parse_number, parse_truth_value

from sluice_core.errors import SpecError
from sluice_core.tally import MAX_LOSS_LENGTH

Floats = NDArray[np.float64]
LARGEST_LOSS: Final = 1e60
"""The tests sum squares of losses, which must stay finite."""
TURN_AROUND: Final = "a loss must be lower for better predictions, so count errors instead of hits"
_MAX_NODES: Final = 250
_PROBES: Final = (0.0, 1.0, 2.0, 5.0, 100.0)
_DIGITS: Final = 15
"""Rounding restores a probability that was stored as its complement."""


@lru_cache(maxsize=4096)
def _parse_class(text: str) -> float:
    number = parse_number(text)
    number = parse_truth_value(text) if number is None else number
    return np.nan if number is None else float(number)


def _is_text(value: Any) -> bool:
    return np.asarray(value).dtype.kind in "OUT"


def to_numbers(value: Any) -> Floats:
    """Return numbers, with NaN for each class that is neither a number nor a truth value."""
    values = np.asarray(value)
    if not _is_text(values):
        return values.astype(np.float64, copy=False)
    numbers = np.fromiter(map(_parse_class, values.ravel().tolist()), np.float64, values.size)
    return numbers.reshape(values.shape)


def _lift(function: np.ufunc) -> Callable[..., Floats]:
    def apply(*values: Any) -> Floats:
        if len(values) != function.nin:  # NumPy would write to a further argument
            raise InvalidExpression("a function has the wrong number of arguments")
        if function in {np.equal, np.not_equal} and all(map(_is_text, values)):
            return to_numbers(function(*values))
        numbers = list(map(to_numbers, values))
        is_undefined = reduce(np.logical_or, map(np.isnan, numbers))
        return to_numbers(np.where(is_undefined, np.nan, function(*numbers)))

    return apply


def _choose(condition: Any, then: Any, otherwise: Any) -> Floats:
    test = to_numbers(condition)
    chosen = np.where(test != 0, to_numbers(then), to_numbers(otherwise))
    return np.where(np.isnan(test), np.nan, chosen)


_OPERATORS: Final = {
    ast.Add: np.add,
    ast.Sub: np.subtract,
    ast.Mult: np.multiply,
    ast.Div: np.divide,
    ast.Pow: np.power,
    ast.USub: np.negative,
    ast.Not: np.logical_not,
    ast.Eq: np.equal,
    ast.Lt: np.less,
    ast.LtE: np.less_equal,
    ast.NotEq: np.not_equal,
    ast.Gt: np.greater,
    ast.GtE: np.greater_equal,
}
_FUNCTIONS: Final[dict[str, Callable[..., Floats]]] = {
    **{name: _lift(getattr(np, name)) for name in ("abs", "sqrt", "exp", "log", "log1p", "sign")},
    "min": _lift(np.minimum),
    "max": _lift(np.maximum),
    "where": _choose,
}
_SYNTAX: Final = (
    "use label, prediction, probability, numbers, quoted classes, + - * / **, comparisons, and, or,"
    f" not, `a if b else c`, and the functions {', '.join(_FUNCTIONS)}"
)


def _evaluate(tree: ast.expr, **names: Any) -> Floats:
    operators = {kind: _lift(one) for kind, one in _OPERATORS.items()}
    language = SimpleEval(operators=operators, functions=_FUNCTIONS, names=names)

    def visit(node: ast.expr) -> Any:
        return language.eval("the loss", node)

    def join(values: list[Any], *, is_and: bool) -> Any:
        return reduce(lambda a, b: _choose(a, b, a) if is_and else _choose(a, a, b), values)

    def compare(node: ast.Compare) -> Any:
        sides = zip(node.ops, pairwise(map(visit, (node.left, *node.comparators))), strict=True)
        return join([operators[type(one)](*pair) for one, pair in sides], is_and=True)

    # Attributes and subscripts are left out. Both branches of a condition apply to arrays.
    kept = (ast.Name, ast.UnaryOp, ast.BinOp, ast.Call)
    language.nodes = {kind: language.nodes[kind] for kind in kept} | {
        ast.Constant: lambda node: node.value if isinstance(node.value, str) else float(node.value),
        ast.IfExp: lambda node: _choose(*map(visit, (node.test, node.body, node.orelse))),
        ast.BoolOp: lambda node: join([*map(visit, node.values)], is_and=type(node.op) is ast.And),
        ast.Compare: compare,
    }
    try:
        with np.errstate(all="ignore"):
            return to_numbers(visit(tree))
    finally:
        language.nodes = language.names = {}  # a reference cycle would keep the arrays


@lru_cache(maxsize=256)
def _parse(expression: str) -> ast.expr:
    if len(expression) > MAX_LOSS_LENGTH:
        raise refuse_loss(f"has more than {MAX_LOSS_LENGTH} characters", "shorten it")
    try:
        tree = ast.parse(" ".join(expression.splitlines()).strip(), mode="eval").body
    except (SyntaxError, ValueError, MemoryError, RecursionError):
        raise refuse_loss(f"{expression!r} is not a valid expression", _SYNTAX) from None
    if len(list(ast.walk(tree))) > _MAX_NODES:
        raise refuse_loss("has too many operations", "simplify it")
    return tree


def refuse_loss(problem: str, hint: str) -> SpecError:
    """Return the error for a loss that cannot be used."""
    return SpecError(f"the loss {problem}", hint=hint, code="InvalidLoss")


def is_valid(losses: Floats) -> NDArray[np.bool_]:
    """Return whether each loss is a finite number of at least 0."""
    return (losses >= 0) & (losses <= LARGEST_LOSS)


@dataclass(frozen=True, slots=True)
class RowLoss:
    """An expression, and the class to which `probability` refers."""

    expression: str
    positive: str | None = None

    def uses(self, name: str) -> bool:
        """Return whether the expression has this variable."""
        nodes = ast.walk(_parse(self.expression))
        return any(isinstance(one, ast.Name) and one.id == name for one in nodes)

    def list_classes(self) -> list[str]:
        """Return the classes that the expression quotes."""
        nodes = (one for one in ast.walk(_parse(self.expression)) if isinstance(one, ast.Constant))
        return sorted({one.value for one in nodes if isinstance(one.value, str)})

    def compute(self, labels: NDArray[Any], predictions: NDArray[Any], confidences: Any) -> Floats:
        """Return each row's loss, given the probabilities of the predicted classes or NaN."""
        probability = np.nan
        if self.positive is not None and self.uses("probability"):
            found = np.where(predictions == self.positive, confidences, 1 - confidences)
            probability = found.round(_DIGITS)
        tree = _parse(self.expression)
        losses = _evaluate(tree, label=labels, prediction=predictions, probability=probability)
        return np.broadcast_to(losses, predictions.shape)

    def check(self, classes: Collection[str] | None = None) -> None:
        """Check the expression, and its quoted classes if those of the model are given.

        Raises:
            SpecError: It cannot be evaluated, or it does not reward correct predictions.
        """
        quoted = self.list_classes()
        labels = np.array([*quoted, "another class"] if quoted else _PROBES)
        try:
            losses = self.compute(labels, np.tile(labels[:, None], len(labels)), np.nan)
        except (InvalidExpression, AttributeError, KeyError, TypeError, ValueError, OverflowError):
            raise refuse_loss(f"{self.expression!r} is not supported", _SYNTAX) from None
        if not (self.uses("label") and (self.uses("prediction") or self.uses("probability"))):
            raise refuse_loss("must use label, and prediction or probability", "add what it lacks")
        if (losses < losses.diagonal()).any() and not (losses > losses.diagonal()).any():
            raise refuse_loss("is highest for perfect predictions", TURN_AROUND)
        if classes is not None and (unknown := [one for one in quoted if one not in classes]):
            known = ", ".join(map(repr, sorted(classes)[:10])) or "numbers without quotes"
            raise refuse_loss(f"names {unknown[0]!r}, which is not a class", f"use {known}")
