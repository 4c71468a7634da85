"""Options shared by several commands."""

import inspect
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from enum import StrEnum
from functools import wraps
from pathlib import Path
from typing import Annotated, Any, TypeVar

import typer
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target
from sluice.services.tables.source_options import format_source

T = TypeVar("T")


class Output(StrEnum):
    """The output format of a command."""

    TEXT = "text"
    JSON = "json"


OutputOption = Annotated[Output, typer.Option("--output", "-o", help="output format")]
HomeOption = Annotated[
    Path,
    typer.Option(
        "--home", envvar="SLUICE_HOME", metavar="FOLDER", help="state directory of local mode"
    ),
]
ProjectOption = Annotated[Path, typer.Option("--file", "-f", help="the project file")]
WorkspaceOption = Annotated[
    Path, typer.Option("--workspace", "-w", help="folder for artifacts and the model registry")
]
SettingsOption = Annotated[
    Path | None,
    typer.Option("--settings", help="cluster.yaml; defaults to the one next to the project file"),
]
HostOption = Annotated[str, typer.Option("--host", help="URL of the Kubeflow Pipelines API")]
ImageOption = Annotated[str, typer.Option("--image", help="step image, with a fixed tag")]
KubeconfigOption = Annotated[
    Path | None, typer.Option("--kubeconfig", help="use a cluster: path of the kubeconfig file")
]
ContextOption = Annotated[
    str, typer.Option("--context", help="use a cluster: name of the kubeconfig context")
]
NamespaceOption = Annotated[
    str,
    typer.Option(
        "--namespace",
        "-n",
        help="use a cluster: namespace of Sluice and its deployments; defaults to the context's",
    ),
]


def expand_path(typed: str | Path) -> Path:
    """Expand `~` and variables, which the shell does not do during completion."""
    return Path(os.path.expanduser(os.path.expandvars(typed)))  # noqa: PTH111 - never raises


def parse_pairs(typed: list[str] | None, option: str, key: str) -> list[tuple[str, str]]:
    """Split each value of a repeated option at its first equals sign."""
    if any("=" not in pair for pair in typed or ()):
        raise typer.BadParameter(f"{option} must have the form {key}=VALUE")
    return [pair.partition("=")[::2] for pair in typed or ()]


def parse_source_options(path: str, pairs: list[str] | None, query: str = "") -> dict[str, str]:
    """Return the keys of a source, for its location and the values of --source and --query."""
    keys = {key.strip(): value for key, value in parse_pairs(pairs, "--source", "KEY")}
    return format_source(path, keys, query)


@contextmanager
def report_as_usage() -> Iterator[None]:
    """Report the failure of a service's argument check as a usage error, which exits with 2."""
    from sluice.errors import SluiceError

    try:
        yield
    except SluiceError as error:
        raise typer.BadParameter(str(error)) from None


def build_options(kind: Callable[..., T], parameters: Mapping[str, Any], **converted: Any) -> T:
    """Build a dataclass from converted values, and the parameters that are named like a field."""
    names = inspect.signature(kind).parameters.keys() & parameters.keys()
    return kind(**{name: parameters[name] for name in names} | converted)


def read_target(context: typer.Context) -> Target:
    """Return the target specified by the options typed so far."""
    given = {name: context.params[name] for name in _TARGET if context.params.get(name)}
    paths = given.keys() & {"home", "kubeconfig"}
    given |= {name: expand_path(given[name]) for name in paths}
    return Target(**given)


def complete_deployment(context: typer.Context, incomplete: str) -> list[str]:
    """Complete the name of a deployment."""
    from sluice.services.rollouts.completion import complete_names

    return complete_names(read_target(context), incomplete)


def complete_from_workspace(
    context: typer.Context, complete: Callable[[Path, str], list[str]], incomplete: str
) -> list[str]:
    """Complete from the registry in the workspace, unless the target has its own."""
    if not read_target(context).traits.reads_local_files:
        return []
    return complete(Path(context.params.get("workspace") or DEFAULT_WORKSPACE), incomplete)


_TARGET = {
    "home": (HomeOption, HOME),
    "kubeconfig": (KubeconfigOption, None),
    "context": (ContextOption, ""),
    "namespace": (NamespaceOption, ""),
}


_CLUSTER = ("namespace", "context", "kubeconfig")
_KEYWORD = inspect.Parameter.KEYWORD_ONLY
Command = Callable[..., None]


def is_typed(line: typer.Context, name: str) -> bool:
    """Return whether the command line itself specifies a parameter."""
    return getattr(line.get_parameter_source(name), "name", "") == "COMMANDLINE"


def warn_about_workspace(target: Target, line: typer.Context) -> None:
    """Warn if the command line specifies a workspace that the target does not use."""
    if is_typed(line, "workspace") and not target.traits.reads_local_files:
        typer.echo("warning: --workspace does not apply to the registry of a cluster", err=True)


def with_target(command: Command) -> Command:
    """Replace a command's first parameter with the options that select a `Target`."""
    return _add_target(command, tuple(_TARGET), ("home",))


def with_target_excluding(*local: str, home: bool = True) -> Callable[[Command], Command]:
    """Like `with_target`, but name more options that a cluster replaces and so rejects.

    Args:
        local: The names of these options, in addition to --home.
        home: Whether the command has the option --home.
    """
    names = tuple(name for name in _TARGET if home or name != "home")
    return lambda command: _add_target(command, names, ("home", *local))


def _add_target(command: Command, names: tuple[str, ...], local: tuple[str, ...]) -> Command:
    own = _list_parameters(command)[1:]
    # Typer passes the context to only one parameter.
    shared = next((one.name for one in own if one.annotation is typer.Context), "")
    if not shared:
        own.append(inspect.Parameter("_line", _KEYWORD, annotation=typer.Context))

    @wraps(command)
    def run(**given: Any) -> None:
        line = given[shared] if shared else given.pop("_line")
        source = getattr(line.get_parameter_source("home"), "name", "DEFAULT")
        chosen = {name: given.pop(name) for name in names}
        target = Target(**chosen, is_home_given=source != "DEFAULT")
        if problem := _find_conflict(target, line, local):
            raise typer.BadParameter(problem)
        command(target, **given)

    options = [
        inspect.Parameter(name, _KEYWORD, default=_TARGET[name][1], annotation=_TARGET[name][0])
        for name in names
    ]
    return _set_parameters(run, [*own, *options])


def with_options(name: str, build: Callable[..., object]) -> Callable[[Command], Command]:
    """Replace a command's parameter `name` with options that several commands share.

    `build` takes the target and these options, and returns the value of the parameter. Put
    `with_target` above this decorator.
    """
    target, *shared = _list_parameters(build)

    def decorate(command: Command) -> Command:
        @wraps(command)
        def run(chosen: Target, /, **given: Any) -> None:
            given[name] = build(chosen, **{one.name: given.pop(one.name) for one in shared})
            command(**given)

        own = _list_parameters(command)
        place = [one.name for one in own].index(name)
        return _set_parameters(run, [target, *own[:place], *shared, *own[place + 1 :]])

    return decorate


def _list_parameters(function: Callable[..., object]) -> list[inspect.Parameter]:
    return [one.replace(kind=_KEYWORD) for one in inspect.signature(function).parameters.values()]


def _set_parameters(command: Command, parameters: list[inspect.Parameter]) -> Command:
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {one.name: one.annotation for one in parameters}
    return command


def _find_conflict(target: Target, line: typer.Context, local: tuple[str, ...]) -> str:
    """Describe options that disagree on the target, or return an empty string."""
    selecting = [name for name in _CLUSTER if is_typed(line, name)]
    if selecting and not any(getattr(target, name) for name in _CLUSTER):
        return f"--{selecting[0]} is empty, so it selects no cluster; specify a value, or omit it"
    ignored = [name.replace("_", "-") for name in local if is_typed(line, name)]
    if selecting and ignored:
        return (
            f"--{ignored[0]} does not apply to the cluster that --{selecting[0]} selects; omit one"
            " of them"
        )
    return ""
