"""HTTP client for the ledger service.

Invariant: a call returns only after the service has responded, which it does after the commit. A
transient failure raises `StoreError` and is safe to retry. A permanent rejection names the record.
"""

import copy
import json
import os
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import timedelta
from functools import cache
from itertools import repeat
from pathlib import Path
from typing import Any, NamedTuple, Self, TypeVar, cast
from urllib.parse import parse_qsl, urlencode

import httpx
from pydantic import TypeAdapter, ValidationError
from pydantic_core import to_json
from sluice_base.network import CA_FILE, build_client_options, format_proxy
from typing_extensions import override

from sluice_ledger import api_types
from sluice_ledger.base import ClosableLedger
from sluice_ledger.batch import (
    BatchResult,
    Contradiction,
    PredictionColumns,
    from_blocks,
    pack_columns,
    to_columns,
)
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import (
    LedgerError,
    OutdatedServiceError,
    Refusal,
    RefusedError,
    StoreError,
)
from sluice_ledger.http_audit import HttpAuditLog
from sluice_ledger.http_erasure import HttpErasure
from sluice_ledger.http_monitoring import HttpMonitoring, LargeRecord
from sluice_ledger.monitoring import MAX_BODY_BYTES
from sluice_ledger.prediction_log import PredictionPage
from sluice_ledger.queries import (
    Query,
    RequestQuery,
    Result,
)
from sluice_ledger.records import (
    Conflicts,
    KpiEvent,
    Label,
    Prediction,
    Target,
)
from sluice_ledger.validation import can_keep_blocks, can_keep_columns, check_namespace

TOKEN_VARIABLE = "SLUICE_LEDGER_TOKEN"  # noqa: S105 - the name of a variable
TOKEN_FILE_VARIABLE = "SLUICE_LEDGER_TOKEN_FILE"  # noqa: S105
NAMESPACE_VARIABLE = "SLUICE_LEDGER_NAMESPACE"
TIMEOUT = httpx.Timeout(30.0, connect=5.0)
QUERY_TIMEOUT = httpx.Timeout(5.0)
"""Queries time out quickly, because the caller has other deployments to check and retries soon."""
BATCH = 5_000
"""Records per request. The service accepts more, but smaller requests use less memory."""
MIN_COLUMN_ROWS = 200
"""Fewer predictions are sent as records."""
RETRY_COLUMNS_SECONDS = 60.0
_NO_COLUMNS = frozenset({400, 413, 415})
BODY_BYTES = 4 << 20
MAX_LINE_CHARACTERS = 64 << 10
_LINE = json.JSONEncoder(separators=(",", ":"))
RETRIABLE_STATUSES = frozenset({408, 425, 429})
"""Statuses that indicate a transient failure, in addition to 500 and above."""
_DISTRUST = "CERTIFICATE_VERIFY_FAILED"
_UNTRUSTED = f"set {CA_FILE} to a file with the CA that signed the ledger's certificate"
_TOKEN_ADVICE = f"provide a valid token in {TOKEN_VARIABLE} or in the file at {TOKEN_FILE_VARIABLE}"
_UNREACHED = "check that the ledger is running and reachable; it is safe to retry"
_UNKNOWN_FIELD = "Extra inputs are not permitted"
_COUNTS = ("new", "known", "contradicting", "erased", "corrected", "unanswered", "unsampled")
ResponseModel = TypeVar("ResponseModel")
Record = Prediction | Label | KpiEvent | LargeRecord


class _BodyTooLargeError(LedgerError):
    """The service or a proxy rejected the body size. An nginx ingress allows 1 MiB by default."""


def token_reader(environment: Mapping[str, str]) -> Callable[[], str]:
    """Return a function that reads the token for each request, so that the file can be rotated.

    The token variable is used while the file is absent, as it may be for an optional Secret.
    """
    path, token = (environment.get(name, "") for name in (TOKEN_FILE_VARIABLE, TOKEN_VARIABLE))
    if not path:
        return lambda: token
    return lambda: token if token and not os.path.lexists(path) else _read_token(Path(path))


class RequestChunk(NamedTuple):
    """The records sent in one request."""

    start: int
    """Position of the first record among all submitted records."""
    lines: tuple[str, ...]
    """Each record in JSON."""


@dataclass(slots=True, kw_only=True)
class _ResponseTotals:
    """The combined responses to several requests."""

    refusals: list[Refusal]
    refused: int
    """Total number of rejected records. Each response lists only the first ones."""
    counts: Counter[str] = field(default_factory=Counter)
    contradictions: list[Contradiction] = field(default_factory=list)
    unpredicted: dict[str, None] = field(default_factory=dict)
    retention_days: int = 0

    def add(self, result: api_types.TakenOut, positions: Sequence[int]) -> None:
        """Add one response. `positions` maps its record indexes to those of the whole batch."""
        self.counts.update({fate: getattr(result, fate) for fate in _COUNTS})
        self.contradictions += [Contradiction(**one.model_dump()) for one in result.contradictions]
        self.unpredicted |= dict.fromkeys(result.unpredicted)
        self.refusals += [
            Refusal(index=positions[one.index], reason=one.reason, code=one.code, field=one.field)
            for one in result.refused
        ]
        self.retention_days = result.retention_days or self.retention_days
        self.refused += max(result.refused_in_all, len(result.refused))

    @property
    def result(self) -> BatchResult:
        """The totals as one `BatchResult`."""
        return BatchResult(
            **self.counts,
            contradictions=tuple(self.contradictions),
            unpredicted=tuple(self.unpredicted),
            retention_days=self.retention_days,
            refused=tuple(sorted(self.refusals, key=lambda one: one.index)),
        )


class HttpLedger(HttpMonitoring, HttpAuditLog, HttpErasure, ClosableLedger):
    """A thread-safe `Ledger` that sends requests to the ledger service.

    A batch is split into requests of at most `BATCH` records, and each request is atomic. After a
    `StoreError`, earlier requests may already be stored, but retrying the whole batch is safe.
    """

    def __init__(self, url: str, token: Callable[[], str] = str, namespace: str = "") -> None:
        """Create the client. It connects on the first call.

        `?namespace=NAME` in the URL takes precedence over `namespace`.

        Raises:
            LedgerError: The namespace is invalid, or the URL has another parameter.
        """
        url, _, query = url.partition("?")
        self._url = url.rstrip("/")
        self._namespace = _parse_namespace(query) if query else namespace
        check_namespace(self._namespace)
        self._token = token
        self._sends_rows_until = 0.0
        options = build_client_options(self._url)
        self._via = format_proxy(options["proxy"])
        self._client = httpx.Client(base_url=self._url, timeout=TIMEOUT, **options)

    @classmethod
    def from_environment(cls, url: str, token: str = "") -> Self:
        """Create a client with the environment's namespace, and its token unless one is given."""
        read_token = (lambda: token) if token else token_reader(os.environ)
        return cls(url, read_token, os.environ.get(NAMESPACE_VARIABLE, ""))

    def in_namespace(self, namespace: str) -> Self:
        """See `Ledger.in_namespace`."""
        check_namespace(namespace)
        view = copy.copy(self)
        view._namespace = namespace  # noqa: SLF001 - a copy of this object
        return view

    def append_predictions(self, predictions: Iterable[Prediction]) -> int:
        """See `Ledger.append_predictions`."""
        records = predictions if isinstance(predictions, PredictionColumns) else list(predictions)
        new, sent = self._post_columns(records)
        if sent and sent == len(records):
            return new
        totals = self._submit(api_types.PREDICTIONS, records[sent:])
        totals.refusals = [replace(one, index=sent + one.index) for one in totals.refusals]
        return new + self._require_all_kept(api_types.PREDICTIONS, totals)

    def append_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """See `BlockLedger.append_blocks`. The service receives ordinary prediction records."""
        if not can_keep_blocks(blocks) or any(one.row_subjects for one in blocks):
            return self.append_predictions(expand_blocks(blocks))
        if len(blocks) >= MIN_COLUMN_ROWS:  # columns are cheaper for many small requests
            return self.append_predictions(from_blocks(blocks))
        lines = [line for block in blocks for line in _format_block(block)]
        return self._require_all_kept(
            api_types.PREDICTIONS, self._submit_lines(api_types.PREDICTIONS, lines)
        )

    def append_labels(self, labels: Iterable[Label]) -> int:
        """See `Ledger.append_labels`."""
        return self._require_all_kept(api_types.LABELS, self._submit(api_types.LABELS, labels))

    def append_events(self, events: Iterable[KpiEvent]) -> int:
        """See `Ledger.append_events`."""
        return self._require_all_kept(api_types.EVENTS, self._submit(api_types.EVENTS, events))

    def take_labels(
        self, labels: Iterable[Label], *, answered_only: bool = False, receipt: str = ""
    ) -> BatchResult:
        """See `Ledger.take_labels`."""
        given = {api_types.ANSWERED_ONLY: "true" * answered_only, api_types.RECEIPT: receipt}
        query = urlencode({name: value for name, value in given.items() if value})
        return self._submit(f"{api_types.LABELS}?{query}".rstrip("?"), labels).result

    def take_events(self, events: Iterable[KpiEvent]) -> BatchResult:
        """See `Ledger.take_events`."""
        return self._submit(api_types.EVENTS, events).result

    def declare_targets(self, targets: Iterable[Target]) -> None:
        """See `Ledger.declare_targets`."""
        content = _LINE.encode({"records": [asdict(one) for one in targets]})
        headers = {"content-type": api_types.JSON}
        self._raise_for_error(
            self._request("POST", api_types.TARGETS, content=content, headers=headers)
        )

    def query(self, query: Query[Result]) -> Result:
        """See `Ledger.query`."""
        params = {name: value for name, value in query.to_dict().items() if value is not None}
        kind = cast("type[Result]", query.result_type)
        if query.path == RequestQuery.path:  # it may read files of the archive
            return self._call("GET", query.path, kind, params=params)
        return self._get(query.path, kind, params)

    def read_predictions(self, deployment: str, cursor: int) -> PredictionPage:
        """See `Ledger.read_predictions`."""
        params = {"deployment": deployment, "cursor": cursor}
        return self._call("GET", api_types.PREDICTION_LOG, PredictionPage, params=params)

    def present_tick(self) -> int:
        """See `Ledger.present_tick`."""
        return self._get(api_types.ARRIVAL, api_types.ArrivalOut, {}).tick

    def last_arrival(self) -> int:
        """See `Ledger.last_arrival`."""
        return self._get(api_types.ARRIVAL, api_types.ArrivalOut, {}).last

    def read_retention(self) -> timedelta:
        """Return the shortest time for which the service keeps predictions.

        Raises:
            StoreError: The service is unavailable.
        """
        return timedelta(days=self._get(api_types.RETENTION, api_types.RetentionOut, {}).days)

    def read_retention_limit(self) -> timedelta | None:
        """Return the service's retention period, or None if the maturity of a gate extends it.

        Raises:
            StoreError: The service is unavailable.
        """
        found = self._get(api_types.RETENTION, api_types.RetentionOut, {})
        return None if found.is_extensible else timedelta(days=found.days)

    def conflicts(self) -> Conflicts:
        """Return the number of records that conflicted with stored ones.

        Raises:
            StoreError: The service is unavailable.
        """
        return Conflicts(**self._get(api_types.CONFLICTS, api_types.ConflictsOut, {}).model_dump())

    @override
    def close(self) -> None:
        """Close the connections. Further calls raise `StoreError`."""
        self._client.close()

    @override
    def _append_large(self, path: str, records: Iterable[LargeRecord]) -> int:
        return self._require_all_kept(path, self._submit(path, records, MAX_BODY_BYTES))

    def _post_columns(self, predictions: Sequence[Prediction]) -> tuple[int, int]:
        """Send the first predictions as columns. Return how many were new, and how many were sent.

        This stops before an invalid record, and if the service does not accept the format or size.
        """
        new = sent = 0
        while (
            len(predictions) - sent >= MIN_COLUMN_ROWS
            and time.monotonic() >= self._sends_rows_until
        ):
            part = predictions[sent : sent + BATCH]
            if not (isinstance(part, PredictionColumns) or set(map(type, part)) == {Prediction}):
                break
            if not can_keep_columns(columns := pack_columns(to_columns(part))):
                break
            if len(body := to_json(columns)) > BODY_BYTES:
                break
            headers = {"content-type": api_types.COLUMNS}
            response = self._request("POST", api_types.PREDICTIONS, content=body, headers=headers)
            if response.status_code in _NO_COLUMNS:
                self._sends_rows_until = time.monotonic() + RETRY_COLUMNS_SECONDS
                break
            self._raise_for_error(response)
            new, sent = new + self._parse(response, api_types.TakenOut).new, sent + len(part)
        return new, sent

    def _submit(
        self, path: str, records: Iterable[Record], longest: int = MAX_LINE_CHARACTERS
    ) -> _ResponseTotals:
        return self._submit_lines(path, [_LINE.encode(_to_dict(one)) for one in records], longest)

    def _submit_lines(
        self, path: str, lines: Sequence[str], longest: int = MAX_LINE_CHARACTERS
    ) -> _ResponseTotals:
        # No valid record is this long, and sending it would block the rest of its batch.
        refusals = [
            Refusal(
                index=index,
                reason=f"the record is too large ({len(line)} characters of JSON)",
                code="RecordTooLarge",
            )
            for index, line in enumerate(lines)
            if len(line) > longest
        ]
        long = {one.index for one in refusals}
        positions = [index for index in range(len(lines)) if index not in long]
        totals = _ResponseTotals(refusals=refusals, refused=len(refusals))
        for whole in split_into_requests([lines[index] for index in positions]):
            for chunk, result in self._post_in_chunks(path, whole):
                totals.add(result, positions[chunk.start :])
        return totals

    def _require_all_kept(self, path: str, totals: _ResponseTotals) -> int:
        if totals.refusals:
            raise RefusedError(f"{self._url}{path}", tuple(totals.refusals), totals.refused)
        return totals.result.new

    def _post_in_chunks(
        self, path: str, chunk: RequestChunk
    ) -> Iterator[tuple[RequestChunk, api_types.TakenOut]]:
        """Yield each chunk sent and its response, halving chunks that are rejected as too large."""
        try:
            yield chunk, self._post(path, chunk)
        except _BodyTooLargeError as error:
            if len(chunk.lines) == 1 and path in api_types.MONITORING_PATHS:
                yield chunk, _refuse_record(str(error))
                return
            half = len(chunk.lines) // 2
            if not half:
                raise
            yield from self._post_in_chunks(path, RequestChunk(chunk.start, chunk.lines[:half]))
            yield from self._post_in_chunks(
                path, RequestChunk(chunk.start + half, chunk.lines[half:])
            )

    def _post(self, path: str, chunk: RequestChunk) -> api_types.TakenOut:
        body = f'{{"records":[{",".join(chunk.lines)}]}}'
        response = self._request(
            "POST", path, content=body, headers={"content-type": api_types.JSON}
        )
        # A 422 response lists the rejected records along with the outcome of the others.
        if response.status_code != httpx.codes.UNPROCESSABLE_ENTITY:
            self._raise_for_error(response)
        taken = self._parse(response, api_types.TakenOut)
        if unknown := [one.reason for one in taken.refused if _UNKNOWN_FIELD in one.reason]:
            raise self._outdated_error(unknown[0])  # the caller must keep these records
        return taken

    def _outdated_error(self, cause: str) -> OutdatedServiceError:
        return OutdatedServiceError(
            f"{self._url}: the ledger service is older than this client ({cause})",
            hint="upgrade the service, then try again",
        )

    @override
    def _get(
        self, path: str, kind: type[ResponseModel], params: Mapping[str, Any]
    ) -> ResponseModel:
        return self._call("GET", path, kind, params=dict(params), timeout=QUERY_TIMEOUT)

    @override
    def _call(
        self, method: str, path: str, kind: type[ResponseModel], **request: Any
    ) -> ResponseModel:
        response = self._request(method, path, **request)
        # The stream refers back to the response, which would keep each page until a collection.
        response.stream = httpx.ByteStream(b"")
        self._raise_for_error(response)
        return self._parse(response, kind)

    def _request(self, method: str, path: str, **request: Any) -> httpx.Response:
        headers = {**request.pop("headers", {}), **self._auth_headers()}
        if self._namespace:  # httpx replaces the query of the path with these parameters
            given = dict(parse_qsl(path.partition("?")[2])) | request.get("params", {})
            request["params"] = given | {api_types.NAMESPACE: self._namespace}
        try:
            return self._client.request(method, path, headers=headers, **request)
        except (httpx.HTTPError, RuntimeError) as error:  # RuntimeError: client is closed
            cause = str(error) or type(error).__name__
            advice = _UNTRUSTED if _DISTRUST in cause else _UNREACHED
            raise StoreError(
                f"{self._url}{path}{self._via}: request failed: {cause}",
                hint=advice,
                code="ConnectionFailed",
            ) from error

    def _auth_headers(self) -> dict[str, str]:
        token = self._token()
        if not (token.isascii() and token.isprintable()):
            raise LedgerError(
                "the ledger token contains invalid characters",
                hint=_TOKEN_ADVICE,
                code="MalformedToken",
            )
        return {"authorization": f"Bearer {token}"} if token else {}

    def _raise_for_error(self, response: httpx.Response) -> None:
        """Raise `StoreError` for a transient failure, or `LedgerError` for a permanent one."""
        if response.is_success:
            return
        error = _parse_error(response)
        # A proxy or a wrong URL returns another text or path.
        path = response.request.url.path.removeprefix(self._client.base_url.path.rstrip("/"))
        if error == f"{response.request.method} {path}: Not Found; see /v1/openapi.json":
            raise self._outdated_error(f"it has no {path}")
        message = (
            f"{response.request.method} {response.request.url.path} on {self._url}{self._via}:"
        )
        message += f" {response.status_code}: {error}"
        if response.status_code == httpx.codes.UNAUTHORIZED:
            message += f"; {_TOKEN_ADVICE}"
        if response.status_code in RETRIABLE_STATUSES or response.is_server_error:
            asked = response.headers.get("retry-after", "")
            seconds = float(asked) if asked.isdecimal() else 0.0
            raise StoreError(f"{message}; try again later", seconds, code="LedgerUnavailable")
        if response.status_code == httpx.codes.REQUEST_ENTITY_TOO_LARGE:
            raise _BodyTooLargeError(message, code="BodyTooLarge")
        if response.status_code == httpx.codes.UNAUTHORIZED:
            raise LedgerError(message, code="Unauthorized")
        if response.status_code == httpx.codes.FORBIDDEN:
            raise LedgerError(message, code="Forbidden")
        raise LedgerError(message, code="RejectedRequest")

    def _parse(self, response: httpx.Response, kind: type[ResponseModel]) -> ResponseModel:
        try:
            return cast(
                "ResponseModel", _build_adapter(cast("type", kind)).validate_json(response.content)
            )
        except ValidationError as error:
            raise StoreError(
                f"{self._url}{self._via}: the response is not from a Sluice ledger"
                f" ({response.status_code}, {response.text[:80]!r})",
                hint="check the URL",
                code="InvalidResponse",
            ) from error


def split_into_requests(lines: Sequence[str]) -> Iterator[RequestChunk]:
    """Split records by count and size. Always yield a chunk, so an outage is always noticed."""
    start, size = 0, 0
    for end, line in enumerate(lines):
        size += len(line)
        if end > start and (end - start >= BATCH or size > BODY_BYTES):
            yield RequestChunk(start, tuple(lines[start:end]))
            start, size = end, len(line)
    yield RequestChunk(start, tuple(lines[start:]))


def _parse_namespace(query: str) -> str:
    name, _, namespace = query.partition("=")
    if name != api_types.NAMESPACE:
        raise LedgerError(
            f"invalid ledger URL: unknown parameter {name!r}; only ?namespace=NAME is supported",
            code="InvalidLedgerUrl",
        )
    return namespace


def _to_dict(record: Record) -> dict[str, Any]:
    """Convert a record to a dict, without its empty optional fields."""
    plain = {name: getattr(record, name) for name in record.__dataclass_fields__}
    optional = ("deployment",) if isinstance(record, Label | KpiEvent) else ()
    for name in ("correction", "by", "segments", "subject", "row_subject", *optional):
        if not plain.get(name, True):
            del plain[name]
    if "segments" in plain:
        plain["segments"] = dict(plain["segments"])
    return plain


def _format_block(block: PredictionBlock) -> list[str]:
    """Encode each row as a JSON record. Shared fields are encoded only once."""
    shared = ("request_id", "deployment", "revision", "mirrored", "at")
    subject = {"subject": block.subject} if block.subject else {}
    head = _LINE.encode({name: getattr(block, name) for name in shared} | subject)[:-1]
    texts = {text: _LINE.encode(text) for text in set(block.predictions)}
    numbers = to_json(block.confidences or [None] * len(block.rows)).decode()[1:-1].split(",")
    rows = zip(block.rows, block.predictions, numbers, _format_segments(block), strict=False)
    return [
        f'{head},"row":{row},"prediction":{texts[text]},"confidence":{number}{segments}}}'
        for row, text, number, segments in rows
    ]


def _format_segments(block: PredictionBlock) -> Iterable[str]:
    """Return the last JSON member of each row's record; empty if the block has no segments."""
    if not block.segments:
        return repeat("")
    rows = list(zip(*block.segments.values(), strict=True))
    members = {
        row: f',"segments":{_LINE.encode(dict(zip(block.segments, row, strict=True)))}'
        for row in set(rows)
    }
    return map(members.__getitem__, rows)


def _refuse_record(reason: str) -> api_types.TakenOut:
    refused = (api_types.RefusedOut(index=0, reason=reason, code="RecordTooLarge"),)
    return api_types.TakenOut(new=0, known=0, contradicting=0, erased=0, refused=refused)


@cache
def _build_adapter(kind: type) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


def _parse_error(response: httpx.Response) -> str:
    try:
        return api_types.ErrorOut.model_validate_json(response.content).error
    except ValidationError:
        return response.text[:200] or response.reason_phrase


def _read_token(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8").strip()
    except OSError as error:
        raise StoreError(
            f"{path}: cannot read the ledger token: {error.strerror}",
            hint=f"set {TOKEN_FILE_VARIABLE} to a readable file",
            code="TokenFileUnreadable",
        ) from error
