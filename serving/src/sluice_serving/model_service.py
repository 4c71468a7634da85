"""What a loaded model needs to answer requests; nothing here knows MLServer's life cycle."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self
from unicodedata import category

from mlserver.types import InferenceRequest, InferenceResponse
from sluice_package.contract import Contract
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.package import ModelPackage

from sluice_serving.column_parser import Array
from sluice_serving.errors import (
    FailedModelError,
    RefusedPackageError,
    RejectedRequestError,
    RequestProblem,
)
from sluice_serving.input_histogram import InputHistogram
from sluice_serving.metrics import RequestMetrics, register_histogram
from sluice_serving.model_loader import format_exception, format_versions, load_model
from sluice_serving.predictor import Predictions, Predictor
from sluice_serving.recorder import AnsweredRequest, PredictionRecorder
from sluice_serving.request_id import REQUEST_ID_HEADER, RequestIdentity, identify_request
from sluice_serving.request_parser import RequestParser, to_frame
from sluice_serving.response import build_parameters, build_response
from sluice_serving.settings import RuntimeSettings
from sluice_serving.text import format_value
from sluice_serving.traffic_recorder import TrafficRecorder

MAX_ID_BYTES = 512
"""What each ledger can keep as a key."""
_UNSAFE_CATEGORIES = frozenset({"Cc", "Cs", "Zl", "Zp"})
"""Control characters, half pairs, separators of lines and paragraphs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelService:
    """One revision, ready to answer."""

    settings: RuntimeSettings
    digest: str
    """Of the package that was verified."""
    contract: Contract
    parser: RequestParser
    predictor: Predictor
    metrics: RequestMetrics
    histogram: InputHistogram
    recorder: PredictionRecorder | None
    traffic: TrafficRecorder | None = None

    @classmethod
    def from_package(cls, folder: Path, settings: RuntimeSettings) -> Self:
        """Verify the package, then unpickle its model, then begin to record.

        Raises:
            PackageError: The package is not what was sealed or asked for.
            RefusedPackageError: It cannot be served here.
        """
        package = ModelPackage.open(folder, expect_digest=settings.digest or None)
        contract = package.contract
        predictor = Predictor(load_model(package), contract)
        parser = RequestParser(contract, package.profile)
        require_working_model(package, parser, predictor)
        target = predictor.build_target(settings.deployment, settings.revision)
        recorder, traffic = None, None
        if settings.records_predictions:
            recorder = PredictionRecorder(settings, target)
            traffic = TrafficRecorder(settings, package)
            traffic.start()
            recorder.start()
        return cls(
            settings=settings,
            digest=package.digest,
            contract=contract,
            parser=parser,
            predictor=predictor,
            metrics=RequestMetrics(settings.deployment, settings.revision),
            histogram=register_histogram(settings, InputHistogram(package.profile, contract)),
            recorder=recorder,
            traffic=traffic,
        )

    def handle(self, request: InferenceRequest, model_name: str) -> InferenceResponse:
        """Answer a request and record the answer; sets the id of the request.

        Raises:
            RejectedRequestError: The request does not fit the contract.
            FailedModelError: The model gave no answer.
        """
        identity = identify_request(request.id, _read_headers(request))
        check_request_id(
            identity.request_id, REQUEST_ID_HEADER if identity.request_id != request.id else "id"
        )
        request.id = identity.request_id
        answer = self._predict(request, identity)
        response = build_response(answer, model_name, self.predictor.datatype)
        response.outputs = _select_outputs(response.outputs, request.outputs)
        response.parameters = build_parameters(revision=self.settings.revision, digest=self.digest)
        return response

    def close(self) -> None:
        """Bring predictions to the spool, and summaries to the ledger."""
        for recorder in (self.recorder, self.traffic):
            if recorder is not None:
                recorder.close()

    def _predict(self, request: InferenceRequest, identity: RequestIdentity) -> Predictions:
        mirrored = identity.mirrored or self.settings.mirrored
        traffic = None if mirrored else self.traffic
        columns = self._parse(request, traffic)
        self.histogram.add(columns)
        # a model may change its input
        asked = {name: values.copy() for name, values in columns.items()} if traffic else {}
        answer = self.predictor.predict(to_frame(columns))
        answered = AnsweredRequest(identity.request_id, mirrored, answer, at=time.time())
        if self.recorder is not None:
            self.recorder.record(answered)
        if traffic is not None:
            traffic.record(answered, asked)
        return answer

    def _parse(
        self, request: InferenceRequest, traffic: TrafficRecorder | None
    ) -> dict[str, Array]:
        try:
            return self.parser.parse_columns(request.inputs)
        except RejectedRequestError as rejected:
            if traffic is not None:
                fields = (problem.field for problem in rejected.problems)
                traffic.record_refusal(self.parser.count_rows(request.inputs), fields, time.time())
            raise


def require_working_model(
    package: ModelPackage, parser: RequestParser, predictor: Predictor
) -> None:
    """Make sure that the model answers at least one of the package's examples.

    Raises:
        RefusedPackageError: It fails on each; the message has what it raised at first.
    """
    failures = []
    for turn in range(MAX_EXAMPLES):
        inputs = build_example_inputs(package.contract, package.profile, turn)
        try:
            request = InferenceRequest.model_validate({"inputs": inputs})
            predictor.predict(to_frame(parser.parse_columns(request.inputs)))
        except FailedModelError as failed:
            failures.append(failed)
        except RejectedRequestError:
            continue  # an example that the contract refuses says nothing of the model
        else:
            return
    if failures:
        raised = failures[0].__cause__ or failures[0]
        raise RefusedPackageError(
            f"{package.folder}: the model loads, but answers no request:"
            f" {format_exception(raised)}; {format_versions(package)}"
        ) from raised


def check_request_id(request_id: str, field: str) -> None:
    """Make sure that an id can stand in a line of a log and in every ledger.

    Raises:
        RejectedRequestError: It cannot; the message names the field that it came in.
    """
    bad = next((one for one in request_id if category(one) in _UNSAFE_CATEGORIES), None)
    if bad is not None:
        text = f"has the character {format_value(bad)}; send an id without control characters"
        raise RejectedRequestError([RequestProblem(field=field, text=text)])
    length = len(request_id.encode())
    if length > MAX_ID_BYTES:
        text = f"has {length} bytes in UTF-8; send at most {MAX_ID_BYTES}"
        raise RejectedRequestError([RequestProblem(field=field, text=text)])


def _select_outputs(outputs: list[Any], asked: Sequence[Any] | None) -> list[Any]:
    """The outputs that the caller named; all, where none of the names is one of this model's.

    Another revision may have an output that this one lacks, so no name is refused.
    """
    names = {one.name for one in asked or ()}
    return [output for output in outputs if output.name in names] or outputs


def _read_headers(request: InferenceRequest) -> Mapping[str, Any]:
    headers: Mapping[str, Any] = (request.parameters and request.parameters.headers) or {}
    sent = headers.get(REQUEST_ID_HEADER)
    return headers if sent is None else {**headers, REQUEST_ID_HEADER: _decode_utf_8(str(sent))}


def _decode_utf_8(text: str) -> str:
    """Headers are read as Latin-1, whatever a client has written."""
    try:
        return text if text.isascii() else text.encode("latin-1").decode()
    except UnicodeError:
        return text
