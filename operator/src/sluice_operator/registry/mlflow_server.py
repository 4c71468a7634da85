"""An MLflow registry client that uses the REST API, as the operator does not install MLflow."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx
from sluice_base.masking import hide_passwords
from sluice_base.network import build_client_options, format_proxy, open_client

from sluice_operator.registry.interface import (
    NOT_FOUND_CODES,
    PAGE_SIZE,
    LoginRefusedError,
    ModelVersion,
    NotRegisteredError,
    RegistryError,
    RegistryRefusedError,
)

TIMEOUT_SECONDS = 5.0
API = "/api/2.0/mlflow"
DIGEST_TAG = "sluice.digest"
PERMANENT_ERRORS = frozenset(
    {httpx.codes.BAD_REQUEST, httpx.codes.FORBIDDEN, httpx.codes.NOT_FOUND}
)
"""Status codes for which a retry does not help."""
_ALLOW_HOST = "; add this host and port to `mlflow server --allowed-hosts`"
_ALIAS = "registered-models/alias"
_LOGGED_MODELS = "logged-models/search"
_LOGGED_NAME = re.compile(r"[^:.%\"']+")
"""Matches the names that MLflow allows for a logged model."""


class MlflowRegistry:
    """A `ModelRegistry` on an MLflow server."""

    def __init__(
        self,
        url: str,
        transport: httpx.BaseTransport | None = None,
        tracking_url: str = "",
        token_file: Path | None = None,
    ) -> None:
        """Create a client. `tracking_url` is the server with the runs, if that is another one."""
        self._url = url.rstrip("/")
        self._token_file = token_file
        options: dict[str, Any] = (
            {"transport": transport} if transport else build_client_options(self._url)
        )
        proxy = format_proxy(options.get("proxy"))
        self._shown = f"MLflow at {hide_passwords(self._url)}{proxy}"
        self._client = open_client(
            httpx.Client, timeout=TIMEOUT_SECONDS, follow_redirects=False, **options
        )
        self._tracking: MlflowRegistry = (
            MlflowRegistry(tracking_url, transport, "", token_file) if tracking_url else self
        )

    def get_alias(self, name: str, alias: str) -> ModelVersion:
        """See `ModelRegistry`."""
        answer = self._send("GET", _ALIAS, name=name, alias=alias)
        with self._expect("model_version.version"):
            found = answer["model_version"]
            tags = _read_tags(found)
            return ModelVersion(
                number=str(found["version"]), digest=tags.get(DIGEST_TAG, ""), tags=tags
            )

    def get_tags(self, name: str, version: str) -> Mapping[str, str]:
        """See `ModelRegistry`."""
        answer = self._send("GET", "model-versions/get", name=name, version=version)
        with self._expect("model_version"):
            return _read_tags(answer["model_version"])

    def list_aliases(self) -> Mapping[tuple[str, str], str]:
        """See `ModelRegistry`."""
        found: dict[tuple[str, str], str] = {}
        query = {"max_results": str(PAGE_SIZE)}
        while True:
            page = self._send("GET", "registered-models/search", **query)
            with self._expect("registered_models"):
                found |= {
                    (model["name"], one["alias"]): str(one["version"])
                    for model in page.get("registered_models", ())
                    for one in model.get("aliases", ())
                }
            if not page.get("next_page_token"):
                return found
            query["page_token"] = page["next_page_token"]

    def get_source(self, name: str, version: str) -> str:
        """See `ModelRegistry`."""
        answer = self._send("GET", "model-versions/get-download-uri", name=name, version=version)
        with self._expect("artifact_uri"):
            source = str(answer["artifact_uri"])
        try:
            return self._tracking.resolve_reference(source)
        except NotRegisteredError as error:
            raise RegistryRefusedError(
                f"cannot resolve the source {source}: {error}; if the runs are on another server,"
                " set SLUICE_MLFLOW_TRACKING_URL",
                code="ModelSourceNotFound",
            ) from error

    def resolve_reference(self, source: str) -> str:
        """Return the location behind `runs:/ID/PATH` or `models:/ID`, or else the source itself."""
        scheme, _, path = source.partition(":")
        name, _, rest = path.strip("/").partition("/")
        with self._expect("info.artifact_uri"):
            if scheme == "runs":
                return self._locate_in_run(name, rest).rstrip("/")
            if scheme == "models" and not rest and "@" not in name:
                model = self._send("GET", f"logged-models/{quote(name)}")["model"]
                return str(model["info"]["artifact_uri"])
        return source

    def _locate_in_run(self, run: str, path: str) -> str:
        """Locate the model that a run logged under this name, as MLflow 3 does, or its files."""
        info = self._send("GET", "runs/get", run_id=run)["run"]["info"]
        name, _, rest = path.partition("/")
        query = {"experiment_ids": [info["experiment_id"]], "filter": f"name = '{name}'"}
        while _LOGGED_NAME.fullmatch(name):
            page = self._send("POST", _LOGGED_MODELS, **query)
            for model in page.get("models", ()):
                if model["info"].get("source_run_id") == run:
                    return f"{model['info']['artifact_uri']}/{rest}"
            if not page.get("next_page_token"):
                break
            query["page_token"] = page["next_page_token"]
        return f"{info['artifact_uri']}/{path}"

    def set_alias(self, name: str, alias: str, version: str) -> None:
        """See `ModelRegistry`."""
        self._send("POST", _ALIAS, name=name, alias=alias, version=version)

    def delete_alias(self, name: str, alias: str) -> None:
        """See `ModelRegistry`."""
        self._send("DELETE", _ALIAS, name=name, alias=alias)

    def set_tag(self, name: str, version: str, key: str, value: str) -> None:
        """See `ModelRegistry`."""
        self._send(
            "POST", "model-versions/set-tag", name=name, version=version, key=key, value=value
        )

    def close(self) -> None:
        """Close the connections."""
        self._client.close()
        if self._tracking is not self:
            self._tracking.close()

    def _authorize(self) -> dict[bytes, bytes]:
        """Return the header for a token. The file is read each time, because tokens are renewed."""
        token = os.environ.get("MLFLOW_TRACKING_TOKEN", "").encode()
        try:
            token = b"".join((self._token_file.read_bytes() if self._token_file else token).split())
        except OSError as error:
            raise LoginRefusedError(f"cannot read the token for {self._shown}: {error}") from error
        return {b"authorization": b"Bearer " + token} if token else {}

    def _send(self, method: str, path: str, **fields: Any) -> Any:
        query, body = (fields, None) if method == "GET" else (None, fields)
        headers = self._authorize()
        if workspace := os.environ.get("MLFLOW_WORKSPACE", "").strip():
            headers[b"x-mlflow-workspace"] = workspace.encode()
        try:
            answer = self._client.request(
                method, f"{self._url}{API}/{path}", params=query, json=body, headers=headers
            )
        except httpx.HTTPError as cause:
            raise RegistryError(
                f"{self._shown} does not respond: {cause!r}", code="RegistryUnreachable"
            ) from cause
        if path == _LOGGED_MODELS and answer.status_code == httpx.codes.NOT_FOUND:
            return {}  # MLflow 2 has no logged models
        self._require_login(answer)
        try:
            said = answer.json()
        except ValueError as cause:
            raise RegistryError(
                f"{self._shown} did not return JSON: {_quote(answer)}", code="InvalidJson"
            ) from cause
        if answer.status_code == httpx.codes.OK:
            return said
        told = said if isinstance(said, dict) else {}
        code = str(told.get("error_code", answer.status_code))
        why = f"{code}: {told.get('message', '')}"
        if answer.status_code not in PERMANENT_ERRORS:
            raise RegistryError(f"{self._shown} failed: {why}", code="RegistryRequestFailed")
        error = NotRegisteredError if code in NOT_FOUND_CODES else RegistryRefusedError
        raise error(f"{self._shown} rejected the request: {why}")

    def _require_login(self, answer: httpx.Response) -> None:
        """Raise if a proxy or MLflow's middleware refuses the caller, whatever the model is."""
        is_denied = answer.status_code == httpx.codes.FORBIDDEN and "error_code" not in answer.text
        if is_denied or answer.status_code == httpx.codes.UNAUTHORIZED:
            remedy = _ALLOW_HOST if "Invalid Host header" in answer.text else ""
            raise LoginRefusedError(f"{self._shown} rejected the request: {_quote(answer)}{remedy}")

    @contextmanager
    def _expect(self, field: str) -> Iterator[None]:
        try:
            yield
        except (KeyError, TypeError, AttributeError) as error:
            raise RegistryError(
                f"{self._shown} returned a response without {field}; check that SLUICE_MLFLOW_URL"
                " points to an MLflow server",
                code="UnexpectedResponse",
            ) from error


def _read_tags(version: Mapping[str, Any]) -> dict[str, str]:
    return {tag["key"]: tag.get("value", "") for tag in version.get("tags", ())}


def _quote(answer: httpx.Response) -> str:
    return f"{answer.status_code} {answer.text[:120]!r}"
