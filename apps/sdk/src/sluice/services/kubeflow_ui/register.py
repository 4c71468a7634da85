"""Registers the form's pipelines in Kubeflow. The chart runs this module in a Job."""

import argparse
import json
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

import httpx
from sluice_base.network import open_client
from sluice_components.errors import ProjectError
from sluice_components.retry import retry
from sluice_pipelines.errors import KubeflowError, KubeflowUnavailableError
from sluice_pipelines.manifest import digest_version, format_pipeline
from sluice_pipelines.settings import parse_settings

from sluice.services.kubeflow_ui.pipelines import (
    FormPipeline,
    Site,
    build_prediction_pipeline,
    build_training_pipeline,
)

PAUSES: Final = (5.0,) * 240
"""Seconds between attempts. A first installation pulls images and creates the database."""
_TIMEOUT: Final = httpx.Timeout(60, connect=5)
_RETRIED: Final = frozenset({httpx.codes.CONFLICT, httpx.codes.TOO_MANY_REQUESTS})
"""A conflict means that another Job, or an attempt whose response was lost, has made the object."""


def register_pipeline(api: httpx.Client, form: FormPipeline) -> str:
    """Make the pipeline its newest version in Kubeflow, and return the name of that version.

    The UI selects the newest version, so after a downgrade the earlier text is uploaded again.

    Raises:
        KubeflowError: Kubeflow is unavailable or rejects a request.
    """
    name, text = form.pipeline.name, format_pipeline(form.pipeline)
    found = next((one for one in _list(api, "pipelines") if one["display_name"] == name), None)
    wanted = {"name": name, "display_name": name, "description": form.summary}
    pipeline = (found or _request(api, "POST", "pipelines", json=wanted))["pipeline_id"]
    listed = _list(api, f"pipelines/{pipeline}/versions", "pipeline_versions")
    versions: list[str] = [one["display_name"] for one in listed]
    version = f"{name}-{digest_version(text)}"
    if versions and versions[0].startswith(version):
        return versions[0]
    while version in versions:
        version += "-again"
    _request(
        api,
        "POST",
        "pipelines/upload_version",
        params={"pipelineid": pipeline, "name": version, "description": form.description},
        files={"uploadfile": ("pipeline.yaml", text.encode())},
    )
    return version


def _list(api: httpx.Client, path: str, key: str = "pipelines") -> Iterator[dict[str, Any]]:
    """Yield the items of all pages, newest first."""
    query = {"sort_by": "created_at desc", "page_size": "100"}
    while True:
        page = _request(api, "GET", path, params=query)
        yield from page.get(key, ())
        if not page.get("next_page_token"):
            return
        query["page_token"] = page["next_page_token"]


def _request(api: httpx.Client, method: str, path: str, **options: Any) -> Any:
    try:
        response = api.request(method, f"/apis/v2beta1/{path}", **options)
    except httpx.TransportError as error:
        raise KubeflowUnavailableError(f"{api.base_url}: no response ({error})") from error
    if response.is_success:
        return response.json()
    message = f"{api.base_url}: {path}: HTTP {response.status_code}: {response.text[:300]}"
    if response.is_server_error or response.status_code in _RETRIED:
        raise KubeflowUnavailableError(message, code="KubeflowServerError")
    raise KubeflowError(message, code="KubeflowRequestRejected")


def main(arguments: Sequence[str] | None = None, pauses: Sequence[float] = PAUSES) -> int:
    """Wait for Kubeflow, register both pipelines, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--host", required=True, help="URL of the Kubeflow Pipelines API")
    parser.add_argument("--settings", type=json.loads, default={}, help="cluster.yaml as JSON")
    parser.add_argument("--variable", action="append", default=[], help="a key for sources")
    given = parser.parse_args(arguments)
    try:
        settings = parse_settings(given.settings, "kfp.pipelines")
        site = Site(settings=settings, variables=given.variable)
        with open_client(httpx.Client, base_url=given.host, timeout=_TIMEOUT) as api:
            for form in (build_training_pipeline(site), build_prediction_pipeline(site)):
                attempt = partial(register_pipeline, api, form)
                version = retry(attempt, KubeflowUnavailableError, pauses)
                sys.stdout.write(f"registered {version}\n")
    except (ProjectError, KubeflowError) as error:
        sys.stderr.write(f"cannot register the pipelines: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
