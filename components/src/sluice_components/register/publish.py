"""Stores a package in its run, through the write-once publisher if the store refuses it."""

import os
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from sluice_components.errors import RegistrationError, RegistryUnavailableError

PACKAGE_FOLDER: Final = "package"
"""Path of the package within the artifacts of its run."""
PUBLISHER_URL: Final = "SLUICE_PUBLISHER_URL"
"""The variable with the address of helm/mlflow/files/publisher.py."""


def store_package(client: Any, run: str, folder: Path) -> str:
    """Upload a package, and return its location.

    Training runs a team's code, so its user in the chart's object store cannot write packages. It
    uploads the files beside their location, and the publisher moves them there once.

    Raises:
        RegistrationError: The publisher refused the package.
        RegistryUnavailableError: The publisher or its store is unavailable.
    """
    location = f"{client.get_run(run).info.artifact_uri}/{PACKAGE_FOLDER}"
    try:
        client.log_artifacts(run, str(folder), PACKAGE_FOLDER)
    except Exception as error:  # each store's client has its own exception types
        response = getattr(error.__context__, "response", None)
        code = response.get("Error", {}).get("Code") if isinstance(response, dict) else ""
        if code != "AccessDenied" or not (url := os.environ.get(PUBLISHER_URL)):
            raise
        client.log_artifacts(run, str(folder), f"{PACKAGE_FOLDER}.incoming")
        _publish(url, location)
    return location


def _publish(url: str, location: str) -> None:
    import urllib3  # noqa: PLC0415 - slow, and only here

    timeout = urllib3.Timeout(connect=30.0, read=600.0)  # the store first copies every file
    failure = f"{location}: the publisher at {url} did not store the package"
    hint = "check the container `publisher` of MLflow's Pod"
    try:
        response = urllib3.request("POST", url, body=location.encode(), timeout=timeout)
    except urllib3.exceptions.HTTPError as error:
        raise RegistryUnavailableError(f"{failure}: {error}", hint=hint) from error
    failure += f": {response.data.decode(errors='replace')}"
    if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        raise RegistryUnavailableError(failure, hint=hint)
    if response.status != HTTPStatus.OK:
        raise RegistrationError(failure, code="WriteFailed")
