"""Finds the class names beside the scores of a response, because many servers sort by score.

The response is flattened into columns. The selected scores are found among them by value, so
neither the names of the fields nor the form of the expression matter.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias

_Path: TypeAlias = tuple[str, ...]
_Columns: TypeAlias = dict[_Path, list[Any]]
_EACH: Final = "[]"
_MAX_DEPTH, _MAX_FIELDS = 12, 64
_INDEX: Final = re.compile(r"\[(-?[012])\]")
_LABEL: Final = re.compile(r"(?i)^(labels?|class)$")
_NAMING: Final = re.compile(r"(?i)label|class|categor|name|column|indices|(^|_)ids?$")
_RANK: Final = re.compile(r"(?i)rank|position|order|top|best|selected|predicted|^is|prob|score")
_HEADER: Final = re.compile(r"(?i)classes|names|columns")


class UnclearNamesError(ValueError):
    """The names in a response do not show which class each score belongs to."""


class ScoreNames:
    """Matches the scores of one expression to their classes."""

    def __init__(
        self, expression: str, classes: Sequence[str], find_class: Callable[[Any], str | None]
    ) -> None:
        self._classes, self._width, self._find_class = classes, len(classes), find_class
        self._places = [int(one) % 2 for one in _INDEX.findall(expression)]
        """Where an expression such as `ranking[0].score` may pick one of two scores."""
        self._headers: set[_Path] = set()
        self.unlisted: dict[_Path, list[Any]] = {}
        """The first order of each field whose names are not the classes."""

    def match(self, document: Any, rows: list[Any], predicted: list[str]) -> list[Any] | None:
        """Return each row's scores by class, or None if the response does not name them.

        Raises:
            UnclearNamesError: Two fields disagree, or unlisted names have changed their order.
        """
        if _has_one_list(document):
            return None
        is_whole = set(map(type, rows)) == {list}
        if not rows or not (is_whole or self._places):
            return None
        columns = dict(self._flatten([document], ()))
        wanted = list(chain.from_iterable(rows)) if is_whole else rows
        for path, scores in columns.items():
            labels = columns.get(_locate_labels(path), ()) if is_whole and scores == wanted else ()
            if labels and len(labels) == len(scores):
                each = iter(labels)
                return [[[next(each), score] for score in row] for row in rows]
            if len(scores) != len(rows) * self._width:
                continue
            picks = [scores] if is_whole else [scores[one::2] for one in self._places]
            if wanted in picks and (names := self._find_names(columns, path, predicted)):
                pairs = zip(self._split(names), self._split(scores), strict=True)
                return [dict(zip(*one, strict=True)) for one in pairs]
        return None

    def _find_names(self, columns: _Columns, at: _Path, predicted: list[str]) -> list[Any]:
        scores, found = columns[at], {}
        unlisted: dict[_Path, list[Any]] = {}
        for path, values in columns.items():
            is_beside = len(values) == len(scores) and _is_beside(path, at)
            is_above = len(values) == self._width and _is_above(path, at)
            if path == at or not (is_beside or is_above) or not _may_name(path, values[0]):
                continue
            names = list(map(self._find_class, values))
            if any(len({*row} - {None}) < self._width for row in self._split(names)):
                unlisted |= {path: values} if is_beside else {}
            elif is_beside or self._is_header(path, names, scores, predicted):
                found[path] = names * (len(scores) // len(names))
                self._headers |= {path} if is_above else set()
        if found:
            return _choose(found, at)
        for path, values in unlisted.items():
            self._check_order(path, values, scores)
        return []

    def _is_header(
        self, path: _Path, names: list[Any], scores: list[Any], predicted: list[str]
    ) -> bool:
        """With as many rows as classes, a list of all classes may be the rows' predictions."""
        if len(scores) != self._width**2 or path in self._headers:
            return True
        if not _HEADER.search(_get_field(path)) or not set(map(type, scores)) <= {int, float}:
            return False
        highest = [self._classes[row.index(max(row))] for row in self._split(scores)]
        return names != (predicted or highest)

    def _check_order(self, path: _Path, names: list[Any], scores: list[Any]) -> None:
        """Scores with other names than the classes are readable only in a constant order."""
        if set(map(type, names)) != {str} or not (
            path[-1] != _EACH or _NAMING.search(_get_field(path))
        ):
            return
        for row, shares in zip(self._split(names), self._split(scores), strict=True):
            if len(set(row)) == self._width and shares.count(shares[0]) < self._width:
                first = self.unlisted.setdefault(path, row)
                if row != first and set(row) == set(first):
                    raise UnclearNamesError(
                        "their order varies, and the names beside them are not in response.classes"
                    )

    def _flatten(self, values: list[Any], path: _Path) -> Iterator[tuple[_Path, list[Any]]]:
        kinds = set(map(type, values))
        if len(path) > _MAX_DEPTH:
            return
        if kinds == {list}:
            items = list(chain.from_iterable(values))
            if items and type(items[0]) is dict and all(map(_is_tensor, items)):
                yield from self._flatten([{str(one["name"]): one["data"] for one in items}], path)
            elif _is_record(values[0]):
                yield from self._flatten([dict(enumerate(one)) for one in values], path)
            else:
                yield from self._flatten(items, (*path, _EACH))
        elif kinds != {dict}:
            yield path, values
        elif len(values[0]) == self._width and all(
            type(key) is str and self._find_class(key) for key in values[0]
        ):
            yield (*path, _EACH, "label"), list(chain.from_iterable(values))
            yield (*path, _EACH, "score"), [score for one in values for score in one.values()]
        else:
            for key in list(values[0])[:_MAX_FIELDS]:
                yield from self._flatten([one.get(key) for one in values], (*path, str(key)))

    def _split(self, values: list[Any]) -> list[list[Any]]:
        return [values[at : at + self._width] for at in range(0, len(values), self._width)]


def _has_one_list(document: Any) -> bool:
    """Recognize the usual response cheaply: an object whose only list holds the scores."""
    if type(document) is not dict:
        return False
    found = None
    for value in document.values():
        if type(value) is dict or (type(value) is list and found):
            return False
        found = value if type(value) is list else found
    while found and type(found[0]) is list:
        found = found[0]
    return not found or type(found[0]) is type(found[-1]) is float


def _locate_labels(scores: _Path) -> _Path:
    """Hugging Face's fields certainly belong together, even if a row omits unlikely classes."""
    at, field = len(_get_parent(scores)), _get_field(scores)
    name = {"score": "label", "scores": "labels"}.get(field)
    return (*scores[:at], name, *scores[at + 1 :]) if name else ()


def _choose(found: _Columns, scores: _Path) -> list[Any]:
    def rate(path: _Path) -> tuple[bool, ...]:
        field = _get_field(path)
        return _is_beside(path, scores), bool(_LABEL.search(field)), bool(_NAMING.search(field))

    best = max(map(rate, found))
    first, *others = (names for path, names in found.items() if rate(path) == best)
    if any(one != first for one in others):
        raise UnclearNamesError("two fields beside them list the classes in different orders")
    return first


def _may_name(path: _Path, value: Any) -> bool:
    """Numbers that equal the classes can also be ranks, flags or repeated inputs."""
    if type(value) is str or _NAMING.search(field := _get_field(path)):
        return True
    return path[-1] != _EACH and type(value) is not float and not _RANK.search(field)


def _is_beside(names: _Path, scores: _Path) -> bool:
    """Return whether both are in the items of one list, or are lists in one object."""
    if _EACH in {names[-1], scores[-1]}:
        return names[-1] == scores[-1] and _get_parent(names) == _get_parent(scores)
    return _get_list(names) == _get_list(scores)


def _is_above(names: _Path, scores: _Path) -> bool:
    parent = _get_parent(names)
    return names[-1] == scores[-1] == _EACH and scores[: len(parent)] == parent


def _get_list(path: _Path) -> _Path:
    return _get_list(path[:-1]) if path and path[-1] != _EACH else path


def _get_parent(path: _Path) -> _Path:
    return _get_parent(path[:-1]) if path and path[-1] == _EACH else path[:-1]


def _get_field(path: _Path) -> str:
    return next((one for one in reversed(path) if one != _EACH), "")


def _is_tensor(value: Any) -> bool:
    return type(value) is dict and value.keys() >= {"name", "shape", "data"}


def _is_record(items: list[Any]) -> bool:
    """Return whether a list is like `["cat", 0.9]`."""
    kinds = set(map(type, items[:3]))
    return str in kinds and len(kinds) > 1
