"""Checks the arguments of `train`, and converts them to plain values for the helper process."""

import math
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from numbers import Integral
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice.errors import InvalidInputError
from sluice.services import defaults

if TYPE_CHECKING:
    from sluice_components.draft.own_inputs import OwnInputs

PROJECT_FILE: Final = defaults.PROJECT_FILE.name
_LIBRARIES: Final = ("sklearn.", "lightgbm", "xgboost")
"""These need no look-up, which takes a second."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """A table to infer a project from."""

    path: str
    target: str
    name: str
    is_frame: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingRequest:
    """What to train."""

    data: Table | Path | Mapping[str, Any]
    """A table, a project file, or the keys of a project."""
    base: Path
    """The folder that paths are relative to."""
    config: Mapping[str, Any] = field(default_factory=dict)
    params: Mapping[str, Any] = field(default_factory=dict)
    objective: str | None = None
    costs: Mapping[str, Any] | None = None
    capacity: float | None = None
    weight: str | None = None
    loss: str | None = None
    threshold: float | str | None = None
    own: "OwnInputs | None" = None
    """What the estimator needs, if it is the user's own code."""
    key: str = ""
    """The digest of the idempotency key, if there is one."""
    home: Path | None = None
    """The state directory, whose erasure list applies."""


def locate_data(
    data: Any, target: str | int | None, name: str | None, workspace: Path
) -> TrainingRequest:
    """Return the request for a project or a table. A table in memory is stored in the workspace."""
    path = os.path.expanduser(data) if isinstance(data, str | os.PathLike) else None  # noqa: PTH111 - also a URL
    project = _find_project(data, path)
    if project is not None:
        if target is not None:
            raise InvalidInputError(
                "`target` does not apply to a project, which specifies its own",
                hint="omit it. For a dict of columns, pass `pandas.DataFrame(data)`",
                code="ConflictingArguments",
            )
        base = project.parent if isinstance(project, Path) else Path.cwd()
        return TrainingRequest(data=project, base=base, config={"name": name} if name else {})
    if not isinstance(target, str | Integral):
        raise InvalidInputError(
            "`target` must be the name of the column to predict, such as target='churn'",
            hint="if the values are separate, add them with `data.assign(churn=y)`",
            code="MissingTarget",
        )
    is_frame = path is None
    if path is None:
        from sluice.services.training.stored_frame import store_frame

        path = store_frame(data, workspace)
    chosen = _derive_name(str(target)) if name is None else str(name)
    table = Table(path=path, target=str(target), name=chosen, is_frame=is_frame)
    return TrainingRequest(data=table, base=workspace if is_frame else Path.cwd())


def _find_project(data: Any, path: str | None) -> Path | Mapping[str, Any] | None:
    if isinstance(data, Mapping):
        return dict(to_plain(data, "data")) if "source" in data else None
    if path is None or "://" in path:
        return None
    if path.lower().endswith((".yaml", ".yml")):
        return Path(path).absolute()
    return file if (file := Path(path, PROJECT_FILE).absolute()).is_file() else None


def _derive_name(target: str) -> str:
    name = "-".join(re.findall(r"[a-z0-9]+", target.lower()))[:40].rstrip("-")
    return name if name[:1].isalpha() else "model"


def describe_estimator(estimator: Any) -> dict[str, Any] | None:
    """Return the `estimator` section for a library's estimator, its class, or the name of that.

    Return None for a function, and for an object that a class and plain parameters do not describe.
    """
    if isinstance(estimator, str):
        return {"class": estimator}
    from sluice_components.environment import find_packages
    from sluice_components.own_code.live_source import find_public_module, list_changed_parameters

    kind = estimator if isinstance(estimator, type) else type(estimator)
    if not hasattr(kind, "get_params"):
        if callable(estimator) and kind is not estimator and not hasattr(kind, "state_dict"):
            return None
        raise InvalidInputError(
            f"`estimator` has the type {kind.__name__}",
            hint="pass a scikit-learn object such as RandomForestClassifier() or a Pipeline, or a"
            " function that takes the training rows and returns a model",
            code="InvalidType",
        )
    module = find_public_module(kind)
    if kind is estimator:
        return {"class": f"{module or kind.__module__}.{kind.__name__}"}
    is_library = module.startswith(_LIBRARIES) or find_packages([module.partition(".")[0]])
    with suppress(InvalidInputError):
        parameters = to_plain(list_changed_parameters(estimator), "estimator")
        return (
            {"class": f"{module}.{kind.__name__}", "parameters": parameters} if is_library else None
        )
    return None


def require_mapping(value: object, argument: str) -> dict[str, Any]:
    """Return an optional dict as plain values."""
    if not isinstance(value, Mapping | None):
        raise InvalidInputError(
            f"`{argument}` is a {type(value).__name__}", hint="pass a dict", code="InvalidType"
        )
    return dict(to_plain(value or {}, argument))


def to_plain(value: Any, place: str) -> Any:
    """Return a value in the types that a project file can hold."""
    if isinstance(value, Mapping):
        return {str(key): to_plain(inner, f"{place}.{key}") for key, inner in value.items()}
    if isinstance(value, list | tuple | range):
        return [to_plain(inner, place) for inner in value]
    if hasattr(value, "tolist") and not isinstance(value, type):  # NumPy's values, or `df.columns`
        return to_plain(value.tolist(), place)
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    is_finite = isinstance(value, float) and math.isfinite(value)
    if is_finite or isinstance(value, str | int | None):
        return value
    raise InvalidInputError(
        f"`{place}` is {value!r}, which a project file cannot hold",
        hint="use finite numbers, strings, lists and dicts",
        code="InvalidType",
    )
