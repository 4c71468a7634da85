"""Loads YAML with resource limits. `load_yaml_documents` reads every user-supplied file.

A few lines of YAML can expand to more values than fit in memory (nested aliases), to a recursive
value, or to a tree too deep to traverse. The limits are checked before any value is constructed.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

import yaml

MAX_DEPTH: Final = 100
"""Maximum nesting depth of lists and mappings."""
_MERGE_KEY: Final = "<<"
_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@dataclass(frozen=True, slots=True, kw_only=True)
class YamlLimits:
    """Size limits for a YAML file."""

    characters: int
    values: int
    """Maximum number of values, with all aliases expanded."""


USER_FILE_LIMITS: Final = YamlLimits(characters=4 * 2**20, values=500_000)
"""Limits for user-written files. A schema of 10,000 columns uses a sixth of them."""
MACHINE_FILE_LIMITS: Final = YamlLimits(characters=256 * 2**20, values=50_000_000)
"""Limits for files written by `kubectl`, including records."""


class YamlLimitError(yaml.YAMLError):
    """The YAML exceeds a limit. The message states which limit, and where."""

    def __init__(self, message: str, *, code: str = "YamlLimit") -> None:
        super().__init__(message)
        self.code = code


def load_yaml_documents(text: str, limits: YamlLimits = USER_FILE_LIMITS) -> tuple[Any, ...]:
    """Return every document in the text as plain Python values.

    Raises:
        yaml.YAMLError: The text is not valid YAML, repeats a key or exceeds a limit.
    """
    check_yaml_limits(text, limits)
    try:
        return tuple(_construct_documents(text))
    except (ValueError, OverflowError) as error:  # invalid dates and numbers
        raise YamlLimitError(f"invalid value: {error}", code="InvalidYamlValue") from error


def _construct_documents(text: str) -> Iterator[Any]:
    loader = _Loader(text)
    while loader.check_node():
        pending = [root := loader.get_node()]
        while pending:
            if isinstance(node := pending.pop(), yaml.MappingNode):
                _reject_repeated_keys(node)
                pending += (value for _, value in node.value)
            elif isinstance(node, yaml.SequenceNode):
                pending += node.value
        yield loader.construct_document(root)


def _reject_repeated_keys(mapping: yaml.MappingNode) -> None:
    """Raise an error for a key that appears twice, of which PyYAML would keep the last value."""
    seen: dict[tuple[str, str], yaml.Node] = {}
    for key, _ in mapping.value:
        if not isinstance(key, yaml.ScalarNode) or key.value == _MERGE_KEY:
            continue
        if (first := seen.setdefault((key.tag, key.value), key)) is not key:
            raise yaml.MarkedYAMLError(
                problem=f"the key {key.value!r} is already set on line"
                f" {first.start_mark.line + 1}; keep only one",
                problem_mark=key.start_mark,
            )


def check_yaml_limits(text: str, limits: YamlLimits = USER_FILE_LIMITS) -> None:
    """Check the text against the limits without constructing any values.

    Raises:
        yaml.YAMLError: The text is not valid YAML or exceeds a limit.
    """
    if len(text) > limits.characters:
        raise YamlLimitError(
            f"too long: {len(text):,} characters, but the limit is {limits.characters:,}",
            code="YamlTooLong",
        )
    count = _ValueCounter(limits.values)
    try:
        for event in yaml.parse(text, _Loader):
            count.take(event)
    except yaml.MarkedYAMLError as error:
        if error.problem == "exceeded maximum nesting depth":  # libyaml scans ahead of its events
            raise _build_depth_error(error.problem_mark) from error
        raise


class _ValueCounter:
    """Tracks the expanded value count and the nesting depth of a stream of YAML events."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._sizes: dict[str, int] = {}
        """Number of values under each completed anchor."""
        self._open: list[tuple[str | None, int]] = []
        """The anchor of each open list or mapping, and the value count at its start."""
        self._values = 0

    def take(self, event: yaml.Event) -> None:
        """Count one event."""
        if isinstance(event, yaml.DocumentStartEvent):
            self._sizes = {}
        elif isinstance(event, yaml.AliasEvent):
            self._add(self._size(event), event)
        elif isinstance(event, yaml.ScalarEvent):
            self._add(1, event)
            self._keep(event.anchor, 1)
        elif isinstance(event, yaml.CollectionStartEvent):
            self._begin(event)
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = self._open.pop()
            self._keep(anchor, self._values - before)

    def _begin(self, event: yaml.CollectionStartEvent) -> None:
        if len(self._open) == MAX_DEPTH:
            raise _build_depth_error(event.start_mark)
        self._open.append((event.anchor, self._values))
        self._add(1, event)

    def _size(self, event: yaml.AliasEvent) -> int:
        if any(anchor == event.anchor for anchor, _ in self._open):
            raise YamlLimitError(
                f"{_format_position(event.start_mark)}: the alias *{event.anchor} refers to itself",
                code="RecursiveYamlAlias",
            )
        return self._sizes.get(event.anchor or "", 1)  # the loader reports unknown aliases

    def _keep(self, anchor: str | None, size: int) -> None:
        if anchor is not None:
            self._sizes[anchor] = size

    def _add(self, values: int, event: yaml.Event) -> None:
        self._values += values
        if self._values > self._most:
            raise YamlLimitError(
                f"{_format_position(event.start_mark)}: more than {self._most:,} values after"
                " expanding aliases",
                code="TooManyYamlValues",
            )


def _build_depth_error(mark: Any) -> YamlLimitError:
    return YamlLimitError(
        f"{_format_position(mark)}: nested more than {MAX_DEPTH} levels deep", code="YamlTooDeep"
    )


def _format_position(mark: Any) -> str:
    return f"line {mark.line + 1}" if mark else "the text"
