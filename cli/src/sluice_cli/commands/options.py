"""Options that several commands have."""

import inspect
import os
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from functools import wraps
from pathlib import Path
from typing import Annotated, Any

import typer

HOME = Path(".sluice")
DEFAULT_WORKSPACE = Path("build/sluice")


class Output(StrEnum):
    """What a command prints."""

    TEXT = "text"
    JSON = "json"


OutputOption = Annotated[
    Output, typer.Option("--output", "-o", help="text for people, json for scripts")
]
HomeOption = Annotated[
    Path,
    typer.Option(
        "--home", envvar="SLUICE_HOME", metavar="FOLDER", help="where the installation lives"
    ),
]
ProjectOption = Annotated[Path, typer.Option("--file", "-f", help="the project file")]
WorkspaceOption = Annotated[
    Path, typer.Option("--workspace", "-w", help="where artifacts and the registry are kept")
]
SettingsOption = Annotated[
    Path | None,
    typer.Option("--settings", help="cluster.yaml; else the one beside the project, if any"),
]
HostOption = Annotated[str, typer.Option("--host", help="address of the Kubeflow Pipelines API")]
ImageOption = Annotated[str, typer.Option("--image", help="image of the steps, with a fixed tag")]
KubeconfigOption = Annotated[
    Path | None, typer.Option("--kubeconfig", help="for rollouts in a cluster: kubeconfig file")
]
ContextOption = Annotated[
    str, typer.Option("--context", help="for rollouts in a cluster: a context of the kubeconfig")
]
NamespaceOption = Annotated[
    str,
    typer.Option(
        "--namespace",
        "-n",
        help="for rollouts in a cluster: their namespace; else that of the context",
    ),
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """Where rollouts are: in a home on this machine, or in a cluster."""

    home: Path = HOME
    kubeconfig: Path | None = None
    context: str = ""
    namespace: str = ""

    @property
    def is_cluster(self) -> bool:
        """Whether a cluster is meant."""
        return bool(self.kubeconfig or self.context or self.namespace)

    def format_command(self, *words: str) -> str:
        """A command of `sluice` about the same place, ready to be pasted."""
        cluster = {"--kubeconfig": self.kubeconfig, "--context": self.context, "-n": self.namespace}
        options = [word for flag, value in cluster.items() if value for word in (flag, str(value))]
        if not options and self.home != HOME:
            options = ["--home", str(self.home)]
        return shlex.join(["sluice", *words, *options])


def expand_path(typed: str | Path) -> Path:
    """A shell that completes has expanded neither `~` nor variables."""
    return Path(os.path.expanduser(os.path.expandvars(typed)))  # noqa: PTH111 - never raises


def read_target(context: typer.Context) -> Target:
    """The place that a command line names so far."""
    fields = {name: context.params[name] for name in _TARGET if context.params.get(name)}
    paths = fields.keys() & {"home", "kubeconfig"}
    return Target(**fields | {name: expand_path(fields[name]) for name in paths})


def complete_deployment(context: typer.Context, incomplete: str) -> list[str]:
    """Deployments that a name on the command line could become."""
    from sluice_cli.completion import complete_names

    return complete_names(read_target(context), incomplete)


_TARGET = {
    "home": (HomeOption, HOME),
    "kubeconfig": (KubeconfigOption, None),
    "context": (ContextOption, ""),
    "namespace": (NamespaceOption, ""),
}


def with_target(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command the options that say where rollouts are, in place of its first parameter."""

    @wraps(command)
    def run(**given: Any) -> None:
        target = Target(**{name: given.pop(name) for name in _TARGET})
        command(target, **given)

    own = list(inspect.signature(command).parameters.values())[1:]
    options = [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=kind)
        for name, (kind, default) in _TARGET.items()
    ]
    named = [parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY) for parameter in own]
    run.__signature__ = inspect.Signature([*named, *options])  # type: ignore[attr-defined]
    run.__annotations__ = {one.name: one.annotation for one in (*named, *options)}
    return run
