"""Loads YAML with resource limits. Every user-supplied file is checked here.

A few lines of YAML can expand to more values than fit in memory (nested aliases), to a recursive
value, or to a tree too deep to traverse. The limits are checked before any value is constructed.
"""

from dataclasses import dataclass
from typing import Any, Final

import yaml
from sluice_kube.yaml_keys import construct_documents

MAX_DEPTH: Final = 100
"""Maximum nesting depth of lists and mappings."""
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


def load_yaml(text: str) -> Any:
    """Return the only document in the text, or None if it is empty.

    Raises:
        yaml.YAMLError: As for `load_yaml_documents`, or there are several documents.
    """
    first, *others = load_yaml_documents(text) or (None,)
    if others:
        raise yaml.YAMLError("expected a single document")
    return first


def load_yaml_documents(text: str, limits: YamlLimits = USER_FILE_LIMITS) -> tuple[Any, ...]:
    """Return every document in the text as plain Python values.

    Raises:
        yaml.YAMLError: The text is not valid YAML, repeats a key or exceeds a limit.
    """
    check_yaml_limits(text, limits)
    try:
        return tuple(construct_documents(_Loader(text)))
    except (ValueError, OverflowError) as error:  # invalid dates and numbers
        raise YamlLimitError(f"invalid value: {error}", code="InvalidYamlValue") from error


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
