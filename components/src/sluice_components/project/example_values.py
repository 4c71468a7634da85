"""Example values for error messages about missing keys."""

from functools import cache
from typing import Any

import yaml

from sluice_components.problem import KeyPath
from sluice_components.project.template import SNIPPETS

_WIDTH = 1000
"""Line width large enough to keep every example on one line."""


def format_example(path: KeyPath) -> str:
    """Return the key with its value from the `sluice init` template, or "" if it has none."""
    node: Any = _load_examples()
    for step in path:
        node = _child(node, step)
    return "" if node is None else _format_flow({path[-1]: _shorten_lists(node)})


@cache
def _load_examples() -> dict[str, Any]:
    lines = "\n".join(SNIPPETS.values()).format(name="churn").splitlines()
    return dict(yaml.safe_load("\n".join(line.removeprefix("#") for line in lines)))


def _child(node: Any, step: str | int) -> Any:
    if isinstance(node, list):
        return node[0] if isinstance(step, int) and node else None
    # A missing step may be the tag that pydantic inserts into the path of a union.
    return node.get(step, node if step == node.get("method") else None) if node else None


def _shorten_lists(node: Any) -> Any:
    """Truncate every list to its first item."""
    if isinstance(node, dict):
        return {key: _shorten_lists(value) for key, value in node.items()}
    return [_shorten_lists(item) for item in node[:1]] if isinstance(node, list) else node


def _format_flow(value: dict[str | int, Any]) -> str:
    text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=_WIDTH)
    return text.strip()[1:-1]
