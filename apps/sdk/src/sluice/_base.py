"""The state that all operations of a `Client` share."""

import os
from pathlib import Path

from typing_extensions import override

from sluice.errors import InvalidInputError
from sluice.services.installation.target import DEFAULT_WORKSPACE, HOME, Target

PathLike = str | os.PathLike[str]


class ClientBase:
    """Selects the installation. A client holds no connections, so threads can share it."""

    def __init__(
        self,
        *,
        home: PathLike | None = None,
        workspace: PathLike | None = None,
        namespace: str | None = None,
        context: str | None = None,
        kubeconfig: PathLike | None = None,
    ) -> None:
        cluster = {"namespace": namespace, "context": context, "kubeconfig": kubeconfig}
        selecting = [name for name, value in cluster.items() if value is not None]
        if empty := [name for name in selecting if not cluster[name]]:
            raise InvalidInputError(
                f"`{empty[0]}` is empty, so it selects no cluster",
                hint="specify a value, or omit it",
                code="EmptyArgument",
            )
        if selecting and home is not None:
            raise InvalidInputError(
                f"`home` does not apply to the cluster that `{selecting[0]}` selects",
                hint="omit one of them",
                code="ConflictingArguments",
            )
        self._workspace = make_absolute(workspace or DEFAULT_WORKSPACE)
        self._target = Target(
            home=make_absolute(home or os.environ.get("SLUICE_HOME") or HOME),
            kubeconfig=make_absolute(kubeconfig) if kubeconfig else None,
            context=context or "",
            namespace=namespace or "",
            is_home_given=True,
        )

    @override
    def __repr__(self) -> str:
        given = (f"{name}={value!r}" for name, value in self._target.selectors.items())
        return f"Client({', '.join(given)})"


def make_absolute(path: PathLike) -> Path:
    """Return a path that stays valid when the working directory changes, with `~` expanded."""
    return Path(path).expanduser().absolute()


def to_path(path: PathLike | None) -> Path | None:
    """Like `make_absolute`, for an optional argument."""
    return None if path is None else make_absolute(path)
