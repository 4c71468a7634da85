"""Request handling for a loaded model, independent of its server."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Self
from unicodedata import category

from sluice_package.contract import Contract
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.extreme_values import ExtremeValueFinder
from sluice_package.objective import Objective, read_objective
from sluice_package.package import ModelPackage
from sluice_package.portable.columns import Columns, count_rows
from sluice_package.predictor import BasePredictor
from sluice_package.subjects import find_subject_column

from sluice_serving.errors import (
    FailedModelError,
    MissedDeadlineError,
    RefusedPackageError,
    RejectedRequestError,
    RequestProblem,
)
from sluice_serving.feature_lookup import CompletedInputs, FeatureLookup
from sluice_serving.input_histogram import InputHistogram
from sluice_serving.input_recorder import Extras
from sluice_serving.messages import Request, Response
from sluice_serving.metrics import RequestMetrics, register_histogram
from sluice_serving.model_loader import format_exception, format_versions
from sluice_serving.output_guard import OUTPUTS_HEADER, OutputGuard
from sluice_serving.predictor import (
    Predictions,
    build_target,
    load_predictor,
    predict_columns,
)
from sluice_serving.recorder import AnsweredRequest, PredictionRecorder
from sluice_serving.request_id import (
    DEADLINE_HEADER,
    FALLBACK_HEADER,
    PREVIEW,
    REQUEST_ID_HEADER,
    RequestIdentity,
    identify_request,
)
from sluice_serving.request_parser import RequestParser
from sluice_serving.response import build_output, build_outputs, build_parameters
from sluice_serving.row_subjects import SubjectFinder
from sluice_serving.segment_tagger import SegmentTagger
from sluice_serving.served_features import UNKNOWN_ENTITY, ServedFeatures
from sluice_serving.settings import RuntimeSettings
from sluice_serving.tensors import validate_v2
from sluice_serving.text import format_value
from sluice_serving.traffic_recorder import TrafficRecorder

MAX_ID_BYTES = 512
"""The longest request ID that every ledger backend can store as a key."""
_UNSAFE_CATEGORIES = frozenset({"Cc", "Cs", "Zl", "Zp"})
"""Control characters, surrogates, and line and paragraph separators."""


class PredictedRows(NamedTuple):
    """The validated inputs of a request and their predictions."""

    columns: Columns
    answer: Predictions
    segments: dict[str, list[str]] | None = None
    features: ServedFeatures | None = None
    """The inputs that were looked up, or None if the model has no views."""
    subjects: list[str | None] | None = None
    extras: Extras | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelService:
    """A loaded revision that is ready to serve requests."""

    settings: RuntimeSettings
    digest: str
    """The digest of the verified package."""
    objective: Objective
    contract: Contract
    """The contract for clients, whose inputs exclude the features that are looked up."""
    parser: RequestParser
    predictor: BasePredictor
    extremes: ExtremeValueFinder
    guard: OutputGuard
    metrics: RequestMetrics
    histogram: InputHistogram
    tagger: SegmentTagger
    subjects: SubjectFinder
    recorder: PredictionRecorder | None
    traffic: TrafficRecorder | None = None
    lookup: FeatureLookup | None = None
    """None if the model has no feature views."""
    example: Sequence[dict[str, Any]] = ()
    """The inputs of a V2 request that the model has predicted. Empty if none is known."""

    @classmethod
    def from_package(cls, folder: Path, settings: RuntimeSettings) -> Self:
        """Verify the package, load its model and start recording.

        Raises:
            PackageError: The package was modified or has an unexpected digest.
            RefusedPackageError: The package cannot be served here.
        """
        package = ModelPackage.open(folder, expect_digest=settings.digest or None)
        contract = package.contract
        lookup = FeatureLookup(package, package.views, settings) if package.views else None
        predictor = load_predictor(package, compiled=settings.compiled)
        parser = RequestParser(contract, package.profile, package.spellings)
        example = find_working_example(package, parser, predictor)
        if lookup is not None:
            parser = RequestParser(package.request_contract, package.profile, package.spellings)
            example = example and _replace_features_with_keys(package, example)
        target = build_target(predictor, contract, settings.deployment, settings.revision)
        tagger = SegmentTagger(settings, package)
        recorder, traffic = None, None
        if settings.records_predictions:
            recorder = PredictionRecorder(settings, target)
            traffic = TrafficRecorder(settings, package, tagger)
            traffic.start()
            recorder.start()
        return cls(
            settings=settings,
            digest=package.digest,
            objective=read_objective(package).model_copy(
                update={"has_probabilities": predictor.has_confidence}
            ),
            contract=package.request_contract,
            parser=parser,
            predictor=predictor,
            extremes=ExtremeValueFinder(contract.input, package.profile),
            guard=OutputGuard(package, predictor, settings.deployment, settings.revision),
            metrics=RequestMetrics(settings.deployment, settings.revision),
            histogram=register_histogram(settings, InputHistogram(package.profile, contract)),
            tagger=tagger,
            subjects=SubjectFinder(
                find_subject_column(package),
                [column.name for column in package.request_contract.input.columns],
                package.spellings,
            ),
            recorder=recorder,
            traffic=traffic,
            lookup=lookup,
            example=example,
        )

    @property
    def is_compiled(self) -> bool:
        """Whether the model runs in ONNX Runtime, without any code from the package."""
        return self.predictor.engine == "onnx"

    def handle(self, request: Request) -> Response:
        """Set the request's ID, run the model, record the result and return the response.

        Raises:
            RejectedRequestError: The request violates the contract.
            FailedModelError: The prediction failed.
        """
        identity = read_identity(request)
        return self.respond(request, identity, self.predict(request, identity))

    def read_inputs(self, request: Request, identity: RequestIdentity) -> CompletedInputs:
        """Validate the request and look up its features, if any. This may wait for the store.

        Raises:
            RejectedRequestError: The request or a feature violates the contract.
            FeaturesUnavailableError: The online store cannot supply the features.
        """
        try:
            sent = self.parser.parse_columns(request.inputs)
            if self.lookup is None:
                return CompletedInputs(sent)
            return self.lookup.complete(request.inputs, sent)
        except RejectedRequestError as error:
            self._record_refusal(request, identity, error.problems)
            raise

    def predict(
        self,
        request: Request,
        identity: RequestIdentity,
        inputs: CompletedInputs | None = None,
    ) -> PredictedRows:
        """Run the model without recording its predictions. This may be slow or hang.

        Args:
            request: The request.
            identity: Its ID and the gateway's headers.
            inputs: The result of `read_inputs`, if the caller already has it.

        Raises:
            RejectedRequestError: The request violates the contract, or has an extreme value that
                the model cannot predict.
            FailedModelError: The prediction failed.
        """
        columns, features = inputs or self.read_inputs(request, identity)
        _check_deadline(identity)
        segments, subjects = None, None
        if not identity.fallback:
            subjects = self.subjects.find(identity, request.inputs, count_rows(columns))
            self.histogram.add(columns, copy=False)
            if self.recorder:
                segments = self.tagger.tag(request.inputs, columns, mirrored=identity.mirrored)
        try:
            answer = predict_columns(self.predictor, columns)
        except FailedModelError as error:
            if (problem := self.find_extreme_value(columns, error)) is None:
                is_anonymous = not (identity.subject or subjects or features)
                self.record_failure(
                    columns, error, is_anonymous=is_anonymous and not identity.fallback
                )
                raise
            self._record_refusal(request, identity, [problem])
            raise RejectedRequestError([problem]) from None
        extras = self.traffic.inputs.read_extras(request.inputs) if self.traffic else None
        return PredictedRows(columns, answer, segments, features, subjects, extras)

    def find_extreme_value(self, columns: Columns, error: Exception) -> RequestProblem | None:
        """Return the value that caused a failed prediction, or None if the model is at fault."""
        if isinstance(error.__cause__, MemoryError):  # more calls could end the process
            return None
        return self.extremes.find(columns, self._can_predict)

    def record_failure(self, columns: Columns, error: Exception, *, is_anonymous: bool) -> None:
        """Report a failed prediction to the ledger, with the unseen value that has caused it."""
        if self.traffic and not isinstance(error.__cause__, MemoryError):
            find = self.extremes.find_unseen
            self.traffic.record_failure(
                lambda: find(columns, self._can_predict, is_anonymous=is_anonymous)
            )

    def respond(self, request: Request, identity: RequestIdentity, rows: PredictedRows) -> Response:
        """Record the unmodified predictions, and build the response.

        Raises:
            MissedDeadlineError: The gateway's deadline has passed.
        """
        _check_deadline(identity)
        answer, marks, problem, tags = rows.answer, [], "", rows.segments
        if spec := request.headers.get(OUTPUTS_HEADER):
            checked = self.guard.check(answer, spec, counted=not identity.fallback)
            answer, problem = checked.answer, checked.problem
            marks = [build_output(mark, "BOOL", values) for mark, values in checked.marks.items()]
            if replacements := checked.tag_replacements():
                tags = (tags or {}) | replacements
        if not identity.fallback:
            self._record(identity, rows, tags)
        outputs = build_outputs(answer, self.predictor.datatype, request.outputs)
        if request.outputs:  # an unknown name is no error, because another revision may have it
            outputs = [one for one in outputs if one.name in request.outputs] or outputs
        lookup = {}
        if rows.features is not None:
            marks.append(build_output(UNKNOWN_ENTITY, "BOOL", rows.features.mark_unknown()))
            lookup = rows.features.describe()
        parameters = build_parameters(
            revision=self.settings.revision,
            digest=self.digest,
            fallback=identity.fallback.removeprefix(PREVIEW),
            outputs_problem=problem,
            **lookup,
        )
        return Response(str(identity.request_id), outputs + marks, parameters)

    def close(self) -> None:
        """Flush predictions to the spool and summaries to the ledger."""
        for recorder in (self.recorder, self.traffic):
            if recorder is not None:
                recorder.close()
        if self.lookup is not None:
            self.lookup.close()

    def _can_predict(self, columns: Columns) -> bool:
        try:
            predict_columns(self.predictor, columns)
        except FailedModelError:
            return False
        return True

    def _record_refusal(
        self, request: Request, identity: RequestIdentity, problems: Sequence[RequestProblem]
    ) -> None:
        if (traffic := self._select_traffic(identity)) is not None:
            fields = (problem.field for problem in problems)
            traffic.record_refusal(self.parser.count_rows(request.inputs), fields, time.time())

    def _record(
        self, identity: RequestIdentity, rows: PredictedRows, tags: dict[str, list[str]] | None
    ) -> None:
        mirrored = identity.mirrored or self.settings.mirrored
        answered = AnsweredRequest(
            *(identity.request_id, mirrored, rows.answer, time.time(), tags),
            subject=identity.subject,
            row_subjects=rows.subjects,
        )
        if self.recorder is not None:
            self.recorder.record(answered)
        if (traffic := self._select_traffic(identity)) is not None:
            traffic.record(answered, rows.columns, rows.features, rows.extras)
        elif mirrored and self.traffic:
            self.traffic.record_mirrored(answered, rows.columns, rows.features)
        if rows.features and self.traffic and self.traffic.features:
            self.traffic.features.record(answered, rows.features)

    def _select_traffic(self, identity: RequestIdentity) -> TrafficRecorder | None:
        """Return the traffic recorder, or None for mirrored and fallback requests."""
        is_foreign = identity.mirrored or self.settings.mirrored or identity.fallback
        return None if is_foreign else self.traffic


def find_working_example(
    package: ModelPackage, parser: RequestParser, predictor: BasePredictor
) -> list[dict[str, Any]]:
    """Return the first example that the model can predict, or none if all violate the contract.

    Raises:
        RefusedPackageError: All examples fail. The message includes the first error.
    """
    failures = []
    for turn in range(MAX_EXAMPLES):
        inputs = build_example_inputs(package.contract, package.profile, turn)
        try:
            predict_columns(predictor, parser.parse_columns(validate_v2({"inputs": inputs})))
        except FailedModelError as error:
            failures.append(error)
        except RejectedRequestError:
            continue  # an example that violates the contract does not test the model
        else:
            return inputs
    if failures:
        raised = failures[0].__cause__ or failures[0]
        raise RefusedPackageError(
            f"{package.folder}: the model loads, but fails on every example request:"
            f" {format_exception(raised)}; {format_versions(package)}",
            code="WarmUpFailed",
        ) from raised
    return []


def _replace_features_with_keys(
    package: ModelPackage, example: Sequence[dict[str, Any]]
) -> list[dict[str, Any]]:
    working = {tensor["name"]: tensor for tensor in example}
    sent = build_example_inputs(package.request_contract, package.profile)
    return [working.get(tensor["name"], tensor) for tensor in sent]


def read_identity(request: Request) -> RequestIdentity:
    """Return the identity of a request, and set its ID.

    Raises:
        RejectedRequestError: The ID cannot be stored.
    """
    identity = identify_request(request.id, request.headers)
    check_request_id(
        identity.request_id, REQUEST_ID_HEADER if identity.request_id != request.id else "id"
    )
    request.id = identity.request_id
    return identity


def _check_deadline(identity: RequestIdentity) -> None:
    if identity.deadline is not None and (late := time.time() - identity.deadline) > 0:
        raise MissedDeadlineError(late)


def check_request_id(request_id: str, field: str) -> None:
    """Check that an ID is safe for a log line and for every ledger backend.

    Raises:
        RejectedRequestError: The ID is unsafe or too long. The message names its field.
    """
    if not request_id.isprintable() and (
        bad := next((one for one in request_id if category(one) in _UNSAFE_CATEGORIES), None)
    ):
        text = f"has the character {format_value(bad)}; send an ID without control characters"
        raise RejectedRequestError(
            [RequestProblem(field=field, text=text, code="InvalidRequestId")]
        )
    length = len(request_id.encode())
    if length > MAX_ID_BYTES:
        text = f"has {length} bytes in UTF-8; send at most {MAX_ID_BYTES}"
        raise RejectedRequestError(
            [RequestProblem(field=field, text=text, code="RequestIdTooLong")]
        )


def drop_gateway_headers(request: Request) -> None:
    """Remove gateway headers, which a direct client could use to cause or hide failures."""
    trusted = {DEADLINE_HEADER, FALLBACK_HEADER, OUTPUTS_HEADER}
    request.headers = {name: one for name, one in request.headers.items() if name not in trusted}
