"""Converts validated columns to a compiled model's input tensors, one per kind of column."""

import re
from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any, Final

import numpy as np

from .columns import Array, Columns, stack_columns

__all__ = [
    "DTYPES",
    "Array",
    "Columns",
    "build_tensors",
    "count_characters",
    "parse_columns",
    "replace_surrogates",
    "split_words",
]

DTYPES: Final = {"numbers": "float64", "texts": "object", "times": "datetime64[us]"}
"""The dtype of the columns in each tensor."""


def build_tensors(inputs: Mapping[str, Any], columns: Columns) -> dict[str, Array]:
    """Return the tensors by name. `inputs` is the section of that name in `compiled.json`."""
    tensors = {}
    if names := inputs["numbers"]:
        tensors["numbers"] = _stack(columns, names, "numbers")
    if names := inputs["times"]:
        tensors["times"] = _stack(columns, names, "times").view(np.int64)
    if names := inputs["texts"]:
        texts = _stack(columns, names, "texts")
        missing = texts != texts  # noqa: PLR0124 - NaN among objects
        texts[missing] = ""
        tensors |= {"texts": texts, "missing_texts": missing}
    for place, rule in enumerate(inputs["words"]):
        words = split_words(columns[rule["column"]], rule)
        counts = np.array([len(row) for row in words], dtype=np.int64)
        tensors[f"words_{place}"] = np.array(list(chain.from_iterable(words)), dtype=object)
        tensors[f"word_rows_{place}"] = np.arange(len(words), dtype=np.int64).repeat(counts)
    return tensors


def split_words(texts: Array, rule: Mapping[str, Any]) -> list[list[str]]:
    """Split each text into words. ONNX defines letters and lowercase differently from Python."""
    find = re.compile(rule["pattern"]).findall
    filled = [text if isinstance(text, str) else "" for text in texts.tolist()]
    return list(map(find, map(str.lower, filled) if rule["lowercase"] else filled))


def count_characters(inputs: Mapping[str, Any], columns: Columns) -> int:
    """Count the characters in all columns that are split into words."""
    texts = chain.from_iterable(columns[rule["column"]] for rule in inputs["words"])
    return sum(len(text) for text in texts if isinstance(text, str))


def replace_surrogates(tensor: Array) -> Array:
    """Replace lone surrogates, which JSON allows but UTF-8 does not. The value stays unknown."""
    if tensor.dtype != object:
        return tensor
    texts = [re.sub("[\ud800-\udfff]", "\uffff", text) for text in tensor.flat]
    return np.array(texts, dtype=object).reshape(tensor.shape)


def parse_columns(inputs: Mapping[str, Any], lists: Mapping[str, list[Any]]) -> dict[str, Array]:
    """Parse columns stored as JSON, where null marks a missing value."""
    gaps = {"numbers": np.nan, "texts": np.nan, "times": "NaT"}
    return {
        name: np.array([gaps[kind] if one is None else one for one in lists[name]], dtype=dtype)
        for kind, dtype in DTYPES.items()
        for name in inputs[kind]
    }


def _stack(columns: Columns, names: Sequence[str], kind: str) -> Array:
    return stack_columns(columns, names, DTYPES[kind])
