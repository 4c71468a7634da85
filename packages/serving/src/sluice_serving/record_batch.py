"""Scores a micro-batch of stream records, each of which succeeds or fails on its own.

The predictions are not sent to the ledger from here, because only the scorer knows which of them it
has delivered.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from math import ceil
from typing import Any, NamedTuple, TypeVar

from sluice_base.labels import FALSE, TRUE
from sluice_ledger.records import canonical_text
from sluice_ledger.segments import REPLACED_KEY
from sluice_package.portable.columns import Columns, count_rows
from sluice_package.portable.fields import fill_absent
from sluice_package.portable.spelling import Spelling
from sluice_package.portable.table_parser import TableParser
from sluice_package.schema import Column, ColumnType

from sluice_serving.errors import (
    FailedModelError,
    FeaturesUnavailableError,
    RejectedRequestError,
    RequestProblem,
    format_problems,
)
from sluice_serving.feature_lookup import CompletedInputs
from sluice_serving.json_rows import RecordRows
from sluice_serving.limits import check_rows
from sluice_serving.metrics import Outcome
from sluice_serving.model_service import ModelService, PredictedRows
from sluice_serving.output_guard import CheckedAnswer
from sluice_serving.predictor import Predictions, predict_columns
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.request_parser import Inputs
from sluice_serving.response import CONFIDENCE, LOWER, PREDICTION, UPPER
from sluice_serving.served_features import UNKNOWN_ENTITY
from sluice_serving.tensors import validate_v2

FAN_OUT = 8
"""Rows that fail together are tried again in this many parts. Two would take twice as many calls
if every row is invalid, as after a schema change."""
Result = TypeVar("Result")

_PLAIN = Spelling(true=TRUE, false=FALSE)
"""The spelling for a package that records none."""


@dataclass(slots=True)
class StreamRows(RecordRows):
    """The records of a micro-batch.

    Their fields are read as training reads them from the same topic. A client writes a request for
    the model, but a producer does not write its records for it. They omit optional fields and hold
    decimals as text, even if the training source did not.
    """

    columns: Sequence[Column]
    """The inputs of the model."""

    def parse(self, table: TableParser, names: Sequence[str]) -> Columns:
        """Validate the inputs. An absent field is a missing value if its column allows one."""
        values, problems, sent = {}, [], self.find_values(names)
        for column in self.columns:
            kinds = set(map(type, found := sent[column.name]))
            if object in kinds:
                if not column.nullable:
                    text, code = "is missing", "MissingField"
                    problems.append(RequestProblem(field=column.name, text=text, code=code))
                    continue
                found = fill_absent(found)
            values[column.name] = (
                found if table.has_spellings else [_read_plain(one, column) for one in found]
            )
        return table.parse_known(values, problems)


def _read_plain(value: Any, column: Column) -> Any:
    if type(value) is not str:
        return _PLAIN.read(value, column.type) if column.type is ColumnType.STRING else value
    if not value.strip():
        return None if column.nullable else value
    if column.type in {ColumnType.STRING, ColumnType.TIMESTAMP}:
        return value
    is_decimal = column.type is ColumnType.INTEGER and "." in value  # such as 3.000
    return _PLAIN.read(value, ColumnType.FLOAT if is_decimal else column.type)


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordBatch:
    """The records for one revision. Without records, it is a health check."""

    records: list[dict[str, Any]]
    ids: list[str]
    subjects: list[str | None]
    """The digest of each record's user."""
    mirrored: bool = False
    outputs: str = ""
    """`spec.outputs` as JSON."""

    def __post_init__(self) -> None:
        if {type(self.records), type(self.ids), type(self.subjects)} != {list}:
            raise ValueError("records, ids and subjects must be lists")
        texts = (self.outputs, *self.ids, *(one for one in self.subjects if one is not None))
        if set(map(type, texts)) != {str} or type(self.mirrored) is not bool:
            raise ValueError("ids, subjects and outputs must be strings, and mirrored a boolean")
        check_rows(len(self.records))
        if not len(self.records) == len(self.ids) == len(self.subjects):
            raise ValueError("records, ids and subjects differ in length")
        if not {dict}.issuperset(map(type, self.records)):
            raise ValueError("a record is not an object")


class RowProblem(NamedTuple):
    """Why a record has no prediction."""

    row: int
    outcome: Outcome
    code: str
    reason: str
    error: Exception


@dataclass(slots=True)
class ScoredBatch:
    """A row without a prediction or problem was not reached in time, and must be sent again."""

    parts: list[tuple[Sequence[int], PredictedRows]] = field(default_factory=list)
    problems: list[RowProblem] = field(default_factory=list)
    seconds: float = 0.0
    """The time from arrival to the last prediction."""


class BatchScorer:
    """Predicts one batch. It has no side effects, because its thread may be abandoned."""

    def __init__(self, service: ModelService, batch: RecordBatch, seconds: float) -> None:
        """Search for bad records for about `seconds` at most."""
        self._service, self._batch = service, batch
        self._deadline = time.monotonic() + seconds
        self._scored = ScoredBatch()
        self._is_model_checked = False

    def score(self) -> ScoredBatch:
        """Return a prediction or a problem for each row that was reached.

        Raises:
            FailedModelError: The online store is unavailable, or the model fails on its own
                example. No record is to blame for either.
        """
        rows: Sequence[int] = range(len(self._batch.records))
        if not rows:
            self._check_model()
            return self._scored
        valid = list(self._isolate(rows, self._read))
        if len(valid) == 1:
            rows, inputs = valid[0]
        else:  # validation is cheap, but every call of the model has a fixed cost
            rows, inputs = [row for part, _ in valid for row in part], None

        def predict(part: Sequence[int]) -> PredictedRows:
            columns, features = (inputs if part is rows else None) or self._read(part)
            answer = self._predict(columns)
            records = self._select(part)
            segments = self._service.tagger.tag(records, columns, mirrored=self._batch.mirrored)
            subjects = self._service.subjects.find_default(records, len(part))
            traffic = self._service.traffic
            extras = traffic.inputs.read_extras(records) if traffic else None
            return PredictedRows(columns, answer, segments, features, subjects, extras)

        for part in self._isolate(rows, predict) if rows else ():
            self._scored.parts.append(part)  # as they come, because they count as progress
        if any(one.outcome is Outcome.FAILED for one in self._scored.problems):
            self._check_model()  # an outage may have begun during the search
        return self._scored

    def _isolate(
        self, rows: Sequence[int], call: Callable[[Sequence[int]], Result]
    ) -> Iterator[tuple[Sequence[int], Result]]:
        """Yield the parts on which the call succeeds, and note the single rows where it fails."""
        try:
            result = call(rows)
        except FeaturesUnavailableError:
            raise
        except Exception as error:  # noqa: BLE001 - no record may block its partition
            if not (self._is_model_checked or isinstance(error, RejectedRequestError)):
                self._check_model()
            if len(rows) == 1:
                self._scored.problems.append(_describe_problem(rows[0], error))
                return
        else:
            yield rows, result
            return
        size = ceil(len(rows) / FAN_OUT)
        for start in range(0, len(rows), size):
            has_progress = self._scored.parts or self._scored.problems
            if has_progress and time.monotonic() > self._deadline:
                return
            yield from self._isolate(rows[start : start + size], call)

    def _predict(self, columns: Columns) -> Predictions:
        """Diagnose a failure only once `_isolate` has narrowed it down to one record."""
        try:
            return predict_columns(self._service.predictor, columns)
        except FailedModelError as error:
            is_single = count_rows(columns) == 1
            if is_single and (problem := self._service.find_extreme_value(columns, error)):
                raise RejectedRequestError([problem]) from None
            if is_single:
                self._service.record_failure(columns, error, is_anonymous=False)
            raise

    def _select(self, rows: Sequence[int]) -> StreamRows:
        return StreamRows(_pick(self._batch.records, rows), self._service.contract.input.columns)

    def _read(self, rows: Sequence[int]) -> CompletedInputs:
        return self._complete(self._select(rows))

    def _complete(self, inputs: Inputs) -> CompletedInputs:
        sent, lookup = self._service.parser.parse_columns(inputs), self._service.lookup
        return CompletedInputs(sent) if lookup is None else lookup.complete(inputs, sent)

    def _check_model(self) -> None:
        """Predict the example that worked at startup. If it fails too, the model is broken."""
        if not self._service.example:
            return
        inputs = validate_v2({"inputs": self._service.example})
        try:
            columns = self._complete(inputs).columns
        except RejectedRequestError:
            pass  # the store does not have the example's key
        else:
            predict_columns(self._service.predictor, columns)
        self._is_model_checked = True


def _describe_problem(row: int, error: Exception) -> RowProblem:
    if isinstance(error, RejectedRequestError):
        problems = [replace(one, row=None) for one in error.problems]
        reason = format_problems(problems)
        return RowProblem(row, Outcome.REJECTED, problems[0].code, reason, error)
    if isinstance(error, FailedModelError):
        return RowProblem(row, Outcome.FAILED, error.code, str(error), error)
    reason = f"the model server raised {type(error).__name__}"
    return RowProblem(row, Outcome.FAILED, "ModelRaised", reason, error)


def record_traffic(service: ModelService, batch: RecordBatch, scored: ScoredBatch) -> None:
    """Pass the rows to the monitor and the feature log, as for requests."""
    now, traffic = time.time(), service.traffic
    mirrored = batch.mirrored or service.settings.mirrored
    for rows, predicted in scored.parts:
        service.histogram.add(predicted.columns, copy=False)
        if traffic is None:
            continue
        records = (_pick(batch.ids, rows), _pick(batch.subjects, rows))
        answered = AnsweredRequest(
            "", mirrored, predicted.answer, now, records=records, row_subjects=predicted.subjects
        )
        if mirrored:
            traffic.record_mirrored(answered, predicted.columns, predicted.features)
        else:
            traffic.record(answered, predicted.columns, predicted.features, predicted.extras)
        if predicted.features and traffic.features:
            traffic.features.record(answered, predicted.features)
    for *_, error in scored.problems:
        if traffic is not None and not mirrored and isinstance(error, RejectedRequestError):
            traffic.record_refusal(1, (one.field for one in error.problems), now)


def build_document(service: ModelService, batch: RecordBatch, scored: ScoredBatch) -> Any:
    """Return the response. `outputs` is for the client, and `recorded` is for the ledger."""
    rows, replaced = list[int](), list[str]()
    outputs, recorded, segments = (defaultdict[str, list[Any]](list) for _ in range(3))
    for part, predicted in scored.parts:
        rows += part
        answer = predicted.answer
        texts = {value: canonical_text(value) for value in set(answer.predictions)}
        recorded[PREDICTION] += map(texts.__getitem__, answer.predictions)
        recorded[CONFIDENCE] += answer.confidences or [None] * len(part)
        if service.subjects.default:
            recorded["subject"] += predicted.subjects or [None] * len(part)
        checked = (
            service.guard.check(answer, batch.outputs)
            if batch.outputs
            else CheckedAnswer(answer=answer)
        )
        replaced += checked.tag_replacements().get(REPLACED_KEY) or [""] * len(part)
        for name, values in _list_outputs(service, checked, predicted).items():
            outputs[name] += values
        for key, names in (predicted.segments or {}).items():
            segments[key] += names
    if any(replaced):
        segments[REPLACED_KEY] = replaced
    return {
        "revision": service.settings.revision,
        "rows": rows,
        "outputs": outputs,
        "recorded": recorded,
        # The segment policy may have changed between two parts.
        "segments": {key: names for key, names in segments.items() if len(names) == len(rows)},
        "problems": [problem[:4] for problem in scored.problems],
        "seconds": scored.seconds,
    }


def _list_outputs(
    service: ModelService, checked: CheckedAnswer, predicted: PredictedRows
) -> dict[str, list[Any]]:
    answer = checked.answer
    is_text = service.predictor.datatype == "BYTES"
    outputs: dict[str, list[Any] | None] = {
        PREDICTION: list(map(str, answer.predictions)) if is_text else answer.predictions,
        CONFIDENCE: answer.confidences,
        LOWER: answer.lower,
        UPPER: answer.upper,
        **checked.marks,
        UNKNOWN_ENTITY: predicted.features.mark_unknown() if predicted.features else None,
    }
    return {name: values for name, values in outputs.items() if values is not None}


def _pick(values: list[Result], rows: Sequence[int]) -> list[Result]:
    return values if len(rows) == len(values) else [values[row] for row in rows]
