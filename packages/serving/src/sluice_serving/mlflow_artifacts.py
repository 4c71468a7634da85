"""Downloads a package through an MLflow server that proxies its artifacts, its default."""

import os
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import httpx
from sluice_base.network import open_client
from sluice_package.digest import MANIFEST

SCHEME = "mlflow-artifacts:"
_API = "/api/2.0/mlflow-artifacts/artifacts"
_TIMEOUT = httpx.Timeout(300, connect=5)
"""MLflow fetches a whole file from its own store before it sends the first byte."""


def copy_artifacts(uri: str, folder: Path) -> None:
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
