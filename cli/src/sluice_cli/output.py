"""How commands print: tables for people, JSON for scripts.

In a pipe or a file nothing is broken over lines and nothing is framed: `grep` finds whole names.
"""

import json
from collections.abc import Iterable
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
from rich.text import Text
from sluice_operator.text import escape_controls
from typing_extensions import override

UNWRAPPED_WIDTH: Final = 100_000
"""Columns where nobody looks at a screen: more than any line has."""


class PlainConsole(Console):
    """Shows control characters in what it prints: no file and no name may steer the terminal."""

    @property
    @override
    def is_terminal(self) -> bool:
        """Return False for a file or a pipe, even if `FORCE_COLOR` is set."""
        return super().is_terminal and bool(self._force_terminal or self.file.isatty())

    @property  # type: ignore[explicit-override]  # mypy misses it where there is a setter
    @override
    def size(self) -> ConsoleDimensions:
        """That of the terminal; without one as wide as it takes, unless `COLUMNS` says a width."""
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
        for segment in super().render(renderable, options):
            if segment.control or segment.text.isprintable():
                yield segment
            else:
                yield Segment(escape_controls(segment.text), segment.style)


class TitledPanel:
    """Parts with a title above them; on a terminal with a frame, too.

    All texts are taken as they are, those in tables too: classes and addresses may hold brackets.
    """

    def __init__(self, title: str, *parts: RenderableType) -> None:
        self._title = Text(title)
        self._parts = parts

    def __rich_console__(self, target: Console, options: ConsoleOptions) -> RenderResult:
        """In a pipe a frame would only be in the way of `grep` and `cut`."""
        if options.is_terminal:
            whole: RenderableType = Panel(
                Group(*self._parts), title=self._title, title_align="left"
            )
        else:
            whole = Group(self._title, *self._parts)
        yield from target.render(whole, options.update(markup=False))


console = PlainConsole(highlight=False)
err_console = PlainConsole(stderr=True, highlight=False)
"""What is told beside results, and why a command failed."""


def print_line(text: str) -> None:
    """One sentence on one line, however long: scripts and logs read it, too."""
    console.print(text, soft_wrap=True)


def print_heading(text: str) -> None:
    """Print a section heading, with a horizontal rule only on a terminal."""
    if console.is_terminal:
        console.rule(Text(text), align="left")
    else:
        console.print(Text(f"\n{text}"), soft_wrap=True)


def print_warning(text: str) -> None:
    """What was done, and may not be what was meant; beside the results."""
    err_console.print(f"[yellow]{escape(text)}[/]", soft_wrap=True)


def warn_about_cluster(problems: Iterable[str]) -> None:
    """What goes well here, and would not in a cluster; beside the results."""
    for problem in problems:
        err_console.print(f"[yellow]a cluster refuses {escape(problem)}[/]", soft_wrap=True)


def print_json(value: Any) -> None:
    """Plain JSON on standard output, never wrapped or coloured."""
    typer.echo(json.dumps(value, indent=2, default=str))
