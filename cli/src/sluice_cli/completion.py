"""Completion, without the libraries that take longer to import than a person waits for a tab."""

import importlib
import os
import re
from contextlib import suppress
from typing import Any

from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, name_of
from typer.core import TyperArgument, TyperOption

from sluice_cli.commands.options import Target


def lighten_typer() -> None:
    """For a process that only completes: values stay as typed, descriptions as they are written.

    Typer would convert the first by pydantic, and pass the second through rich, which also breaks
    their lines: fish takes each line for a choice.
    """
    kinds: tuple[Any, ...] = (TyperArgument, TyperOption)
    for kind in kinds:
        kind.process_value = lambda _self, _context, value: value
    with suppress(ImportError):
        shells: Any = importlib.import_module("typer._completion_classes")
        shells._sanitize_help_text = str  # noqa: SLF001 - typer has no setting for it


def join_bash_words() -> None:
    """Make one word again of `--home=a` or `--context admin@prod`, which bash hands over in pieces.

    Typer would take the pieces for arguments. Its script puts each on a line of its own.
    """
    pieces = os.environ.get("COMP_WORDS", "").split("\n")
    if len(pieces) > 1:
        typed = "\n".join(pieces[: int(os.environ["COMP_CWORD"]) + 1])
        words = re.sub(r"\n([=:@]+)\n?", r"\1", typed)
        os.environ.update(COMP_WORDS=words, COMP_CWORD=str(words.count("\n")))


def complete_names(target: Target, incomplete: str, kind: Kind = MODEL_DEPLOYMENT) -> list[str]:
    """Names that begin so; none where they cannot be read: a shell must not be disturbed."""
    try:
        return [name for name in _list_names(target, kind) if name.startswith(incomplete)]
    except (SluiceError, OSError):
        return []


def _list_names(target: Target, kind: Kind) -> list[str]:
    """Of a home by the names of its files, so that a damaged one prints no warning."""
    from sluice_operator.kube.folder import FolderApiServer  # noqa: PLC0415 - only names need it

    objects = target.home / "objects"
    if target.is_cluster or not objects.is_dir():  # a home of the first release has none yet
        from sluice_cli.rollouts import open_rollouts  # noqa: PLC0415 - slow to import

        rollouts = open_rollouts(target)
        return [name_of(body) for body in rollouts.cluster.list(kind, rollouts.namespace)]
    return [name for _, name in FolderApiServer(objects, ()).keys(kind)]
