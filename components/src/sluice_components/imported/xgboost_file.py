"""Checks an XGBoost model file, because XGBoost crashes on deep nesting and on invalid indices.

Source: XGBoost 3.2, Introduction to Model IO; Universal Binary JSON specification, draft 12
"""

import json
import re
from pathlib import Path
from typing import Any, Final

import numpy as np
from sluice_package.model_loader import format_exception

from sluice_components.imported.request import ModelImportError

_TEXT: Final = re.compile(rb'\{\s*["}]')
_NUMBERS: Final = {
    marker.encode(): np.dtype(f">{kind}")
    for marker, kind in zip(
        "iUCIulmLMdD",
        ("i1", "u1", "u1", "i2", "u2", "i4", "u4", "i8", "u8", "f4", "f8"),
        strict=True,
    )
}
_CONSTANTS: Final = {b"Z": None, b"T": True, b"F": False}
_DEEPEST_TREE: Final = 5000
_NO_CHILD: Final = -1


def check_xgboost_file(path: Path) -> None:
    """Check that a file is JSON or UBJSON whose trees XGBoost can traverse safely.

    Raises:
        ModelImportError: The file is malformed or nested too deeply, or a tree is invalid.
    """
    content = path.read_bytes() if path.is_file() else b""
    if not content.startswith(b"{"):
        return  # XGBoost rejects other formats itself
    try:
        if _TEXT.match(content):
            decoder = json.JSONDecoder(object_hook=_check_object, strict=False)
            decoder.raw_decode(content.decode(errors="replace"))
        else:
            _BinaryJson(content).read_value()
    except RecursionError:
        raise ModelImportError(
            "the file is nested too deeply to be an XGBoost model",
            hint="save the model with `save_model`",
            code="NestingTooDeep",
        ) from None
    except (ValueError, TypeError, LookupError, OverflowError, AttributeError) as error:
        raise ModelImportError(
            f"cannot be loaded as xgboost: {format_exception(error)}",
            hint="save the model again with `save_model`",
            code="ModelLoadFailed",
        ) from error


def _check_object(fields: dict[str, Any]) -> dict[str, Any]:
    """Check an object once it is parsed. A tree is reduced to its feature count to save memory."""
    if "left_children" in fields:
        return {"features": _check_tree(fields)}
    if "gradient_booster" in fields and "learner_model_param" in fields:
        _check_learner(fields)
    return fields


def _check_tree(tree: dict[str, Any]) -> int:
    """Return the number of features that a valid tree needs."""
    left, right, parents, features = (
        np.asarray(tree[name], np.int64)
        for name in ("left_children", "right_children", "parents", "split_indices")
    )
    _require_within(parents[1:], len(left), "a parent node")
    level, visited, needed = np.zeros(1, np.int64), 1, 0
    for _ in range(_DEEPEST_TREE):
        splits = level[left[level] != _NO_CHILD]
        if not len(splits):
            return needed
        level = np.concatenate([left[splits], right[splits]])
        _require_within(level, len(left), "a child node")
        _require_within(features[splits], 2**31, "a feature")
        visited, needed = visited + len(level), max(needed, int(features[splits].max()) + 1)
        if visited > len(left):
            raise ValueError("a tree has a cycle")
    raise ValueError(f"a tree has more than {_DEEPEST_TREE:,} levels")


def _check_learner(learner: dict[str, Any]) -> None:
    sizes, booster = learner["learner_model_param"], learner["gradient_booster"]
    model = booster.get("gbtree", booster).get("model", {})  # DART wraps its trees
    if any(tree["features"] > int(sizes["num_feature"]) for tree in model.get("trees", ())):
        raise ValueError("a tree refers to a feature that does not exist")
    outputs = max(1, int(sizes.get("num_class", 1)), int(sizes.get("num_target", 1)))
    _require_within(np.asarray(model.get("tree_info", ()), np.int64), outputs, "an output")


def _require_within(indices: "np.ndarray[Any, Any]", count: int, what: str) -> None:
    if ((indices < 0) | (indices >= count)).any():
        raise ValueError(f"a tree refers to {what} that does not exist")


class _BinaryJson:
    """Parses the part of UBJSON that XGBoost reads."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._at = 0

    def read_value(self) -> Any:
        """Read the next value, and check it if it is an object."""
        marker = self._take(1)
        if marker == b"{":
            fields = {}
            while not self._skip(b"}"):
                name = self._read_text()
                fields[name] = self.read_value()
            return _check_object(fields)
        if marker == b"[":
            return self._read_array()
        if marker == b"S":
            return self._read_text()
        return _CONSTANTS[marker] if marker in _CONSTANTS else self._read_numbers(marker, 1)[0]

    def _read_array(self) -> Any:
        marker = self._take(1) if self._skip(b"$") else None
        if self._skip(b"#"):
            count = self._read_count()
            if marker is not None:
                return self._read_numbers(marker, count)
            return [self.read_value() for _ in range(count)]
        items = []
        while not self._skip(b"]"):
            items.append(self.read_value())
        return items

    def _read_text(self) -> str:
        return self._take(self._read_count()).decode(errors="replace")

    def _read_count(self) -> int:
        return int(self._read_numbers(self._take(1), 1)[0])

    def _read_numbers(self, marker: bytes, count: int) -> Any:
        if marker not in _NUMBERS:
            raise ValueError(f"the file is neither JSON nor UBJSON at byte {self._at}")
        kind = _NUMBERS[marker]
        return np.frombuffer(self._take(count * kind.itemsize), kind)

    def _skip(self, marker: bytes) -> bool:
        is_there = self._content.startswith(marker, self._at)
        self._at += is_there
        return is_there

    def _take(self, size: int) -> bytes:
        if not 0 <= size <= len(self._content) - self._at:
            raise ValueError("the file is truncated")
        self._at += size
        return self._content[self._at - size : self._at]
