"""Sends batches of records to the model server of a revision, without passing the gateway."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Protocol

import httpx
import orjson
from sluice_base.network import open_client
from sluice_core.api.backends import SERVER_PORT, BackendType, name_server

from sluice_streams.deployment import DeploymentWatch
from sluice_streams.scoring.records import Record
from sluice_streams.settings import Settings

TIMEOUT = httpx.Timeout(30.0, connect=1.0)
IDLE_SECONDS = 2.0
"""Shorter than the servers' idle timeout, because reusing a closing connection loses a request."""
MAX_BODY_BYTES = 2 << 20
_SUSPECT_CODES = frozenset({"ModelTimeout", "ModelRaised"})
_SUSPECT_STATUSES = frozenset({413, 500, 502, 503, 504})
"""After a crash, Seldon's Envoy responds with 503 if the Pod is gone or has become unready."""
_MAX_DETAIL_LENGTH = 200


class ModelUnavailableError(Exception):
    """A revision has returned no result for any record of a call."""

    def __init__(self, revision: str, cause: str, *, code: str, is_suspect: bool = False) -> None:
        super().__init__(f"{revision} cannot score records: {cause}")
        self.code = code
        self.is_suspect = is_suspect
        """Whether one of the records may be the cause, as with a timeout or a crash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """A model server's response. A row without a result or problem must be sent again."""

    revision: str
    rows: Sequence[int] = ()
    """The rows that have a result. The following lists have one value for each."""
    outputs: dict[str, list[Any]] = field(default_factory=dict)
    recorded: dict[str, list[Any]] = field(default_factory=dict)
    """For the ledger: `prediction`, `confidence` and any `subject`, without `spec.outputs`."""
    segments: dict[str, list[str]] = field(default_factory=dict)
    problems: Sequence[tuple[int, str, str, str]] = ()
    """Row, outcome (`rejected` or `failed`), code and reason."""
    seconds: float = 0.0
    """The time that the server took."""


class Models(Protocol):
    """The model servers of a deployment."""

    def score(
        self, revision: str, records: Sequence[Record], *, outputs: str = "", mirrored: bool = False
    ) -> Reply:
        """Score the records. Without any, check that the revision can predict.

        Raises:
            ModelUnavailableError: The server, the model or the online store is unavailable.
        """
        ...


class ModelClient:
    """Reaches revisions on their local ports, through their Services or through Seldon's Envoy."""

    def __init__(self, settings: Settings, watch: DeploymentWatch | None = None) -> None:
        self._settings, self._watch = settings, watch
        limits = httpx.Limits(keepalive_expiry=IDLE_SECONDS)
        self._http = open_client(httpx.Client, timeout=TIMEOUT, limits=limits)

    def score(
        self, revision: str, records: Sequence[Record], *, outputs: str = "", mirrored: bool = False
    ) -> Reply:
        """See `Models.score`. Records beyond the size limit are left for another call."""
        records = _limit_size(records)
        body = {
            "records": orjson.Fragment(b"[%b]" % b",".join([one.body for one in records])),
            "ids": [one.request_id for one in records],
            "subjects": [one.subject for one in records],
            "mirrored": mirrored,
            "outputs": outputs,
        }
        document = _read_document(revision, self._post(revision, orjson.dumps(body)))
        if "error" in document:
            code, cause = document["code"], document["error"]
            raise ModelUnavailableError(
                revision, cause, code=code, is_suspect=code in _SUSPECT_CODES
            )
        if document["revision"] != revision:
            cause = f"{document['revision']} has responded in its place"
            raise ModelUnavailableError(revision, cause, code="ModelUnavailable")
        return Reply(**{name: document[name] for name in Reply.__dataclass_fields__})

    def close(self) -> None:
        """Close the connections."""
        self._http.close()

    def _post(self, revision: str, body: bytes) -> httpx.Response:
        headers = {
            "content-type": "application/json",
            "accept-encoding": "identity",
            "seldon-model": revision,
            "x-sluice-records": "1",
        }
        try:
            return self._http.post(self._locate(revision), content=body, headers=headers)
        except httpx.TransportError as error:
            was_sent = not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            cause = f"its server does not respond ({str(error) or type(error).__name__})"
            raise ModelUnavailableError(
                revision, cause, code="ModelUnavailable", is_suspect=was_sent
            ) from None

    def _locate(self, revision: str) -> str:
        settings = self._settings
        if self._watch and self._watch.latest.status.backend == BackendType.KUBERNETES:
            return f"http://{name_server(revision)}:{SERVER_PORT}/v2/models/{settings.stream_deployment}/infer"
        if settings.stream_home is None:
            return f"{settings.stream_model_url.rstrip('/')}/v2/models/{revision}/infer"
        file = settings.stream_home / "servers" / revision / "settings.json"
        try:
            port = json.loads(file.read_bytes())["http_port"]
        except (OSError, ValueError):
            cause = "its server has not started yet"
            raise ModelUnavailableError(revision, cause, code="ModelUnavailable") from None
        return f"http://127.0.0.1:{port}/v2/models/{settings.stream_deployment}/infer"


def _limit_size(records: Sequence[Record]) -> Sequence[Record]:
    size = 0
    for count, record in enumerate(records):
        size += len(record.body)
        if count and size > MAX_BODY_BYTES:
            return records[:count]
    return records


def _read_document(revision: str, response: httpx.Response) -> Any:
    status = response.status_code
    if status == HTTPStatus.MULTI_STATUS:
        return orjson.loads(response.content)
    if status in {HTTPStatus.OK, HTTPStatus.UNPROCESSABLE_ENTITY}:
        cause = (
            "its server does not recognize batches of records; upgrade the model servers, and check"
            " that SLUICE_STREAM_MODEL_URL names Seldon's Envoy instead of the gateway"
        )
        raise ModelUnavailableError(revision, cause, code="ModelServerTooOld")
    cause = f"HTTP {status} {response.text[:_MAX_DETAIL_LENGTH]}".strip()
    raise ModelUnavailableError(
        revision, cause, code="ModelUnavailable", is_suspect=status in _SUSPECT_STATUSES
    )
