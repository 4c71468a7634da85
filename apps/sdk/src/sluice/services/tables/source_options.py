"""Combines the location of a table with its format options."""

import json
from collections.abc import Mapping
from typing import Any


def format_source(path: str, options: Mapping[str, Any] | None, query: str = "") -> dict[str, str]:
    """Return the keys of a project's `source`, with the values as on the command line."""
    keys = {
        key: value if isinstance(value, str) else json.dumps(value, default=str)
        for key, value in (options or {}).items()
    }
    return keys | {"path": path} | ({"query": query} if query else {})
