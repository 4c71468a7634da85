"""Finds the predictions in a response of any model server, and the rows in its request.

Documents are parsed JSON, forms or text, and JMESPath expressions select their parts.
"""

import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias
from urllib.parse import parse_qsl

import jmespath
from jmespath.functions import Functions, signature
from jmespath.visitor import TreeInterpreter
from sluice_base.labels import ClassMatcher, are_codes, is_number, spell_classes

from sluice_package.errors import PackageError
from sluice_package.portable.output_rule import reaches_threshold
from sluice_package.portable.problems import format_names, format_value
from sluice_package.predictor import Predictions
from sluice_package.score_names import ScoreNames, UnclearNamesError

Rows: TypeAlias = list[dict[str, Any]] | dict[str, list[Any]]
"""An object for each row, or a list for each column."""
ROUNDING: Final = 0.01
"""How far the sum of a row's probabilities may differ from 1, for each of up to ten classes."""
_FLOAT_ERROR: Final = 1e-5
_BINARY: Final = 2
_CONTAINERS: Final = frozenset({list, dict})
_ENVELOPES: Final = ("instances", "examples", "dataframe_records", "dataframe_split")
_NAME: Final = re.compile(r"(?!.*\d{4})[\w<>=.+-]{0,32}")
"""Other text of a body may be personal data, and causes reach the audit log."""
FORM_TYPE: Final = "application/x-www-form-urlencoded"
_FORM: Final = re.compile(r"\w[^\s=&]{0,256}=")
_MAX_FORM_FIELDS: Final = 10_000


class _Functions(Functions):  # type: ignore[misc]  # jmespath has no types
    @signature({"types": ["string"], "variadic": True})  # type: ignore[untyped-decorator]  # nor has this
    def _func_text(self, body: str, before: str = "", after: str = "") -> str | None:
        """Return the text between the first `before` and the next `after`, without whitespace."""
        if (start := body.find(before)) < 0:
            return None
        start += len(before)
        end = body.find(after, start) if after else len(body)
        return body[start:end].strip() if end >= 0 else None


_INTERPRETER: Final[Any] = TreeInterpreter(jmespath.Options(custom_functions=_Functions()))


class InvalidExpressionError(PackageError):
    """The expressions and classes cannot read any document."""


class UnreadableBodyError(PackageError):
    """A document does not have what the expressions describe."""


class Expression:
    """A compiled JMESPath expression, with the name of its field in the spec."""

    def __init__(self, field: str, text: str) -> None:
        """Compile the expression.

        Raises:
            InvalidExpressionError: It is not valid JMESPath.
        """
        self.name = f"{field} `{text}`"
        try:
            tree: Any = jmespath.compile(text).parsed
            self.reads_text = "text" in set(_list_functions(tree))
        except (ValueError, RecursionError) as error:
            problem = str(error).partition("\n")[0].removesuffix(", for expression:").rstrip(":")
            raise InvalidExpressionError(
                f"{self.name} is not valid JMESPath: {problem}", code="InvalidExpression"
            ) from error
        self._tree = tree
        self._key = tree["value"] if tree["type"] == "field" else None

    def select(self, document: Any) -> Any:
        """Return the selected part of a document.

        Raises:
            UnreadableBodyError: Nothing matches.
        """
        try:
            if self._key is not None and type(document) is dict:
                found = document.get(self._key)
            else:
                found = _search(self._tree, document)
        except (ValueError, TypeError, ArithmeticError, RecursionError) as error:
            problem = f"{self.name} fails with {type(error).__name__}"  # its text quotes the body
            raise UnreadableBodyError(problem, code="NothingSelected") from None
        if found is None:
            keys = list(filter(_NAME.fullmatch, document)) if type(document) is dict else ()
            where = f" in an object with {format_names(keys)}" if keys else ""
            raise UnreadableBodyError(f"{self.name} matches nothing{where}", code="NothingSelected")
        return found


def _search(node: Any, value: Any) -> Any:
    """Keep the nulls that a final projection would drop, so that later rows keep their places."""
    if node["type"] in {"subexpression", "pipe"}:
        for child in node["children"][:-1]:
            value = _INTERPRETER.visit(child, value)
        return _search(node["children"][-1], value)
    if node["type"] != "projection":
        return _INTERPRETER.visit(node, value)
    source, each = node["children"]
    if type(items := _INTERPRETER.visit(source, value)) is not list:
        return None
    found = [_search(each, one) for one in items]
    return found if any(one is not None for one in found) else []


def _list_functions(node: Any) -> Iterator[str]:
    """Raise for an unknown function, which JMESPath itself reports only when it is called."""
    if type(node) is dict:
        if node["type"] == "function_expression":
            if node["value"] not in _Functions.FUNCTION_TABLE:
                raise ValueError(f"there is no function {node['value']}()")
            yield node["value"]
        for child in node["children"]:
            yield from _list_functions(child)


def parse_form(text: str) -> dict[str, str] | None:
    """Return the first value of each field of a URL-encoded form, or None for any other text."""
    if not _FORM.match(text) or text.count("&") >= _MAX_FORM_FIELDS:
        return None
    fields: dict[str, str] = {}
    for name, value in parse_qsl(text, keep_blank_values=True):
        fields.setdefault(name, value)
    return fields


class PredictionReader:
    """Reads responses as a plain `spec.model.response` describes them."""

    def __init__(self, response: Mapping[str, Any]) -> None:
        """Compile the expressions.

        Raises:
            InvalidExpressionError: One is invalid, or the fields contradict each other.
        """
        self._prediction, self._score, self._confidence = (
            Expression(f"response.{name}", response[name]) if response.get(name) else None
            for name in ("prediction", "score", "confidence")
        )
        expressions = filter(None, (self._prediction, self._score, self._confidence))
        self.reads_text = any(one.reads_text for one in expressions)
        """Whether a document is the text of a response, instead of its JSON."""
        declared = tuple(response.get("classes") or ())
        self.classes = spell_classes(declared)
        self.are_texts = are_codes(self.classes)
        """Whether labels must match a class exactly, because the classes are not numbers."""
        self._matcher = ClassMatcher(self.classes, are_texts=self.are_texts)
        self.score_names = ScoreNames(response.get("score") or "", self.classes, self._find_class)
        self.has_named_scores = False
        """Whether the latest response had a class name beside each score."""
        self._places = {one: place for place, one in enumerate(self.classes)}
        self.has_confidence = bool(self._score or self._confidence)
        self.positive: str | None = None
        if len(declared) == _BINARY:
            self.positive = self._find_class(response.get("positive") or declared[1])
        self._threshold = float(response.get("threshold") or 0.5)
        if problem := self._find_contradiction():
            raise InvalidExpressionError(problem, code="InvalidExpression")

    def read(self, document: Any, rows: Collection[int] = ()) -> Predictions:
        """Return each row's class or number, and the probability of that class.

        Args:
            document: The response.
            rows: The numbers of rows that the request may have. Empty if that is unknown.

        Raises:
            UnreadableBodyError: A prediction or score is missing or invalid.
        """
        predictions: list[Any] = []
        confidences = None
        if self._prediction:
            values = _list_values(self._prediction.select(document))
            _check_count(self._prediction, len(values), rows)
            predictions = list(map(self._read_class if self.classes else _read_amount, values))
            rows = (len(values),)
        if self._score:
            scores = self._read_scores(self._score, document, rows, predictions)
            predictions = predictions or list(map(self._decide, scores))
            pairs = zip(scores, predictions, strict=True)
            confidences = [row[self._places[one]] for row, one in pairs]
        elif self._confidence:
            values = _list_values(self._confidence.select(document))
            _check_count(self._confidence, len(values), rows)
            confidences = list(map(_read_probability, values))
        return Predictions(predictions=predictions, confidences=confidences)

    def _find_contradiction(self) -> str:
        if not (self._prediction or self._score):
            return "response needs `prediction` or `score`"
        if self.has_confidence and len(self.classes) < _BINARY:
            return "response.score and response.confidence need two or more `classes`"
        if len(self._places) < len(self.classes):
            return "response.classes lists a class twice"
        if len(self.classes) == _BINARY and self.positive is None:
            return "response.positive is not one of `classes`"
        return ""

    def _find_class(self, value: Any) -> str | None:
        if value is None or type(value) in _CONTAINERS or not self.classes:
            return None
        found = self._matcher.find_class(text := str(value))
        if found is None or found.lower() == text.lower() or is_number(found):
            return found
        # In a response, 0 may be the index of `yes`, and `true` may mark the best class.
        return None if type(value) is bool or is_number(text) else found

    def _read_class(self, value: Any) -> str:
        if (found := self._find_class(value)) is None:
            raise UnreadableBodyError(
                f"the prediction {_describe(value)} is not in response.classes"
                f" ({format_names(self.classes)})",
                code="UnlistedClass",
            )
        return found

    def _read_scores(
        self, score: Expression, document: Any, rows: Collection[int], predicted: list[str]
    ) -> list[list[float]]:
        """Return the probability of each class in each row."""
        values, width = _list_values(score.select(document)), len(self.classes)
        is_flat = bool(values) and type(values[0]) not in {list, dict} and not len(values) % width
        has_pairs = len(values) not in rows and len(values) // width in rows
        if is_flat and (width > _BINARY or has_pairs):
            values = _split(values, width)
        _check_count(score, len(values), rows)
        try:
            named = self.score_names.match(document, values, predicted)
        except UnclearNamesError as error:
            problem = f"the scores of {score.name} cannot be matched to classes: {error}"
            raise UnreadableBodyError(problem, code="InvalidScore") from None
        self.has_named_scores = named is not None
        return list(map(self._read_score, named or values))

    def _read_score(self, value: Any) -> list[float]:
        width = len(self.classes)
        if type(value) is dict or (type(value) is list and value and all(map(_is_pair, value))):
            pairs = value.items() if type(value) is dict else value
            named = {self._read_class(name): one for name, one in pairs}
            value = [named.get(one, 0) for one in self.classes]
        if type(value) is not list and width == _BINARY:
            share = _read_probability(value)
            return [1 - share, share] if self.positive == self.classes[1] else [share, 1 - share]
        if type(value) is not list or len(value) != width:
            problem = f"a row's score is {_describe(value)}, but there are {width} classes"
            raise UnreadableBodyError(problem, code="InvalidScore")
        shares = list(map(_read_probability, value))
        if abs(sum(shares) - 1) > ROUNDING * min(width, 10):
            problem = f"a row's {width} scores add up to {sum(shares):.3g} instead of 1"
            raise UnreadableBodyError(problem, code="InvalidScore")
        return shares

    def _decide(self, shares: list[float]) -> str:
        if self.positive is None:
            return self.classes[shares.index(max(shares))]
        place = self._places[self.positive]
        is_positive = reaches_threshold(shares[place], self._threshold)
        return self.classes[place if is_positive else 1 - place]


def _is_pair(value: Any) -> bool:
    """TensorFlow Serving's `:classify` has a `[label, score]` for each class."""
    return type(value) is list and len(value) == _BINARY


def _list_values(found: Any) -> list[Any]:
    """Return one value for each row, without the lists that have a single element."""
    if type(found) is not list:
        found = _list_tensor_rows(found) if _is_tensor(found) else [found]
    return [_unwrap(one) if type(one) is list else one for one in found]


def _unwrap(value: Any) -> Any:
    while type(value) is list and len(value) == 1:
        (value,) = value
    return value


def _check_count(expression: Expression, count: int, rows: Collection[int]) -> None:
    if count in rows or (count and not rows):
        return
    if not count:
        raise UnreadableBodyError(f"{expression.name} matches nothing", code="NothingSelected")
    expected = " or ".join(map(str, sorted(rows)[:4]))
    raise UnreadableBodyError(
        f"{expression.name} selects {count} value{'s' * (count != 1)} for {expected}"
        f" row{'s' * (expected != '1')}",
        code="WrongPredictionCount",
    )


def _to_number(value: Any) -> float:
    """Return a number, or the one in a string. Anything else is NaN."""
    try:
        return math.nan if type(value) is bool else float(value)
    except (TypeError, ValueError, OverflowError):
        return math.nan


def _read_amount(value: Any) -> float:
    if math.isfinite(number := _to_number(value)):
        return number
    raise UnreadableBodyError(
        f"the prediction {_describe(value)} is not a finite number, and response.classes is not"
        " set",
        code="InvalidAmount",
    )


def _read_probability(value: Any) -> float:
    if 0 <= (number := _to_number(value)) <= 1:
        return number
    if -_FLOAT_ERROR < number < 1 + _FLOAT_ERROR:
        return float(round(number))
    problem = f"the score {_describe(value)} is not a probability from 0 to 1"
    raise UnreadableBodyError(problem, code="InvalidScore")


def _describe(value: Any) -> str:
    """Quote only a number or a name, because anything else may repeat the inputs."""
    if type(value) is str and not _NAME.fullmatch(value):
        return f"[{len(value)} characters]"
    if type(value) is list:
        return f"[{len(value)} values]"
    return "{…}" if type(value) is dict else format_value(value)


def count_rows(found: Any, width: int = 0) -> int:
    """Return the number of rows that `request.rows` has selected.

    Args:
        found: One object or text, a list of objects, arrays or texts, an object of columns,
            `{columns, data}`, or V2 tensors.
        width: The number of inputs, if it is known. A flat list is split into rows of that length.
    """
    if tensors := _list_tensors(found):
        return _count_tensor_rows(tensors[0], width if len(tensors) == 1 else 0)
    if type(found) is list:
        return len(found) // width if _is_flat(found, width) else len(found)
    if _is_split(found):
        return len(found["data"])
    return len(next(iter(found.values()))) if _has_columns(found) else 1


def read_rows(found: Any, names: Sequence[str]) -> Rows:
    """Return the rows that `count_rows` counts. Values without names get `names`, in that order.

    Raises:
        UnreadableBodyError: The rows do not have one value for each name.
    """
    if tensors := _list_tensors(found):
        if len(tensors) > 1:
            return {str(one.get("name")): _list_values(one) for one in tensors}
        found = _list_tensor_rows(tensors[0])
    elif _is_split(found):
        found, names = found["data"], list(map(str, found.get("columns", names)))
    elif type(found) is dict:
        return found if _has_columns(found) else [found]
    rows = found if type(found) is list else [found]
    if set(map(type, rows)) == {dict}:
        return rows
    rows = _split(rows, len(names)) if _is_flat(rows, len(names)) else rows
    if not rows or any(type(one) is not list or len(one) != len(names) for one in rows):
        raise UnreadableBodyError(
            f"request.rows does not select objects, or rows with a value for each of"
            f" {format_names(names)}",
            code="ShapeMismatch",
        )
    return dict(zip(names, map(list, zip(*rows, strict=True)), strict=True))


def guess_row_counts(request: Any) -> set[int]:
    """Return the numbers of rows that a request can have, for a spec without `request.rows`."""
    if type(request) is dict:
        if _CONTAINERS.isdisjoint(map(type, request.values())):
            return {1}
        if tensors := _list_tensors(request.get("inputs")):
            rows = _count_tensor_rows(tensors[0], 0)
            return {rows} if len(tensors[0]["shape"]) > 1 else {rows, 1}
        for key in _ENVELOPES:
            found = request.get(key)
            if _is_split(found) or (type(found) is list and found and _is_row(found[0])):
                return {count_rows(found)}
    return {1, *_list_lengths(request, depth=4)}


def _is_row(item: Any) -> bool:
    """KServe also accepts instances that are whole tables."""
    if type(item) not in {list, dict}:
        return False
    return {list, dict}.isdisjoint(map(type, item.values() if type(item) is dict else item))


def _list_lengths(value: Any, depth: int) -> Iterator[int]:
    if type(value) is list:
        yield len(value)
    children = value[:1] if type(value) is list else value.values() if type(value) is dict else ()
    for child in children if depth else ():
        if type(child) in {list, dict}:
            yield from _list_lengths(child, depth - 1)


def _is_tensor(value: Any) -> bool:
    return type(value) is dict and type(value.get("shape")) is type(value.get("data")) is list


def _list_tensors(found: Any) -> list[Any]:
    items = found if type(found) is list else [found]
    return items if all(map(_is_tensor, items)) else []


def _count_tensor_rows(tensor: Any, width: int) -> int:
    shape = tensor["shape"]
    if len(shape) > 1 and type(shape[0]) is int and shape[0] >= 0:
        return shape[0]
    with suppress(TypeError, ValueError, OverflowError):  # -1 stands for any number of rows
        width = int(math.prod(map(abs, shape[1:8]))) if shape[1:] else width
    return len(tensor["data"]) // (width if _is_flat(tensor["data"], width) else 1)


def _list_tensor_rows(tensor: Any) -> list[Any]:
    values: list[Any] = tensor["data"]
    rows = _count_tensor_rows(tensor, 0)
    is_matrix = _is_flat(values, rows) and len(values) > rows
    return _split(values, len(values) // rows) if is_matrix else values


def _is_split(found: Any) -> bool:
    return (
        type(found) is dict
        and found.keys() <= {"columns", "data", "index"}
        and type(found.get("data")) is type(found.get("columns", [])) is list
    )


def _has_columns(found: Any) -> bool:
    if type(found) is not dict or any(type(one) is not list for one in found.values()):
        return False
    return len(set(map(len, found.values()))) == 1


def _is_flat(values: list[Any], width: int) -> bool:
    return (
        bool(width and values) and type(values[0]) not in {list, dict} and not len(values) % width
    )


def _split(values: list[Any], width: int) -> list[Any]:
    return [values[start : start + width] for start in range(0, len(values), width)]
