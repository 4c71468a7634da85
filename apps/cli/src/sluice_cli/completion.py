"""Adapts Typer to a process that only completes a command line."""

import importlib
import os
import re
from contextlib import suppress
from typing import Any

from typer.core import TyperArgument, TyperOption


def lighten_typer() -> None:
    """Disable Typer's value conversion and help formatting in a completion-only process.

    Typer would convert values with pydantic and format descriptions with rich. Rich also wraps
    lines, and fish treats each line as a separate choice.
    """
    kinds: tuple[Any, ...] = (TyperArgument, TyperOption)
    for kind in kinds:
        kind.process_value = lambda _self, _context, value: value
    with suppress(ImportError):
        shells: Any = importlib.import_module("typer._completion_classes")
        shells._sanitize_help_text = str  # noqa: SLF001 - typer has no setting for it


def join_bash_words() -> None:
    """Rejoin words such as `--home=a` or `admin@prod`, which bash splits into pieces.

    Typer's script passes one piece per line, and Typer would treat each as an argument.
    """
    pieces = os.environ.get("COMP_WORDS", "").split("\n")
    if len(pieces) > 1:
        typed = "\n".join(pieces[: int(os.environ["COMP_CWORD"]) + 1])
        words = re.sub(r"\n([=:@]+)\n?", r"\1", typed)
        os.environ.update(COMP_WORDS=words, COMP_CWORD=str(words.count("\n")))
