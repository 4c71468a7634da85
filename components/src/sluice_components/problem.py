"""Problems in a project file and their positions."""

from dataclasses import dataclass

KeyPath = tuple[str | int, ...]
"""Keys and list positions from the top of the file down to a value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A validation problem in a project file."""

    path: KeyPath
    code: str
    """Stable identifier of the cause. The message may change between releases."""
    message: str
    """The problem and how to fix it, without the position."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FilePosition:
    """A position in the project file."""

    line: int
    """Line number, starting at 1."""
    column: int
    """Column number, starting at 1."""
    path: str
    """The formatted key path, such as `schema[2].type`."""


def format_path(path: KeyPath) -> str:
    """Format a key path, for example as `schema[2].type`."""
    text = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path)
    return text.removeprefix(".")
