"""Finds the router of local mode."""

from pathlib import Path
from typing import Any, Final

from sluice_base.text import Phrase, Text
from sluice_kube.errors import ExternalError
from sluice_operator.backend.local.free_ports import LOOPBACK, format_url
from sluice_operator.backend.local.runtime import read_model_folder
from sluice_operator.backend.local.supervisor import is_gateway_running
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import lock_owner_pid
from sluice_package.example_requests import build_example_inputs
from sluice_package.package import ModelPackage

_START: Final = Phrase(
    cli="run `sluice up`, add -n NAMESPACE for a cluster, or specify a remote router with --url",
    python="start it with `Client.up` or `Client.deploy`, or use `Client(namespace=...)` for a"
    " cluster",
)


def find_router(folder: Path) -> str:
    """Return the URL of the local installation's router.

    Raises:
        ExternalError: The installation is not running.
    """
    home = Home(root=folder)
    endpoint = home.read_endpoint()
    if "port" not in endpoint or not (lock_owner_pid(home) or is_gateway_running(folder)):
        raise ExternalError(
            f"{folder}: Sluice is not running",
            hint=Text("{}", _START),
            code="NotRunning",
        )
    return format_url(endpoint.get("host", LOOPBACK), endpoint["port"])


def read_example(home: Path, revision: str) -> list[dict[str, Any]] | None:
    """Build example inputs from the training profile of a local revision."""
    folder = read_model_folder(home / "servers" / revision)
    if folder is None:
        return None
    package = ModelPackage.open(folder)
    return build_example_inputs(package.request_contract, package.profile)
