"""Writes a Python loss as an expression, by calling it with symbols instead of values."""

import ast
from collections.abc import Callable
from contextlib import suppress
from functools import partialmethod
from inspect import signature
from typing import Any, Final

from sluice_core.tally import MAX_LOSS_LENGTH

from sluice.errors import InvalidInputError

Function = Callable[[Any, Any], Any]
_MAX_BRANCHES: Final = 6
_FORMS: Final = {
    "add add": "{} + {}",
    "sub subtract": "{} - {}",
    "mul multiply": "{} * {}",
    "truediv divide": "{} / {}",
    "pow power": "{} ** {}",
    "neg negative": "-{}",
    "eq equal": "{} == {}",
    "ne not_equal": "{} != {}",
    "lt less": "{} < {}",
    "le less_equal": "{} <= {}",
    "gt greater": "{} > {}",
    "ge greater_equal": "{} >= {}",
    "and logical_and": "{} and {}",
    "or logical_or": "{} or {}",
    "invert logical_not": "not {}",
    "abs absolute": "abs({})",
    "- square": "{} ** 2",
    "- minimum": "min({}, {})",
    "- maximum": "max({}, {})",
    "- clip": "min(max({}, {}), {})",
    "- where": "where({}, {}, {})",
    **{f"- {name}": f"{name}({{}})" for name in ("sqrt", "exp", "log", "log1p", "sign")},
}
"""The expression for each of Python's operators, if there is one, and for its NumPy function."""
_FUNCTIONS: Final = {names.split()[1]: form for names, form in _FORMS.items()}


class _Branch(BaseException):
    """The function asks for the truth of a symbol. Its `except Exception` does not catch this."""


class _Symbol:
    """A value that records the operations on it."""

    def __init__(self, text: str, choices: list[bool]) -> None:
        self.text, self._choices = text, choices

    def apply(self, form: str, *values: Any) -> "_Symbol":
        text = form.format(*map(_format, values))
        if form.count("{}") != len(values) or len(text) > 4 * MAX_LOSS_LENGTH:
            raise TypeError
        return _Symbol(text, self._choices)

    def operate(self, *others: Any, form: str, step: int) -> "_Symbol":
        return self.apply(form, *(self, *others)[::step])

    def astype(self, kind: Any) -> "_Symbol":
        return {float: self}[kind]

    def __bool__(self) -> bool:
        if not self._choices:
            raise _Branch(self.text)
        return self._choices.pop(0)

    def __array_ufunc__(self, function: Any, method: str, *values: Any) -> "_Symbol":
        return self.apply(_FUNCTIONS[function.__name__ * (method == "__call__")], *values)

    def __array_function__(self, function: Any, _: Any, values: Any, named: Any) -> "_Symbol":
        return self.apply(_FUNCTIONS[function.__name__ * (not named)], *values)


for _names, _form in _FORMS.items():
    if (_name := _names.split()[0]) != "-":
        setattr(_Symbol, f"__{_name}__", partialmethod(_Symbol.operate, form=_form, step=1))
        setattr(_Symbol, f"__r{_name}__", partialmethod(_Symbol.operate, form=_form, step=-1))
_Symbol.__hash__ = None  # type: ignore[assignment]  # a lookup would miss every key


def order_arguments(function: Function) -> Function:
    """Pass the prediction first if the names ask for it, as in `loss(y_pred, y_true)`."""
    with suppress(TypeError, ValueError):
        first, second, *_ = ("pred" in one.lower() for one in signature(function).parameters)
        if first and not second:
            return lambda label, prediction: function(prediction, label)
    return function


def write_expression(function: Function) -> str:
    """Return the expression that computes the same loss.

    Raises:
        InvalidInputError: The function uses something that expressions lack, or is random.
    """
    with suppress(Exception):  # any code can run here
        is_scored = any("prob" in one.lower() for one in signature(function).parameters)
        names = "label", "probability" if is_scored else "prediction"
        first, second = (_trace(order_arguments(function), names, ()) for _ in range(2))
        if first == second:
            return ast.unparse(ast.parse(first))
    raise InvalidInputError(
        "`loss` cannot be written as an expression, and rollouts never run your code",
        hint="use only arithmetic, comparisons, `if`, abs, min, max and their NumPy forms, as in"
        " `lambda label, prediction: abs(prediction - label) > 0.1 * label`",
        code="InvalidLoss",
    )


def _trace(function: Function, names: tuple[str, str], choices: tuple[bool, ...]) -> str:
    """Follow these choices at the first conditions, and both branches at any further one."""
    left = list(choices)
    try:
        return _format(function(*(_Symbol(name, left) for name in names)))
    except _Branch as branch:
        if len(choices) == _MAX_BRANCHES:
            raise RecursionError from None
        then, otherwise = (_trace(function, names, (*choices, one)) for one in (True, False))
        return f"({then} if ({branch}) else {otherwise})"


def _format(value: Any) -> str:
    if isinstance(value, _Symbol):
        return f"({value.text})"
    return (
        repr(str(value)) if isinstance(value, str) else f"({str(float(value)).removesuffix('.0')})"
    )
