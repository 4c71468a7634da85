"""Shows the progress and the result of local training on the terminal."""

from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.text import Text
from sluice.services.messages.notices import listen
from sluice.services.messages.wrapping import wrap_text
from sluice.services.training.local import ModuleRunner, show_progress, train_locally

from sluice_cli.group import TERMINAL
from sluice_cli.output import console


def show_steps_on(to: Console) -> AbstractContextManager[None]:
    """Show the steps of a pipeline on this console, instead of on standard error."""
    return listen(replace(TERMINAL, show_steps=partial(show_progress, to)))


def train_with_progress(
    file: Path,
    workspace: Path,
    to: Console = console,
    runner: ModuleRunner | None = None,
    *,
    width: int = 0,
) -> dict[str, Any]:
    """Train a project locally, and return a JSON-compatible result. `width` wraps the text."""
    with show_steps_on(to):
        summary = train_locally(file, workspace, runner)
    text = Text(wrap_text(summary.text, width) if width else summary.text)
    text.highlight_regex(r"(?m)^models:/\S+", "bold")
    to.print(text, soft_wrap=True)
    return summary.data
