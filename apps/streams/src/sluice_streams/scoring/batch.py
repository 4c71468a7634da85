"""Gets a result or a rejection for every record of a micro-batch, whatever the models do."""

import json
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from math import ceil
from typing import Any, NamedTuple, Protocol

import httpx
import orjson
from sluice_base.network import open_client
from sluice_core.api.backends import SERVER_PORT, BackendType, name_server

from sluice_streams.deployment import DeploymentWatch
from sluice_streams.scoring.records import Record, Rejection
from sluice_streams.scoring.routes import Routes, UserHash, split_records
from sluice_streams.settings import Settings

OK, REJECTED, FAILED = OUTCOMES = ("ok", "rejected", "failed")
FAN_OUT = 8
"""Records that take a server down together are tried again in this many parts."""
MAX_STRIKES = 3
"""A record is rejected when it alone has taken a healthy server down this often."""
REPLICA_CHECKS = 64
"""Health checks in a row that must pass between two strikes. Seldon's Envoy keeps sending requests
to a dead replica until its Pod is unready, so one check may reach only a healthy one."""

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
    """Reaches revisions on their local ports, through their Services or through Seldon's Envoy.

    Its requests do not pass the gateway.
    """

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


class Results(NamedTuple):
    """The records that one call has scored, in the order of the reply's lists."""

    records: list[Record]
    reply: Reply


class Problem(NamedTuple):
    """Why a revision has not scored a record."""

    record: Record
    outcome: str
    code: str
    reason: str


@dataclass(slots=True)
class Share:
    """What one revision has made of the records that were assigned to it."""

    revision: str
    results: list[Results] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    seconds: float | None = None
    """The time for one record that was sent alone. A batch's time would depend on the weight."""

    def count(self) -> Counter[str]:
        """Return the number of records by outcome."""
        counts = Counter(problem.outcome for problem in self.problems)
        counts[OK] = sum(len(one.records) for one in self.results)
        return counts

    def add(self, sent: list[Record], reply: Reply) -> list[Record]:
        """Add a reply, and return the records that the server has not reached."""
        if reply.rows:
            self.results.append(Results([sent[row] for row in reply.rows], reply))
            if len(sent) == 1 and self.seconds is None:
                self.seconds = reply.seconds
        self.problems += [Problem(sent[row], *why) for row, *why in reply.problems]
        if len(reply.rows) + len(reply.problems) == len(sent):
            return []
        reached = {*reply.rows, *(problem[0] for problem in reply.problems)}
        return [one for row, one in enumerate(sent) if row not in reached]

    def fail(self, records: list[Record], error: ModelUnavailableError) -> None:
        """Count records as failed, because their call has failed."""
        self.problems += [Problem(one, FAILED, error.code, str(error)) for one in records]


@dataclass(frozen=True, slots=True, kw_only=True)
class ScoredBatch:
    """The outcome of a micro-batch. Gates count `stable` and `candidate`, but not `rescued`."""

    routes: Routes
    hash_user: UserHash
    stable: Share
    candidate: Share
    rescued: Share
    """What stable has made of the records that the candidate has rejected or failed."""

    @property
    def results(self) -> list[Results]:
        """The results to deliver."""
        return [*self.stable.results, *self.candidate.results, *self.rescued.results]

    def list_rejections(self) -> Iterator[Rejection]:
        """Yield the records that no revision has scored."""
        final = (self.candidate,) if self.routes.has_failed_over else (self.stable, self.rescued)
        for share in final:
            for record, _, code, reason in share.problems:
                yield Rejection(
                    message=record.message,
                    request_id=record.request_id,
                    code=code,
                    reason=reason,
                    revision=share.revision,
                )


class BatchScorer:
    """Scores micro-batches under one version of the routes."""

    def __init__(
        self, models: Models, routes: Routes, wait: Callable[[ModelUnavailableError], None]
    ) -> None:
        """`wait` reports an outage and pauses. It may raise an error to abandon the batch."""
        self._models, self._routes, self._wait = models, routes, wait

    def score(self, records: list[Record]) -> ScoredBatch:
        """Score the records. While stable is unavailable, wait instead of rejecting any."""
        routes, hash_user = self._routes, UserHash(self._routes.salt)
        for_stable, for_candidate = split_records(records, routes, hash_user)
        stable = self._insist(routes.stable, for_stable)
        if routes.has_failed_over:
            candidate, unscored = self._insist(routes.candidate, for_candidate), []
        else:
            candidate = self.try_candidate(for_candidate)
            unscored = [problem.record for problem in candidate.problems]
        rescued = self._insist(routes.stable, unscored)
        return ScoredBatch(
            routes=routes, hash_user=hash_user, stable=stable, candidate=candidate, rescued=rescued
        )

    def try_candidate(self, records: list[Record], *, mirrored: bool = False) -> Share:
        """Score records on the candidate. After a second failed call, the rest count as failed."""
        share, parts, has_failed = Share(self._routes.candidate), _plan_calls(records), False
        while parts:
            part = parts.pop()
            try:
                parts += self._call(share, part, mirrored=mirrored)
            except ModelUnavailableError as error:
                parts.append(part)
                if has_failed:
                    share.fail([one for rest in parts for one in rest], error)
                    break
                has_failed = True
                # An outage that stable shares, as of the online store, is not the candidate's.
                self._wait_until_healthy(self._routes.stable)
        return share

    def _insist(self, revision: str, records: list[Record]) -> Share:
        """Score records on the revision of last resort, and isolate any that take it down."""
        share, parts, strikes = Share(revision), _plan_calls(records), Counter[int]()
        while parts:
            part = parts.pop()
            try:
                parts += self._call(share, part)
            except ModelUnavailableError as error:
                self._wait(error)
                is_strike = error.is_suspect and len(part) == 1
                self._wait_until_healthy(revision, REPLICA_CHECKS if is_strike else 1)
                strikes[id(part[0])] += is_strike
                if strikes[id(part[0])] == MAX_STRIKES:
                    share.fail(part, error)
                else:
                    size = ceil(len(part) / FAN_OUT) if error.is_suspect else len(part)
                    parts += [part[at : at + size] for at in range(0, len(part), size)]
        return share

    def _call(
        self, share: Share, part: list[Record], *, mirrored: bool = False
    ) -> list[list[Record]]:
        """Make one call, and return the calls that remain for these records."""
        if not share.revision:
            cause = "it has no stable revision yet"
            raise ModelUnavailableError(self._routes.deployment, cause, code="NoStableRevision")
        outputs = self._routes.outputs
        reply = self._models.score(share.revision, part, outputs=outputs, mirrored=mirrored)
        return [rest] if (rest := share.add(part, reply)) else []

    def _wait_until_healthy(self, revision: str, checks: int = 1) -> None:
        passed = 0
        while passed < checks:
            try:
                self._call(Share(revision), [])
            except ModelUnavailableError as error:
                self._wait(error)
                if error.is_suspect:  # other failures cannot cause a strike
                    passed = 0
            else:
                passed += 1


def _plan_calls(records: list[Record]) -> list[list[Record]]:
    """Return a stack of calls, whose top is the record that is timed."""
    return [part for part in (records[1:], records[:1]) if part]
