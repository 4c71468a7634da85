"""Reads and records the rows and predictions of forwarded requests, and reports failures."""

import hashlib
import json
import logging
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

import numpy as np
from prometheus_client import Counter, Gauge
from sluice_ledger.records import Target, canonical_text
from sluice_package.extraction import (
    Expression,
    PredictionReader,
    UnreadableBodyError,
    count_rows,
    guess_row_counts,
    parse_form,
    read_rows,
)
from sluice_package.portable.columns import Columns
from sluice_package.portable.problems import format_names
from sluice_package.portable.spelling import has_lost_digits
from sluice_package.subjects import find_subject_column

from sluice_serving.errors import HttpError, RejectedRequestError, SettingsError
from sluice_serving.http_body import MAX_SMALL_BYTES, BodyTooLargeError, decompress
from sluice_serving.input_histogram import InputHistogram
from sluice_serving.json_rows import NamedColumns, RecordRows
from sluice_serving.limits import check_values, read_body_limit
from sluice_serving.metrics import LABELS, Outcome, RequestMetrics, register_histogram
from sluice_serving.model_service import check_request_id
from sluice_serving.predictor import Predictions
from sluice_serving.recorder import AnsweredRequest, PredictionRecorder
from sluice_serving.relay.bodies import parse_document, parse_form_or_document, parse_text
from sluice_serving.relay.identity import Identity
from sluice_serving.relay.sample import build_package
from sluice_serving.relay.settings import RelaySettings
from sluice_serving.relay.upstream import Reply, UpstreamError
from sluice_serving.request_id import RequestIdentity, identify_request
from sluice_serving.request_parser import RequestParser
from sluice_serving.row_subjects import Digests, SubjectFinder
from sluice_serving.segment_tagger import SegmentTagger
from sluice_serving.settings import RuntimeSettings
from sluice_serving.text import escape_line
from sluice_serving.traffic_recorder import TrafficRecorder

MAX_FIELDS = 50
_NO_ROWS = NamedColumns({})
_NO_PREDICTION = Predictions(predictions=[0.0], confidences=None)
_PLACEHOLDER = {"prediction": "`0`"}
"""Stands for a response that is judged on feedback, because the ledger joins events to rows."""
_ANY_SPELLING = {
    "default": {"omitted": True, "booleans": True, "true": ("true", "1"), "false": ("false", "0")},
    "columns": {},
}
"""The server has accepted the request, so optional fields and numbers in strings are valid."""

MAX_CAUSE_LENGTH = 500
REPEAT_SECONDS = 30.0
"""Each kind of problem is reported once in this time, which limits log lines and series."""
KEEP_SECONDS = 300.0
_CAUSE = (*LABELS, "cause")
WAITING = Gauge("sluice_relay_waiting", "Time since which the server is unavailable", _CAUSE)
PROBLEM = Gauge("sluice_relay_problem", "Time of a recent failure of the server", _CAUSE)
FAILURES = Counter("sluice_relay_failures", "Failed predictions by error code", (*LABELS, "code"))
STREAMS = Counter("sluice_relay_streams", "Streamed predictions by their end", (*LABELS, "end"))
UNREADABLE = Counter(
    "sluice_relay_unreadable_requests", "Served requests whose rows or ID were unreadable", LABELS
)
logger = logging.getLogger("mlserver.sluice")


@dataclass(slots=True)
class _Request:
    """What could be read from a request."""

    rows: RecordRows | NamedColumns
    size: int
    counts: Collection[int] = ()
    """The numbers of predictions that would fit it."""
    selected: Any = None
    """What `request.rows` has selected."""
    columns: Columns | None = None
    request_id: str = ""
    problem: str = ""
    """Why a part is missing, without any value of the request."""
    unfit: tuple[str, ...] = ()
    """The inputs whose values do not fit the sample."""


class RelayService:
    """The relay's counterpart of `ModelService`."""

    def __init__(
        self, server: RelaySettings, settings: RuntimeSettings, sample: Path | None
    ) -> None:
        """Check the spec against the sample and the example, and start recording.

        Raises:
            PackageError: An expression or the sample is invalid.
            SettingsError: The example does not fit them.
        """
        self._settings, request = settings, server.request
        self.is_judged_on_feedback = server.is_judged_on_feedback
        response = _PLACEHOLDER if self.is_judged_on_feedback else server.response
        self._reader = reader = PredictionReader(response)
        self._parse_response = parse_text if reader.reads_text else parse_document
        takes_forms = parse_form(request.example)
        self._parse_request = parse_form_or_document if takes_forms else parse_document
        self._rows = Expression("request.rows", request.rows) if request.rows else None
        self._id = Expression("request.id", request.id) if request.id else None
        self.package = package = build_package(server, reader, sample)
        self._metrics = RequestMetrics(settings.deployment, settings.revision)
        self.problems = Problems(settings, server.url)
        self.identity = Identity(server.identity, settings)
        self.limit = read_body_limit()
        self._names = [one.name for one in package.contract.input.columns] if sample else []
        self._parser = RequestParser(package.contract, package.profile, _ANY_SPELLING)
        self._fixed_rows: set[int] = set()
        """The number of predictions for a single record, such as the days of a forecast."""
        if request.example and not self.is_judged_on_feedback:
            self._check_example(request.example.encode())
        for number, probe in enumerate(server.identity.probes, 1):
            if not self._read_request(probe.encode(), {}, self.limit).counts:
                problem = f"item {number} of identity.probes is not a JSON request with rows"
                raise SettingsError(problem, code="InvalidSettings")
        histogram = InputHistogram(package.profile, package.contract)
        self._histogram = register_histogram(settings, histogram)
        self._tagger = SegmentTagger(settings, package.sample or package)
        self._subjects = SubjectFinder(find_subject_column(package), self._names)
        self._recorders: tuple[PredictionRecorder, TrafficRecorder] | None = None
        if settings.records_predictions:
            target = Target(
                deployment=settings.deployment,
                revision=settings.revision,
                classes=reader.classes,
                are_texts=reader.are_texts,
            )
            traffic = TrafficRecorder(settings, package, self._tagger, has_inputs=bool(sample))
            self._recorders = PredictionRecorder(settings, target), traffic
        for recorder in self._recorders or ():
            recorder.start()

    def read(
        self,
        identity: RequestIdentity,
        headers: Mapping[bytes, bytes],
        body: bytes,
        reply: Reply,
        most: int,
    ) -> Callable[[], None]:
        """Read a successful response, set the request's ID, and return a task that records it.

        Raises:
            BodyTooLargeError: A decompressed body exceeds `most`, which is less than `limit`.
            UpstreamError: The response is unreadable.
        """
        request = self._read_request(body, headers, most)
        answer = self._read_response(reply, request.counts, most)[1]
        identity.request_id = request.request_id or identity.request_id
        return partial(self._record, identity, request, answer, time.time())

    def record_request(self, identity: RequestIdentity) -> None:
        """Record which revision served a request, so that its feedback counts for that one."""
        if self._recorders and not identity.fallback:
            answered = AnsweredRequest(
                *(identity.request_id, identity.mirrored, _NO_PREDICTION, time.time(), {}),
                subject=identity.subject,
                row_subjects=self._subjects.find(identity, _NO_ROWS, 1),
            )
            recorder, traffic = self._recorders
            recorder.record(answered)
            traffic.record(answered, {})

    def find_error(self, reply: Reply) -> UpstreamError | None:
        """Return the error in a small successful response, which need not be JSON."""
        headers, document = dict(reply.headers), None
        with suppress(UnreadableBodyError, BodyTooLargeError):
            if len(reply.body) <= MAX_SMALL_BYTES:
                body = self._decompress(reply.body, headers, MAX_SMALL_BYTES)
                document = parse_document(body, headers)
        self.identity.note_version(headers, document)
        if type(document) is dict and document.get("error"):
            problem = f"sent an error with HTTP {reply.status}"
            return UpstreamError(problem, code="UpstreamFailed")
        return None

    def find_id(self, body: bytes, headers: Mapping[bytes, bytes]) -> str:
        """Return what `request.id` selects, or an empty string."""
        return self._read_request(body, headers, self.limit).request_id

    def count(self, outcome: Outcome | None, seconds: float) -> None:
        """Count a request. That of a tester or a fallback has no outcome."""
        self._metrics.busy_seconds.inc(seconds)
        if outcome:
            self._metrics.count(outcome, seconds)

    def describe_example(self, body: bytes, reply: Reply) -> dict[str, Any]:
        """Return the form of the response to `request.example`, for comparing revisions.

        Raises:
            UpstreamError: The response is unreadable.
        """
        counts = self._read_request(body, {}, self.limit).counts
        is_open = self._rows is None and counts == {1}
        document, answer = self._read_response(reply, () if is_open else counts, self.limit)
        self._fixed_rows = {len(answer.predictions)} - {1} if is_open else set()
        sent = json.dumps(self._parse_request(body, {}), sort_keys=True).encode()
        first = document[0] if type(document) is list and document else document
        has_fields = type(first) is dict and len(first) <= MAX_FIELDS
        return {
            "request": hashlib.sha256(sent).hexdigest()[:16],
            "rows": len(answer.predictions),
            "fields": sorted(name[:64] for name in first) if has_fields else None,
        }

    def read_probe(self, body: bytes, reply: Reply) -> Predictions:
        """Return the predictions for one of `identity.probes`, without recording them.

        Raises:
            UpstreamError: The response is unreadable.
        """
        counts = self._read_request(body, {}, self.limit).counts
        return self._read_response(reply, counts, self.limit)[1]

    def close(self) -> None:
        """Flush predictions to the spool and summaries to the ledger."""
        for recorder in self._recorders or ():
            recorder.close()

    def _check_example(self, body: bytes) -> None:
        request = self._read_request(body, {}, self.limit)
        self._read_rows(request)
        problem = request.problem or ("" if request.counts else "it is not JSON")
        values = (one for name in self._names for one in request.rows.read_column(name))
        if self._names and not problem and all(one is None for one in values):
            problem = f"its rows have none of the sample's columns {format_names(self._names)}"
        if problem:
            raise SettingsError(f"request.example is unreadable: {problem}", code="InvalidSettings")

    def _decompress(self, body: bytes, headers: Mapping[bytes, bytes], most: int) -> bytes:
        if encoding := headers.get(b"content-encoding"):
            try:
                body = decompress(body, encoding.decode("latin-1"), most)
            except BodyTooLargeError:
                if most < self.limit:
                    raise
                problem = f"the body has more than {most} bytes after decompression"
                raise UnreadableBodyError(problem, code="ResponseTooLarge") from None
            except HttpError:
                problem = "the body's content encoding is not valid gzip or deflate"
                raise UnreadableBodyError(problem, code="InvalidUpstreamResponse") from None
        return body

    def _read_response(
        self, reply: Reply, counts: Collection[int], most: int
    ) -> tuple[Any, Predictions]:
        try:
            headers = dict(reply.headers)
            document = self._parse_response(self._decompress(reply.body, headers, most), headers)
            if self.identity.has_version:
                self.identity.note_version(headers, document)
            return document, self._reader.read(document, counts)
        except UnreadableBodyError as error:
            is_guess = error.code == "WrongPredictionCount" and self._rows is None
            hint = "set request.rows if that number of rows is wrong" if is_guess else ""
            problem = f"sent an unreadable response: {error}"
            raise UpstreamError(problem, hint=hint, code=error.code) from None

    def _read_request(self, body: bytes, headers: Mapping[bytes, bytes], most: int) -> _Request:
        request = _Request(_NO_ROWS, len(body))
        try:
            body = self._decompress(body, headers, most)
            document, request.size = self._parse_request(body, headers), len(body)
            if self._id:
                _read_id(request, self._id, document)
            if self._rows:
                request.selected = self._rows.select(document)
                request.counts = (count_rows(request.selected, len(self._names)),)
            else:
                request.counts = guess_row_counts(document) | self._fixed_rows
        except UnreadableBodyError as error:
            request.problem = str(error) if self._rows or self._id else ""
        return request

    def _read_rows(self, request: _Request) -> None:
        if request.selected is None:
            return
        try:
            check_values(max(request.counts) * len(self._names))
            rows = read_rows(request.selected, self._names)
            request.rows = RecordRows(rows) if isinstance(rows, list) else NamedColumns(rows)
            if self._names:
                self._parse_columns(request)
        except UnreadableBodyError as error:
            request.problem = str(error) if self._names else request.problem
        except RejectedRequestError as error:
            request.unfit = tuple(one.field for one in error.problems if one.field in self._names)
            where = format_names(request.unfit) or error.problems[0].code
            request.problem = f"its rows do not fit the sample ({where})"

    def _parse_columns(self, request: _Request) -> None:
        columns, (count,) = self._parser.parse_columns(request.rows), request.counts
        if request.size > count * MAX_SMALL_BYTES:  # the recorders limit rows, not bytes
            request.problem = f"its rows have more than {MAX_SMALL_BYTES} bytes each"
        elif len(columns[self._names[0]]) != count:
            request.problem = "its tensors do not match their shapes"
        else:
            request.columns = columns

    def _record(
        self, identity: RequestIdentity, request: _Request, answer: Predictions, at: float
    ) -> None:
        if identity.fallback or not answer.predictions:
            return
        self._read_rows(request)
        if request.columns is not None:
            self._histogram.add(request.columns, copy=False)
        self._store(identity, request, answer, at)
        if request.problem:
            self.problems.count_unreadable_request(request.problem)

    def _store(
        self, identity: RequestIdentity, request: _Request, answer: Predictions, at: float
    ) -> None:
        if self._recorders is None:
            return
        recorder, traffic = self._recorders
        rows, columns = len(answer.predictions), request.columns
        mirrored = identity.mirrored or self._settings.mirrored
        # Without columns, the tagger reads the values as they were sent.
        tags = self._tagger.tag(request.rows, {"": np.empty(rows)} if columns is None else columns)
        answered = AnsweredRequest(
            *(identity.request_id, mirrored, answer, at, tags),
            subject=identity.subject,
            row_subjects=self._find_subjects(identity, request, rows),
        )
        recorder.record(answered)
        if mirrored:
            if columns is not None:
                traffic.record_mirrored(answered, columns)
            return
        if columns is not None:
            traffic.record(answered, columns, None, traffic.inputs.read_extras(request.rows))
        elif self._names:
            traffic.record_refusal(rows, request.unfit, at)
        else:
            traffic.record(answered, {})

    def _find_subjects(
        self, identity: RequestIdentity, request: _Request, rows: int
    ) -> Digests | None:
        try:
            return self._subjects.find(identity, request.rows, rows)
        except RejectedRequestError:
            request.problem = "request.rows lacks its subject column, which `sluice erase` needs"
            identity.subject_column = ""
            return self._subjects.find(identity, request.rows, rows)


def _read_id(request: _Request, expression: Expression, document: Any) -> None:
    with suppress(UnreadableBodyError, RejectedRequestError):
        found = expression.select(document)
        if type(found) in {str, int, float} and not has_lost_digits(found) and found != "":
            text = identify_request(canonical_text(found), {}).request_id
            check_request_id(text, "id")
            request.request_id = text
            return
    request.problem = f"{expression.name} selects no valid ID, so x-request-id is used"


class Problems:
    """The problems of the only revision in this process."""

    def __init__(self, settings: RuntimeSettings, url: str) -> None:
        self.waiting = f"{url} has not responded yet"
        """Why the server is not ready, or no longer accepts connections."""
        self.latest = ""
        """The cause of a recent failure."""
        self._labels, self._url = (settings.deployment, settings.revision), url
        self._unreadable = UNREADABLE.labels(*self._labels)
        self._reported: dict[str, float] = {}
        self._failed_at = -inf

    def set_waiting(self, problem: str) -> None:
        """Report why the server is unavailable, or with an empty string that it is available."""
        if (cause := problem and self._describe(problem)) != self.waiting:
            self.waiting = cause
            self._publish(WAITING, cause)

    def count_failure(self, error: UpstreamError) -> None:
        """Count a request for predictions that has none."""
        FAILURES.labels(*self._labels, error.code).inc()
        # The mistake of one caller must not hide why the server fails.
        if error.code != "UpstreamRejected" or not self.latest:
            self.report(error)

    def count_stream(self, end: str) -> None:
        """Count a streamed response that was `complete`, `failed` or `abandoned`."""
        STREAMS.labels(*self._labels, end).inc()

    def report(self, error: UpstreamError) -> None:
        """Publish the cause of a failure."""
        self._failed_at = time.monotonic()
        if self._is_due(error.code):
            self.latest = self._describe(str(error))
            self._publish(PROBLEM, self.latest)

    def count_unreadable_request(self, problem: str) -> None:
        """Count a request that was recorded without its inputs, subjects or own ID."""
        self._unreadable.inc()
        if self._is_due("request"):
            cause = escape_line(problem[:MAX_CAUSE_LENGTH])
            logger.warning("A request was served, but is partly unreadable: %s", cause)

    def expire(self) -> None:
        """Forget a failure that has not recurred."""
        if self.latest and time.monotonic() - self._failed_at > KEEP_SECONDS:
            self.latest = ""
            self._publish(PROBLEM, "")

    def _describe(self, problem: str) -> str:
        return escape_line(f"{self._url} {problem[:MAX_CAUSE_LENGTH]}")[:MAX_CAUSE_LENGTH]

    def _is_due(self, kind: str) -> bool:
        if is_due := time.monotonic() - self._reported.get(kind, -inf) > REPEAT_SECONDS:
            self._reported[kind] = time.monotonic()
        return is_due

    def _publish(self, gauge: Gauge, cause: str) -> None:
        gauge.clear()
        if cause:
            gauge.labels(*self._labels, cause).set_to_current_time()
            logger.warning("%s", cause)
