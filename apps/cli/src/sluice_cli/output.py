"""Command output: tables for users and JSON for scripts.

Output to a pipe or file has no frames and splits no words, so that `grep` finds whole names.
"""

import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, redirect_stdout
from typing import Any, Final

import typer
from rich.console import (
    Console,
    ConsoleDimensions,
    ConsoleOptions,
    Group,
    RenderableType,
    RenderResult,
)
from rich.markup import escape
from rich.panel import Panel
from rich.segment import Segment
from rich.table import Table
from rich.text import Text
from sluice.services.messages.text import escape_controls, to_one_line
from sluice.services.messages.wrapping import MAX_WIDTH, wrap_text
from typing_extensions import override

from sluice_cli.options import Output

UNWRAPPED_WIDTH: Final = 100_000
"""The width used without a terminal. It exceeds the length of any line."""
_STATE_STYLES: Final = {
    "alarm": "bold red",
    "suspected": "bold yellow",
    "open": "bold red",
    "info": "cyan",
    "ok": "green",
    "closed": "",
    "ignored": "dim",
}


class PlainConsole(Console):
    """A console that escapes control characters, so that data cannot control the terminal."""

    @property
    @override
    def is_terminal(self) -> bool:
        """Return False for a file or a pipe, even if `FORCE_COLOR` is set."""
        return super().is_terminal and bool(self._force_terminal or self.file.isatty())

    @property  # type: ignore[explicit-override]  # mypy misses it where there is a setter
    @override
    def size(self) -> ConsoleDimensions:
        """The terminal size. Without a terminal, the width is unlimited unless `COLUMNS` is set."""
        if self._width is not None or self.file.isatty():
            return super().size
        return ConsoleDimensions(UNWRAPPED_WIDTH, super().size.height)

    @size.setter
    def size(self, new_size: tuple[int, int]) -> None:
        self._width, self._height = new_size

    @override
    def render(
        self, renderable: RenderableType, options: ConsoleOptions | None = None
    ) -> Iterable[Segment]:
        segments = super().render(renderable, options)
        if isinstance(renderable, Table) and not self.is_terminal:
            segments = _strip_lines(segments)
        for segment in segments:
            if segment.control or segment.text.isprintable():
                yield segment
            else:
                yield Segment(escape_controls(segment.text), segment.style)


def _strip_lines(segments: Iterable[Segment]) -> Iterator[Segment]:
    """Remove the spaces with which a table pads the end of each line, and all styles."""
    for line in Segment.split_lines(segments):
        yield Segment("".join(segment.text for segment in line).rstrip(" "))
        yield Segment.line()


class TitledPanel:
    """Content with a title, and with a frame on a terminal.

    Markup is disabled, also in tables, because class names and URLs may contain brackets.
    """

    def __init__(self, title: str, *parts: RenderableType) -> None:
        self._title = Text(title)
        self._parts = parts

    def __rich_console__(self, target: Console, options: ConsoleOptions) -> RenderResult:
        """Render the panel. Omit the frame in a pipe, where it would hinder `grep` and `cut`."""
        if options.is_terminal:
            whole: RenderableType = Panel(
                Group(*self._parts), title=self._title, title_align="left"
            )
        else:
            whole = Group(self._title, *self._parts)
        yield from target.render(whole, options.update(markup=False))


console = PlainConsole(highlight=False)
err_console = PlainConsole(stderr=True, highlight=False)
"""The console for progress, warnings and errors."""


def divert_model_output() -> AbstractContextManager[object]:
    """Send what a model prints to standard error, so that it cannot corrupt the result."""
    return redirect_stdout(sys.stderr)


def print_line(text: str) -> None:
    """Print a line without wrapping it, because scripts and logs also read it."""
    console.print(text, soft_wrap=True)


def print_text(text: str) -> None:
    """Print text as it is, without markup or wrapping."""
    console.print(text, markup=False, soft_wrap=True)


def get_width() -> int:
    """Return the width for wrapped text, on a terminal and in a log."""
    return min(console.width, MAX_WIDTH)


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return a line for each row, with its cells padded to the width of their columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]


def print_columns(rows: Sequence[Sequence[str]]) -> None:
    """Print aligned columns. If they do not fit, print each row as `column: value` pairs."""
    head, *body = cells = [list(map(to_one_line, row)) for row in rows]
    lines = align_columns(cells)
    if max(map(len, lines)) > get_width():
        pairs = (zip(head, row, strict=True) for row in body)
        lines = [", ".join(f"{key}: {value}" for key, value in row if value) for row in pairs]
    print_text(wrap_text("\n".join(lines), get_width()))


def print_heading(text: str) -> None:
    """Print a section heading, with a horizontal rule only on a terminal."""
    if console.is_terminal:
        console.rule(Text(text), align="left")
    else:
        console.print(Text(f"\n{text}"), soft_wrap=True)


def print_warning(text: str) -> None:
    """Print a warning to standard error."""
    err_console.print(f"[yellow]{escape(text)}[/]", soft_wrap=True)


def print_progress(text: str) -> None:
    """Print a progress message to standard error."""
    err_console.print(text, markup=False, soft_wrap=True)


def print_json(value: Any) -> None:
    """Print JSON to standard output, without wrapping or colour."""
    typer.echo(json.dumps(value, indent=2, default=str))


def print_result(values: object, lines: Iterable[str], output: Output) -> None:
    """Print a result as JSON or as text."""
    if output is Output.JSON:
        print_json(values)
        return
    for line in lines:
        print_text(line)


def build_table(*columns: str) -> Table:
    """Return an empty table without a frame."""
    return Table(*columns, box=None, padding=(0, 2, 0, 0))


def render_state(state: str) -> Text:
    """Render a state in its colour. States without a style of their own are yellow."""
    return Text(state, _STATE_STYLES.get(state.lower(), "yellow"))


def render_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> Table:
    """Render a table with literal cell text, which wraps instead of being truncated."""
    table = Table(box=None, padding=(0, 2, 0, 0))
    for title in head:
        table.add_column(title, overflow="fold")
    for row in rows:
        cells = zip(head, map(to_one_line, row), strict=True)
        table.add_row(*(render_state(c) if title == "state" else Text(c) for title, c in cells))
    return table
