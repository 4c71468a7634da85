"""YAML from people, read with limits: `load_yaml_documents` reads every file that users give.

A few lines of YAML can stand for more values than memory holds (aliases of aliases), for a value
within itself, or for a tree too deep to walk. That is counted on the way, before a value is made.
"""

from dataclasses import dataclass
from typing import Any, Final

import yaml

MAX_DEPTH: Final = 100
"""Lists and mappings within each other."""
_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


@dataclass(frozen=True, slots=True, kw_only=True)
class YamlLimits:
    """How much of a file is read."""

    characters: int
    values: int
    """With each alias counted as all that it stands for."""


USER_FILE_LIMITS: Final = YamlLimits(characters=4 * 2**20, values=500_000)
"""Of files that people write. A schema of 10,000 columns takes a sixth of it."""
MACHINE_FILE_LIMITS: Final = YamlLimits(characters=256 * 2**20, values=50_000_000)
"""Of files that `kubectl` wrote, records among them."""


class YamlLimitError(yaml.YAMLError):
    """The text is YAML, but past a limit; the message says which, and where."""

    def __init__(self, message: str, *, code: str = "YamlLimit") -> None:
        super().__init__(message)
        self.code = code


def load_yaml_documents(text: str, limits: YamlLimits = USER_FILE_LIMITS) -> tuple[Any, ...]:
    """The plain values of every document in a text.

    Raises:
        yaml.YAMLError: It is no YAML, or past a limit.
    """
    check_yaml_limits(text, limits)
    try:
        return tuple(yaml.load_all(text, _Loader))
    except (ValueError, OverflowError) as odd:  # dates and numbers that there are not
        raise YamlLimitError(
            f"a value that cannot be read: {odd}", code="InvalidYamlValue"
        ) from odd


def check_yaml_limits(text: str, limits: YamlLimits = USER_FILE_LIMITS) -> None:
    """Walk through the text without making a value of it.

    Raises:
        yaml.YAMLError: It is no YAML, or past a limit.
    """
    if len(text) > limits.characters:
        raise YamlLimitError(
            f"{len(text):,} characters; at most {limits.characters:,} are read", code="YamlTooLong"
        )
    count = _ValueCounter(limits.values)
    for event in yaml.parse(text, _Loader):
        count.take(event)


class _ValueCounter:
    """How many values the events so far stand for, and how deep the last one lies."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._sizes: dict[str, int] = {}
        """Values behind each anchor that is complete."""
        self._open: list[tuple[str | None, int]] = []
        """Anchor of each list or mapping that has not ended, and the values before it."""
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
            raise YamlLimitError(
                f"{_format_position(event)}: nested more than {MAX_DEPTH} levels deep",
                code="YamlTooDeep",
            )
        self._open.append((event.anchor, self._values))
        self._add(1, event)

    def _size(self, event: yaml.AliasEvent) -> int:
        if any(anchor == event.anchor for anchor, _ in self._open):
            raise YamlLimitError(
                f"{_format_position(event)}: the alias *{event.anchor} stands within itself",
                code="RecursiveYamlAlias",
            )
        return self._sizes.get(event.anchor or "", 1)  # the loader names one that is unknown

    def _keep(self, anchor: str | None, size: int) -> None:
        if anchor is not None:
            self._sizes[anchor] = size

    def _add(self, values: int, event: yaml.Event) -> None:
        self._values += values
        if self._values > self._most:
            raise YamlLimitError(
                f"{_format_position(event)}: more than {self._most:,} values, each alias counted "
                "as all that it stands for",
                code="TooManyYamlValues",
            )


def _format_position(event: yaml.Event) -> str:
    return f"line {event.start_mark.line + 1}" if event.start_mark else "the text"
