"""Finds comparisons in a team's code that never match, because Sluice has parsed the text."""

import ast
from collections.abc import Iterator, Mapping
from typing import Any

import pandas as pd
from sluice_base.labels import parse_truth_value


def list_mismatches(files: Mapping[str, str], rows: pd.DataFrame) -> Iterator[tuple[str, str]]:
    """Yield the problem and the remedy for each comparison of a column with its former text."""
    modules = ((path, ast.parse(text)) for path, text in files.items() if path.endswith(".py"))
    for path, tree in modules:
        for place, name, values in _list_comparisons(tree):
            if name in rows and all(isinstance(one, str) for one in values):
                yield from _check(f"in {path}:{place}", rows[name], list(map(str, values)))


def _check(place: str, column: "pd.Series[Any]", texts: list[str]) -> Iterator[tuple[str, str]]:
    for text in texts:
        problem = f"{place} compares {column.name!r} with {text!r}"
        if text.isalpha() and parse_truth_value(text) is not None and column.dtype.kind in "biuf":
            yield f"{problem}, but the column is Boolean", "use True or False"
        elif text != text.strip() and not column.isin(texts).any():
            yield f"{problem}, but its values are trimmed", "remove the spaces"


def _list_comparisons(tree: ast.AST) -> Iterator[tuple[int, str, list[object]]]:
    """Yield the line, the column and the constants of each `==`, `!=`, `isin` and `map`."""
    for node in ast.walk(tree):
        match node:
            case ast.Compare(left=column, ops=[ast.Eq() | ast.NotEq()], comparators=others):
                pass
            case ast.Call(
                func=ast.Attribute(value=column, attr="isin" | "map"),
                args=[ast.List(elts=others) | ast.Tuple(elts=others) | ast.Dict(keys=others)],
            ):
                pass
            case _:
                continue
        match column:
            case ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
                yield node.lineno, name, [getattr(one, "value", None) for one in others]
            case _:
                pass
