"""Input validation errors, formatted as one line of bounded length."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

MAX_VALUE_LENGTH = 60
MAX_NAME_LENGTH = 200
MAX_PROBLEMS = 20
MAX_NAMES = 20


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestProblem:
    """One validation error in one field."""

    field: str
    text: str
    code: str = "InvalidValue"
    """Stable identifier of the cause. The message may change between releases."""

    row: int | None = None
    """The first invalid row, if the problem is in particular rows."""

    def __str__(self) -> str:  # type: ignore[explicit-override]  # needs Python 3.12
        return f"{format_name(self.field)}: {format_row(self.row)}{self.text}"


class InvalidInputError(ValueError):
    """The input violates the contract. The message lists each field and its problem."""

    code = "InvalidInput"
    """Each entry of `problems` also has its own code."""

    def __init__(self, problems: list[RequestProblem]) -> None:
        super().__init__(format_problems(problems))
        self.problems = tuple(problems)


def format_problems(problems: list[RequestProblem]) -> str:
    """Format the problems as one line, listing at most `MAX_PROBLEMS`."""
    listed = "; ".join(str(problem) for problem in problems[:MAX_PROBLEMS])
    more = len(problems) - MAX_PROBLEMS
    return f"{listed}; and {more} more problem{'s' * (more > 1)}" if more > 0 else listed


def format_names(names: Sequence[str]) -> str:
    """Join the names with commas, listing at most `MAX_NAMES`."""
    more = len(names) - MAX_NAMES
    listed = ", ".join(names[:MAX_NAMES])
    return f"{listed} and {more} more" if more > 0 else listed


def format_row(row: int | None) -> str:
    """Return the prefix that names a row, if there is one."""
    return "" if row is None else f"row {row}: "


def format_value(value: Any) -> str:
    """Return a truncated `repr` of a value. The cost does not depend on its size or depth."""
    text = ""
    for piece in _iter_repr(value):
        if len(text := text + piece) > MAX_VALUE_LENGTH:
            return text[: MAX_VALUE_LENGTH - 1] + "…"
    return text


def _iter_repr(value: Any) -> Iterator[str]:
    if type(value) not in {list, dict}:
        yield repr(value[: MAX_VALUE_LENGTH + 1] if isinstance(value, str | bytes) else value)
        return
    is_list = type(value) is list
    yield "[" if is_list else "{"
    for place, item in enumerate(value):
        yield ", " if place else ""
        yield from _iter_repr(item)
        if not is_list:
            yield ": "
            yield from _iter_repr(value[item])
    yield "]" if is_list else "}"


def format_name(name: str) -> str:
    """Format a client-supplied name, unquoted if it is short and printable."""
    return name if len(name) <= MAX_NAME_LENGTH and name.isprintable() else format_value(name)
