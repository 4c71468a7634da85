"""Finds repeated keys in YAML, for kubeconfigs and for `sluice_core.yaml_loader`."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final

import yaml

_MERGE_KEY: Final = "<<"


class RepeatedKeyError(yaml.MarkedYAMLError):
    """A mapping has a key more than once, and PyYAML would keep only its last value."""

    def __init__(self, first: yaml.Node, second: yaml.Node) -> None:
        self.advice = f"is already set on line {first.start_mark.line + 1}; keep only one"
        super().__init__(
            problem=f"the key {first.value!r} {self.advice}", problem_mark=second.start_mark
        )


def construct_documents(loader: Any) -> Iterator[Any]:
    """Yield the documents of a PyYAML loader.

    Raises:
        yaml.YAMLError: The text is not valid YAML, or repeats a key.
    """
    while loader.check_node():
        for _, (first, second, *_) in find_repeated_keys(root := loader.get_node()):
            raise RepeatedKeyError(first, second)
        yield loader.construct_document(root)


def find_repeated_keys(
    node: yaml.Node, path: tuple[str | int, ...] = ()
) -> Iterator[tuple[tuple[str | int, ...], list[yaml.Node]]]:
    """Yield the path and the nodes of each repeated key. Constructing a value changes its nodes."""
    if isinstance(node, yaml.SequenceNode):
        for index, item in enumerate(node.value):
            yield from find_repeated_keys(item, (*path, index))
    elif isinstance(node, yaml.MappingNode):
        keys = defaultdict[tuple[str, str], list[yaml.Node]](list)
        for key, value in node.value:
            yield from find_repeated_keys(value, (*path, str(key.value)))
            if isinstance(key, yaml.ScalarNode) and key.value != _MERGE_KEY:
                keys[key.tag, key.value].append(key)
        yield from (((*path, name), nodes) for (_, name), nodes in keys.items() if len(nodes) > 1)
