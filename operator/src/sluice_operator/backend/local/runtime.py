"""Configures the model server of `sluice-serving`."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_package.errors import PackageError
from sluice_package.manifest import read_manifest

from sluice_operator.backend.local.free_ports import LOOPBACK

ONE_THREAD = "OMP_NUM_THREADS=1"
"""Requests are small and many, so threads within one request would only slow down the others."""
GATEWAY_ONLY = "SLUICE_GATEWAY_ONLY=1"
"""Makes the server reject web pages, and requests to load or unload its model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelServerPorts:
    """The ports of one model server."""

    http: int
    metrics: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelServerSpec:
    """The configuration of the model server for one revision."""

    deployment: str
    revision: Revision
    model: Path | None
    """Folder of the model package, or of a relay's sample if it has one."""
    ports: ModelServerPorts
    ledger: str
    """URL of the ledger; empty to record nothing."""
    spool: Path
    feature_store: str = ""
    """URL of the online store; empty to use the environment's."""
    credentials: Path | None = None
    """Folder with the credentials that a relay sends to its server."""


class Runtime(Protocol):
    """A program that serves one model over the V2 protocol."""

    def prepare(self, folder: Path, spec: ModelServerSpec) -> tuple[str, ...]:
        """Write the program's configuration to `folder`, and return its start command."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ServingRuntime:
    """The server of `sluice-serving`, see docs/reference/model-server.md."""

    python: Path
    """An interpreter that has it installed."""

    def prepare(self, folder: Path, spec: ModelServerSpec) -> tuple[str, ...]:
        """See `Runtime.prepare`."""
        # A model runs from a temporary copy of its files, and systems delete old files in /tmp.
        shutil.rmtree(scratch := folder / "tmp", ignore_errors=True)
        scratch.mkdir(parents=True, exist_ok=True)
        _write(folder / "settings.json", build_settings(spec))
        _write(folder / "model-settings.json", build_model_settings(spec))
        server = (str(self.python), "-P", "-m", "sluice_serving.launcher")
        variables = (ONE_THREAD, GATEWAY_ONLY, f"TMPDIR={scratch}")
        return ("/usr/bin/env", *variables, *server, "start", str(folder))


def build_settings(spec: ModelServerSpec) -> dict[str, Any]:
    """Build `settings.json`."""
    return {
        "host": LOOPBACK,
        "http_port": spec.ports.http,
        "metrics_port": spec.ports.metrics,
        "server_name": spec.revision.name,
    }


def build_model_settings(spec: ModelServerSpec) -> dict[str, Any]:
    """Build `model-settings.json`. The model is named after its deployment."""
    extra = {
        "deployment": spec.deployment,
        "revision": spec.revision.name,
        "digest": _find_digest(spec),
        "ledger": spec.ledger,
        "spool": str(spec.spool),
        "refusal": "stay",  # keep running and report the reason, instead of crash-looping
        **({"feature_store": spec.feature_store} if spec.feature_store else {}),
    }
    folders = {"uri": spec.model, "credentials": spec.credentials}
    parameters: dict[str, Any] = {key: str(path) for key, path in folders.items() if path}
    if spec.revision.server:
        parameters["server"] = spec.revision.server.to_dict()
    return {
        "name": spec.deployment,
        "implementation": "sluice_serving.runtime.SluiceModel",
        "parameters": parameters | {"extra": extra},
    }


def read_model_folder(folder: Path) -> Path | None:
    """Return the package that a server's directory refers to, or None if there is none."""
    try:
        settings = json.loads((folder / "model-settings.json").read_text())
    except FileNotFoundError:
        return None
    return Path(uri) if (uri := settings["parameters"].get("uri")) else None


def read_ports(folder: Path) -> ModelServerPorts:
    """Return the ports in a server's directory."""
    settings = json.loads((folder / "settings.json").read_text())
    return ModelServerPorts(http=settings["http_port"], metrics=settings["metrics_port"])


def _find_digest(spec: ModelServerSpec) -> str:
    """Return the revision's digest, or else the one in its package's manifest.

    Raises:
        ModelNotFoundError: The path is not a package, or its manifest is corrupt.
    """
    if spec.revision.digest or spec.revision.server or spec.model is None:
        return spec.revision.digest
    try:
        return read_manifest(spec.model).digest
    except PackageError as error:
        raise ModelNotFoundError(f"{spec.revision.name}: {error}", code=error.code) from error


def _write(file: Path, content: dict[str, Any]) -> None:
    file.write_text(json.dumps(content, indent=2) + "\n")
