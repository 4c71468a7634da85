"""`python -m sluice_serving.download FOLDER` prepares a folder for the launcher.

The Kubernetes backend runs it as an init container, so that the model's own code never sees the
keys of a Secret. It verifies the package, so that Kubernetes retries a download during which the
files changed.
"""

import argparse
import json
import os
import shutil
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import boto3
import httpx
import yaml
from boto3.exceptions import Boto3Error
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from pydantic import BaseModel
from sluice_base.errors import CodedError
from sluice_base.masking import hide_passwords
from sluice_base.network import open_client
from sluice_package.digest import MANIFEST
from sluice_package.package import ModelPackage

from sluice_serving.asgi.settings import ModelParameters, read_settings
from sluice_serving.settings import TUNING

PACKAGE, MODEL_SETTINGS, COMPLETE = "package", "model-settings.json", ".complete"
SERVER = {"host": "::", "http_port": 9000, "metrics_port": 8082, "drain_seconds": 3}
"""The gateway closes a connection that has been idle for 2 seconds."""
BESIDE_IMAGE = SERVER | {"http_port": 29000, "metrics_port": 29082}
"""Servers such as MLServer and TorchServe use the usual ports themselves."""
_GIVEN = ("deployment", "revision", "digest", "ledger")
_OPTIONS = {
    "aws_access_key_id": ("AWS_ACCESS_KEY_ID", "access_key_id"),
    "aws_secret_access_key": ("AWS_SECRET_ACCESS_KEY", "secret_access_key"),
    "aws_session_token": ("AWS_SESSION_TOKEN", "session_token"),
    "endpoint_url": ("AWS_ENDPOINT_URL", "endpoint"),
    "region_name": ("AWS_REGION", "region"),
}
"""The key of each client option in a Secret, and in an rclone remote as Seldon Core 2 reads it."""

SCHEME = "mlflow-artifacts:"
_API = "/api/2.0/mlflow-artifacts/artifacts"
_TIMEOUT = httpx.Timeout(300, connect=5)
"""MLflow fetches a whole file from its own store before it sends the first byte."""


class DownloadError(CodedError):
    """The package cannot be fetched."""


def read_credentials(folder: Path) -> dict[str, str]:
    """Return the client options in a mounted Secret.

    Raises:
        DownloadError: The Secret is missing, has none of them, or repeats a key.
    """
    given = {one.name: one.read_text(errors="replace") for one in folder.glob("*") if one.is_file()}
    with suppress(yaml.YAMLError, TypeError, KeyError, ValueError):
        (remote,) = given.values()
        given = dict(yaml.safe_load(remote)["parameters"])
        _refuse_repeated_keys(yaml.compose(remote, yaml.SafeLoader), folder.name)
    options = {
        option: str(given[key]).strip()
        for option, keys in _OPTIONS.items()
        for key in keys
        if given.get(key)
    }
    if "://" not in options.get("endpoint_url", "://"):  # rclone accepts a bare host
        options["endpoint_url"] = f"https://{options['endpoint_url']}"
    if not options and str(given.get("env_auth")).lower() != "true":
        raise DownloadError(
            f"the Secret {folder.name} does not exist or has no S3 credentials",
            hint="give it the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            code="MissingSecret",
        )
    return options


def _refuse_repeated_keys(root: Any, secret: str) -> None:
    """Check a remote and its parameters. PyYAML would keep only the last value of a key."""
    for node in (root, *(value for key, value in root.value if key.value == "parameters")):
        names = [key.value for key, _ in node.value]
        if repeated := [name for name in names if names.count(name) > 1]:
            raise DownloadError(
                f"the Secret {secret} repeats the key {repeated[0]!r}",
                hint="keep only one",
                code="InvalidYaml",
            )


def download_package(
    uri: str,
    folder: Path,
    options: Mapping[str, str],
    fields: str = "model.uri, and model.secretName or",
) -> None:
    """Replace a folder with the objects below an `s3://` or `mlflow-artifacts:` URI.

    Raises:
        DownloadError: The store refused or did not respond, or there is no package.
    """
    shutil.rmtree(folder, ignore_errors=True)  # from an interrupted try
    try:
        if uri.startswith(SCHEME):
            fields = "`mlflowUrl` and `mlflowSecret` under"
            _copy_artifacts(uri, folder)
        else:
            _copy(_connect(options), uri, folder)
    except (Boto3Error, BotoCoreError, ClientError, OSError, ValueError) as error:
        raise DownloadError(
            f"cannot download {uri}: {hide_passwords(str(error))}",
            hint=f"check {fields} `packages` in the seldon chart",
            code="PackageNotDownloaded",
        ) from error


def write_settings(folder: Path, given: Mapping[str, str]) -> None:
    """Write the launcher's files. The package's own settings can only tune the runtime."""
    own = folder / PACKAGE / MODEL_SETTINGS
    extra = read_settings(own, _PackageSettings).parameters.extra if own.exists() else {}
    extra = {name: value for name, value in extra.items() if name in TUNING} | dict(given)
    _write_files(folder, SERVER, {"uri": PACKAGE, "extra": extra})


def _prepare_relay(
    arguments: argparse.Namespace, options: Mapping[str, str], given: Mapping[str, str]
) -> None:
    parameters = {"server": arguments.server, "extra": given}
    if "sample" in arguments.server:
        download_package(arguments.uri, arguments.folder / PACKAGE, options, "model.sample and")
        parameters["uri"] = PACKAGE
    if arguments.url_secret:
        parameters["credentials"] = arguments.url_secret
    _write_files(
        arguments.folder, BESIDE_IMAGE if "image" in arguments.server else SERVER, parameters
    )


def _write_files(folder: Path, server: Mapping[str, object], parameters: Mapping[str, Any]) -> None:
    name, revision = (parameters["extra"][key] for key in ("deployment", "revision"))
    (folder / MODEL_SETTINGS).write_text(json.dumps({"name": name, "parameters": parameters}))
    (folder / "settings.json").write_text(json.dumps({**server, "server_name": revision}))


class _PackageSettings(BaseModel):
    parameters: ModelParameters = ModelParameters()


def _connect(options: Mapping[str, str]) -> Any:
    config = Config(
        connect_timeout=5,
        retries={"mode": "standard"},
        response_checksum_validation="when_required",  # many compatible stores send none
        ignore_configured_endpoint_urls=bool(options),  # a Secret's keys are for its own store
    )
    return boto3.client("s3", config=config, **options)


def _copy(client: Any, uri: str, folder: Path) -> None:
    bucket, _, path = uri.removeprefix("s3://").partition("/")
    prefix = f"{path.strip('/')}/".lstrip("/")
    list_pages = partial(client.get_paginator("list_objects_v2").paginate, Bucket=bucket)
    if not any(list_pages(Prefix=prefix + MANIFEST).search("Contents[].Key")):
        raise ValueError(f"there is no {MANIFEST}, so this is not a Sluice package")
    for key in filter(None, list_pages(Prefix=prefix).search("Contents[].Key")):
        file = (folder / key.removeprefix(prefix)).resolve()
        if not file.is_relative_to(folder.resolve()):
            raise ValueError(f"the object {key} leads out of the package")
        if not key.endswith("/"):  # some stores list folders
            file.parent.mkdir(parents=True, exist_ok=True)
            client.download_file(bucket, key, str(file))


def main() -> None:
    """Download the package, or exit with a line that the operator shows in the status."""
    parser = argparse.ArgumentParser(description="Download a model package for its server.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--credentials", type=Path, help="a mounted Secret")
    parser.add_argument("--server", type=json.loads, help="the settings of a relay")
    parser.add_argument("--url-secret", help="where the relay's container mounts its Secret")
    for name in ("uri", *_GIVEN):
        parser.add_argument(f"--{name}", required=True)
    arguments = parser.parse_args()
    folder, given = arguments.folder, {name: getattr(arguments, name) for name in _GIVEN}
    if (folder / COMPLETE).exists():  # after a reboot, when the store may be down too
        return
    try:
        options = read_credentials(arguments.credentials) if arguments.credentials else {}
        if arguments.server:
            _prepare_relay(arguments, options, given)
        else:
            pins = json.loads(os.environ.get("SLUICE_PINS") or "{}")
            given["digest"] = given["digest"] or pins.get(given["revision"], "")
            download_package(arguments.uri, folder / PACKAGE, options)
            ModelPackage.open(folder / PACKAGE, given["digest"] or None)
            write_settings(folder, given)
    except CodedError as error:
        sys.exit(f"error: {' '.join(str(error).split())}")
    for file in filter(Path.is_file, folder.rglob("*")):
        with file.open("rb") as opened:
            os.fsync(opened.fileno())
    (folder / COMPLETE).touch()


def _copy_artifacts(uri: str, folder: Path) -> None:
    """Copy the files below a URI from `MLFLOW_TRACKING_URI`. No other host gets the credentials.

    Raises:
        ValueError: The server is not configured or has failed, or there is no package.
    """
    url, source = os.environ.get("MLFLOW_TRACKING_URI", "").strip().rstrip("/"), urlsplit(uri)
    if not url:
        raise ValueError("the URL of MLflow is not configured")
    if source.hostname not in {None, urlsplit(url).hostname}:
        raise ValueError(f"the configured MLflow server is {url}")
    token = os.environ.get("MLFLOW_TRACKING_TOKEN", "").strip()
    user, password = (os.environ.get(f"MLFLOW_TRACKING_{one}") for one in ("USERNAME", "PASSWORD"))
    headers = {"authorization": f"Bearer {token}"} if token else {}
    if workspace := os.environ.get("MLFLOW_WORKSPACE", "").strip():
        headers["x-mlflow-workspace"] = workspace
    try:
        with open_client(
            httpx.Client,
            url,
            auth=(user, password) if user and password else None,
            headers=headers,
            timeout=_TIMEOUT,
            event_hooks={"response": [_check_status]},
        ) as client:
            api, path = url + _API, source.path.strip("/")
            if all(one["path"] != MANIFEST for one in _list_entries(client, api, path)):
                raise ValueError(f"there is no {MANIFEST}, so this is not a Sluice package")
            _copy_folder(client, api, path, folder)
    except httpx.LocalProtocolError:  # its message would show the header
        raise ValueError("the token contains a line break") from None
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        raise ValueError(f"MLflow at {url} does not respond: {error!r}") from error


def _check_status(response: httpx.Response) -> None:
    if not response.is_success:
        text = response.read()[:200].decode(errors="replace")
        raise ValueError(f"MLflow responded with {response.status_code} {text!r}")


def _list_entries(client: httpx.Client, api: str, path: str) -> Any:
    """Return the direct children of a folder. The list has no pages, and is absent if empty."""
    response = client.get(api, params={"path": path})
    if "json" not in response.headers.get("content-type", ""):
        raise ValueError(f"{api} did not return JSON")
    return response.json().get("files", ())


def _copy_folder(client: httpx.Client, api: str, path: str, folder: Path) -> None:
    folder.mkdir(parents=True)
    for entry in _list_entries(client, api, path):
        name = entry["path"]
        if "/" in name or name in {"", ".", ".."}:
            raise ValueError(f"the artifact {name} leads out of the package")
        if entry.get("is_dir"):
            _copy_folder(client, api, f"{path}/{name}", folder / name)
            continue
        with (
            client.stream("GET", f"{api}/{quote(f'{path}/{name}')}") as response,
            (folder / name).open("wb") as file,
        ):
            size = sum(map(file.write, response.iter_bytes()))
        if size != int(entry.get("file_size", size)):
            raise ValueError(f"{name} ended after {size} of {entry['file_size']} bytes")


if __name__ == "__main__":
    main()
