"""Messages that name commands and options, which each front end shows in its own syntax."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass
from string import Formatter
from typing import Any, Self

_SIZE_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")


@dataclass(frozen=True, slots=True)
class Command:
    """A `sluice` command."""

    words: Sequence[str]
    selection: Sequence[str] = ()
    """The options that select the installation. A Python client has these already."""


@dataclass(frozen=True, slots=True)
class Option:
    """An option of the current command."""

    flag: str
    value: str = ""
    """A value, `KEY=VALUE`, or a placeholder such as `NAME`."""
    spelling: str = ""
    """How a stored text wrote the option."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Phrase:
    """Advice that differs between the front ends in more than its syntax."""

    cli: str
    python: str


Part = str | Command | Option | Phrase
USE_CLUSTER = Phrase(cli="add -n NAMESPACE", python="use `Client(namespace=...)`")
TRY_AGAIN = Phrase(cli="run the command again", python="try again")


class Text(str):
    """A message in the wording of the command line, which keeps the parts that it was made of.

    In the template, `{sluice up}` is a command, `{--home}` is an option, and `{}` is the next
    value. Values are never parsed, so a user's text stays as it is. `+` and `join_texts` keep the
    parts, but f-strings and other string methods return a plain string.
    """

    __slots__ = ("parts",)

    parts: tuple[Part, ...]

    def __new__(cls, template: str, /, *values: object) -> Self:
        """Fill in a template. A value may be a part, another text or an exception."""
        parts = tuple(_split(template, iter(values)))
        text = super().__new__(cls, "".join(map(format_part, parts)))
        text.parts = parts
        return text

    def __add__(self, other: str) -> "Text":  # type: ignore[explicit-override]  # needs Python 3.12
        """Append a string."""
        return Text("{}{}", self, other)

    def __radd__(self, other: str) -> "Text":
        """Prepend a string."""
        return Text("{}{}", other, self)

    def __reduce__(self) -> tuple[Any, ...]:  # type: ignore[explicit-override]  # as above
        """Copy and pickle the parts."""
        return Text, ("{}" * len(self.parts), *self.parts)


def join_texts(separator: str, texts: Iterable[object]) -> Text:
    """Join texts like `str.join`, and keep their parts."""
    values = [one for text in texts for one in (separator, text)][1:]
    return Text("{}" * len(values), *values)


def get_text(error: BaseException) -> str:
    """Return the message of an exception. Unlike `str`, this keeps its parts."""
    match error.args:
        case [Text() as text]:
            return text
        case _:
            return str(error)


def names_option(text: str) -> bool:
    """Return whether a message refers to an option of the current command."""
    return isinstance(text, Text) and any(isinstance(part, Option) for part in text.parts)


def join_names(names: Sequence[object], most: int) -> str:
    """List the first names and count the rest, as in "a, b and 3 more". A rest of one is named."""
    if len(names) <= most + 1:
        return ", ".join(map(str, names))
    return f"{', '.join(map(str, names[:most]))} and {len(names) - most:,} more"


def format_size(size: float, space: str = " ") -> str:
    """Format a number of bytes to three significant digits, such as `1.6 GiB`."""
    power = min(max(int(size).bit_length() - 1, 0) // 10, len(_SIZE_UNITS) - 1)
    rounded = float(f"{size / 1024**power:.3g}")  # `.3g` alone would show 1,000 KiB as 1e+03
    return f"{rounded:g}{space}{_SIZE_UNITS[power]}"


def format_part(part: Part) -> str:
    """Return a part as the command line and the console show it."""
    match part:
        case Command(words, selection):
            return f"`{shlex.join(['sluice', *words, *selection])}`"
        case Option(flag, value):
            return part.spelling or (f"{flag} {shlex.quote(value)}" if value else flag)
        case Phrase():
            return part.cli
        case str():
            return part


def dump_text(text: str) -> list[Any]:
    """Return the parts of a text as JSON values."""
    parts = Text("{}", text).parts
    return [one if isinstance(one, str) else [type(one).__name__, asdict(one)] for one in parts]


def load_text(parts: Iterable[Any]) -> Text:
    """Return the text that `dump_text` has converted."""
    kinds = {kind.__name__: kind for kind in (Command, Option, Phrase)}
    return join_texts(
        "", (one if isinstance(one, str) else kinds[one[0]](**one[1]) for one in parts)
    )


def _split(template: str, values: Iterator[object]) -> Iterator[Part]:
    formatter = Formatter()
    for literal, field, spec, conversion in formatter.parse(template):
        yield literal
        if field:
            first, *rest = field.split()
            yield Command(rest) if first == "sluice" else Option(first, *rest)
        elif field is not None:
            yield from _to_parts(formatter.convert_field(next(values), conversion), spec or "")


def _to_parts(value: object, spec: str) -> tuple[Part, ...]:
    value = get_text(value) if isinstance(value, BaseException) else value
    if isinstance(value, Text):
        return value.parts
    return (value if isinstance(value, Command | Option | Phrase) else format(value, spec),)
