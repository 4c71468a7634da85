"""Shell completion that avoids slow imports, so that it responds promptly."""

import importlib
import os
import re
from contextlib import suppress
from typing import Any

from sluice.services.target import Target
from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, name_of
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


def complete_names(target: Target, incomplete: str, kind: Kind = MODEL_DEPLOYMENT) -> list[str]:
    """Return the names with this prefix. Errors give an empty list, to keep the shell quiet."""
    try:
        return [name for name in _list_names(target, kind) if name.startswith(incomplete)]
    except (SluiceError, OSError):
        return []


def _list_names(target: Target, kind: Kind) -> list[str]:
    """List object names. Local mode uses file names, so that a corrupt file prints no warning."""
    from sluice_operator.kube.folder import FolderApiServer  # noqa: PLC0415 - only names need it

    objects = target.home / "objects"
    if target.is_cluster or not objects.is_dir():  # the first release had no such folder
        from sluice.services.rollouts import open_rollouts  # noqa: PLC0415 - slow to import

        rollouts = open_rollouts(target)
        return [name_of(body) for body in rollouts.cluster.list(kind, rollouts.namespace)]
    return [name for _, name in FolderApiServer(objects, ()).keys(kind)]
