"""Formatting of values and sources for a drafted project file."""

import json
import re
from typing import Any, Final

from sluice_components.project.source import Source
from sluice_components.table.format import MISSING_WORDS, FileType, TableFormat

_PLAIN: Final = re.compile(r"[A-Za-z_][\w.%/()+ -]*(?<! )")
_WORDS: Final = frozenset({"true", "false", "null"})


def quote(text: str) -> str:
    """Quote a string if needed so that YAML reads it back unchanged, also in flow style."""
    is_plain = _PLAIN.fullmatch(text) and text.lower() not in _WORDS
    return text if is_plain else json.dumps(text, ensure_ascii=False)


def write_value(value: Any) -> str:
    """Format a plain value as YAML on one line."""
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(write_value, value))}]"
    if isinstance(value, dict):
        pairs = (f"{quote(key)}: {write_value(inner)}" for key, inner in value.items())
        return f"{{{', '.join(pairs)}}}"
    return quote(value) if isinstance(value, str) else json.dumps(value)


def write_comment(text: str) -> str:
    """Format a single-line comment, even if a column name contains line breaks."""
    return f"# {' '.join(text.split())}"


def list_source_keys(source: Source, written: TableFormat) -> dict[str, Any]:
    """Return a source's location, and the format settings that differ from plain CSV."""
    where = source.location if isinstance(source.location, dict) else {"path": source.path}
    usual = {"format": FileType.CSV, "encoding": "utf-8", "separator": ",", "skip": 0}
    stated = written.model_dump(mode="json", exclude_none=True)
    if written.missing == MISSING_WORDS:
        del stated["missing"]
    return where | {key: value for key, value in stated.items() if usual.get(key) != value}
