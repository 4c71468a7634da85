"""An MLServer model repository that loads only Sluice packages.

A `model-settings.json` may name a model, but never selects the code that runs. MLServer's own
repository imports the class that this file names, with the model directory first on the import
path. Write access to the model storage would then allow running code before verification. This
repository always serves a model with the Sluice runtime, from the directory that contains it.

The package digest does not cover that file. If a digest is required, the file can therefore only
tune the runtime. It cannot change which package is accepted, what it reads or what is recorded.
"""

import logging
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeAlias

from mlserver import ModelSettings
from mlserver.errors import ModelNotFound
from mlserver.repository import ModelRepository
from mlserver.settings import ModelParameters
from pydantic import BaseModel, Field, ValidationError
from sluice_package.digest import MANIFEST
from sluice_package.layout import SERVER_SETTINGS

from sluice_serving.adapter.grpc_limit import limit_grpc_messages
from sluice_serving.adapter.repeated_loads import skip_repeated_loads
from sluice_serving.errors import SettingsError
from sluice_serving.settings import TUNING, RuntimeSettings, read_environment

Models: TypeAlias = list[ModelSettings]
RUNTIME = "sluice_serving.runtime.SluiceModel"

_FROM_AGENT = frozenset({"deployment", "revision", "digest", "ledger"})
"""The parameters of the operator, which Seldon Core 2 writes over those in the file."""
logger = logging.getLogger("mlserver.sluice")
limit_grpc_messages()
skip_repeated_loads()


class _Parameters(BaseModel):
    """The model parameters that are used. The others specify code or paths and are ignored."""

    version: str | None = None
    extra: dict[str, Any] = Field(default_factory=dict)


class _ModelSettingsFile(BaseModel):
    """The part of `model-settings.json` that is used."""

    name: str = ""
    parameters: _Parameters = _Parameters()


class PackageRepository(ModelRepository):  # type: ignore[misc]  # MLServer ships no types
    """The packages in a directory tree, for `MLSERVER_MODEL_REPOSITORY_IMPLEMENTATION`."""

    def __init__(self, root: str) -> None:
        self._root = Path(root).absolute()

    async def list(self) -> Models:
        """Return the settings of every model. The packages are not verified yet."""
        models = (_load_model_settings(folder) for folder in _find_package_folders(self._root))
        return [model for model in models if model is not None]

    async def find(self, name: str) -> Models:
        """Return the models with this name.

        Seldon Core 2 downloads a model into a directory with its name. That directory takes
        precedence, because the files of another model may claim the same name.

        Raises:
            ModelNotFound: No model has this name.
        """
        found = [model for model in await self.list() if model.name == name]
        if not found:
            raise ModelNotFound(name)
        own = [one for one in found if Path(one.parameters.uri).is_relative_to(self._root / name)]
        return own or found


def _find_package_folders(root: Path) -> list[Path]:
    """Return the root if it is a package, or else the directories with model settings."""
    return [root] if (root / MANIFEST).is_file() else sorted(_walk_settings(root))


def _walk_settings(root: Path) -> Iterator[Path]:
    """Yield the directories with model settings. The files of a package define no other model."""
    for folder, children, files in os.walk(root):
        if SERVER_SETTINGS in files:
            yield Path(folder)
        if MANIFEST in files:
            children.clear()


def _restrict_extra(extra: dict[str, Any], path: Path) -> dict[str, Any]:
    """Return the runtime settings that the file may specify, and log the others."""
    allowed = TUNING | _FROM_AGENT if extra.get("digest") else None
    with suppress(SettingsError):  # the runtime reports it
        if read_environment(os.environ).get("digest"):
            allowed = TUNING
    if allowed is None:
        return extra
    ignored = extra.keys() & (RuntimeSettings.model_fields.keys() - allowed)
    if ignored:
        logger.warning(
            "Ignored %s in %s, because the required digest does not cover that file; set the"
            " server's environment variables instead",
            ", ".join(sorted(ignored)),
            path,
        )
    return {name: value for name, value in extra.items() if name not in ignored}


def _load_model_settings(folder: Path) -> ModelSettings | None:
    path = folder / SERVER_SETTINGS
    try:
        document = _ModelSettingsFile.model_validate_json(
            path.read_bytes() if path.exists() else b"{}"
        )
    except (ValidationError, OSError) as error:
        logger.error("Skipped the model settings in %s: %s", path, error)  # noqa: TRY400 - no traceback needed
        return None
    extra = _restrict_extra(document.parameters.extra, path)
    # without _source, MLServer does not modify the import path
    return ModelSettings(
        name=document.name or os.environ.get("MLSERVER_MODEL_NAME") or folder.name,
        implementation=RUNTIME,
        parallel_workers=0,
        parameters=ModelParameters(
            uri=str(folder), version=document.parameters.version, extra=extra
        ),
    )
