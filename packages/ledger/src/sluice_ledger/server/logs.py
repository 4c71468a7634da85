"""Stores the predictions that applications log, for the service and for local mode.

Only the operator's `LogPolicy` maps a version to a revision, so a log cannot reach any other.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Annotated, Any, Self

from pydantic import BaseModel, BeforeValidator, Field, model_validator

from sluice_ledger.api_types import MAX_RECORDS
from sluice_ledger.balance import tag_context
from sluice_ledger.batch import BatchResult, RecordBatch, digest_user, find_subjects
from sluice_ledger.errors import Refusal
from sluice_ledger.interface import Ledger
from sluice_ledger.label_parser import LabelParser, parser_for
from sluice_ledger.logs import FAILED, LATE, LoggedVersion, LogPolicy, locate_policy
from sluice_ledger.queries import MAX_MATURITY_SECONDS
from sluice_ledger.records import Prediction, canonical_text
from sluice_ledger.score import TINY, complement
from sluice_ledger.server import request_body
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.request_body import describe_result, validate_items
from sluice_ledger.validation import MAX_ROW, Name, Subject

MAX_SPLIT_AGE_SECONDS = 60
"""Older rows of a split would be compared with rows from another time and weight."""
MAX_CONTEXT = 16
_Field = Annotated[str, Field(pattern=r"^\w[\w .-]{0,63}$")]
_FLOAT_ERROR, _ROUNDING, _THRESHOLD = 1e-5, 0.01, 0.5
_AMBIGUOUS = (
    "score could be the class probabilities of one row, or one probability for each row; use a list"
    " for each row, such as [[0.1, 0.9]] for one row or [[0.1], [0.9]] for two"
)
_Row = tuple[str, float | None, str]
"""A prediction, its probability, and why it is invalid. A failure has the prediction ""."""
_AS_TEXT = BeforeValidator(lambda value: str(value) if type(value) is int else value)


class LogIn(BaseModel, strict=True, extra="forbid", use_attribute_docstrings=True):
    """The predictions of one version for one request."""

    request_id: Annotated[Name, _AS_TEXT]
    prediction: Any = None
    """A class or number, or a list with one for each row. The values of forecasts become
    consecutive rows. Null reports a failure. If omitted, it is the most probable class."""
    score: Any = None
    """For each row, the probabilities of all classes, or one probability: that of the positive
    class if there are two, and otherwise that of the predicted class."""
    row: Annotated[int, Field(ge=0, le=MAX_ROW - MAX_RECORDS)] = 0
    """The position of the first row in the request."""
    mirrored: bool = False
    """Whether the application discarded the prediction."""
    user: Annotated[Subject, _AS_TEXT] | None = None
    context: Annotated[dict[_Field, str | float | bool | None], Field(max_length=MAX_CONTEXT)] = {}
    """The caller and some inputs. A split is checked for equal distributions of each."""
    age: Annotated[float, Field(ge=0, le=MAX_MATURITY_SECONDS)] = 0
    """The seconds since the prediction. Unlike a time, it does not depend on the sender's clock."""

    @model_validator(mode="after")
    def _require_output(self) -> Self:
        if not {"prediction", "score"} & self.model_fields_set:
            raise ValueError("has neither a prediction nor a score")
        if len({len(one) for one in _to_rows(self.prediction) if one and type(one) is list}) > 1:
            raise ValueError("has forecasts of different lengths")
        return self

    @property
    def has_only_scores(self) -> bool:
        """Whether the predictions follow from the scores."""
        return "prediction" not in self.model_fields_set

    def count_rows(self) -> int:
        """Return the number of rows without building them."""
        rows = _to_rows(self.score if self.has_only_scores else self.prediction)
        return len(rows) * (1 if self.has_only_scores else _find_width(rows))

    def list_predictions(self) -> list[Any]:
        """Return the prediction of each row. A failed forecast fails in each of its rows."""
        rows = _to_rows(self.prediction)
        if (width := _find_width(rows)) == 1:
            return rows
        return [
            value
            for one in rows
            for value in (one if one and type(one) is list else [None] * width)
        ]


def _to_rows(value: Any) -> list[Any]:
    """An empty list is one failure."""
    return value or [None] if type(value) is list else [value]


def _find_width(rows: list[Any]) -> int:
    return next((len(one) for one in rows if one and type(one) is list), 1)


def store_logs(
    ledger: Ledger,
    commit: Callable[[RecordBatch], BatchResult],
    deployment: str,
    version: str,
    body: bytes,
) -> dict[str, Any]:
    """Store a request body, and return the response.

    Raises:
        HttpError: The version is unknown, or the body as a whole is invalid.
        StoreError: Nothing was stored.
    """
    policy = _read_policy(ledger, deployment, version)
    items = request_body.parse_items(body, request_body.RECORDS)
    fit, refused = validate_items(items, LogIn.model_validate)
    if sum(one.count_rows() for one in fit.values()) > MAX_RECORDS:
        problem = f"body: too many rows; send at most {MAX_RECORDS} per request"
        raise HttpError(413, problem, code="BodyTooLarge")
    known, now = policy.versions[version], time.time()
    parser, rows, invalid = parser_for(known.target), [], dict[int, Refusal]()
    for index, log in fit.items():
        if _is_ambiguous(log, known):
            invalid[index] = Refusal(index=index, reason=_AMBIGUOUS, code="InvalidValue")
            continue
        is_late = policy.is_split and log.age > MAX_SPLIT_AGE_SECONDS
        tags = tag_context(log.context) if policy.is_split and log.context else None
        for row, (text, confidence, problem) in enumerate(_read_rows(log, known, parser), log.row):
            if problem:
                reason = f"{problem}, so the row counts as a failure of this version"
                invalid[index] = Refusal(index=index, reason=reason, code="InvalidValue")
            rows.append(
                Prediction(
                    request_id=log.request_id,
                    row=row,
                    deployment=deployment,
                    revision=known.target.revision + (LATE * is_late if text else FAILED),
                    prediction=text,
                    confidence=confidence,
                    mirrored=log.mirrored or not text,
                    at=now - log.age,
                    segments=tags,
                    subject=log.user and digest_user(log.user),
                )
            )
    revisions = Counter(one.revision for one in rows)
    ledger.declare_targets(replace(known.target, revision=one) for one in sorted(revisions))
    result = commit(RecordBatch(predictions=tuple(rows), subjects=find_subjects(rows)))
    refusals = sorted((*refused, *invalid.values()), key=lambda one: one.index)
    target = {"classes": known.target.classes, "are_texts": known.target.are_texts}
    return (
        describe_result(result, refusals)
        | ({} if items else {"target": target})
        | {
            "failed": revisions[known.target.revision + FAILED],
            "late": revisions[known.target.revision + LATE],
        }
    )


def _read_policy(ledger: Ledger, deployment: str, version: str) -> LogPolicy:
    if not (deployment and version):
        problem = "add ?deployment=NAME&version=VERSION to the URL"
        raise HttpError(400, problem, code="InvalidParameters")
    if (found := ledger.get_document(locate_policy(deployment))) is None:
        raise HttpError(
            409,
            f"no deployment {deployment!r} has backend.type: External; check the name and the"
            " namespace, or apply its manifest, and send the logs again",
            code="ObjectNotFound",
        )
    policy = LogPolicy.model_validate_json(found.body)
    if version not in policy.versions:
        raise HttpError(
            409,
            f"{deployment} has no version {version!r}, only {', '.join(policy.versions)};"
            " correct the version, or apply it as spec.model.version, and send the logs again",
            code="ObjectNotFound",
        )
    return policy


def _is_ambiguous(log: LogIn, known: LoggedVersion) -> bool:
    """Return whether a flat list of scores is also valid as the probabilities of all classes."""
    if not (log.has_only_scores and type(log.score) is list and len(known.target.classes) > 1):
        return False
    return _read_confidence(log.score, known.target.classes[0], known) is not None


def _read_rows(log: LogIn, known: LoggedVersion, parser: LabelParser) -> Iterator[_Row]:
    if log.has_only_scores:
        return (_read_score(one, known) for one in map(_unwrap, _to_rows(log.score)))
    return _read_predictions(log, known, parser)


def _read_predictions(log: LogIn, known: LoggedVersion, parser: LabelParser) -> Iterator[_Row]:
    values, scores = log.list_predictions(), log.score
    if scores is None or len(values) == 1:
        scores = [scores] * len(values)
    is_aligned = type(scores) is list and len(scores) == len(values)
    for row, value in enumerate(map(_unwrap, values)):
        if value is None:
            yield "", None, ""
        elif (text := _read_prediction(value, parser)) is None:
            expected = "in model.response.classes" if parser.classes else "a finite number"
            yield "", None, f"the prediction {value!a:.60} is not {expected}"
        elif not is_aligned:
            yield "", None, f"score is not a list of {len(values)} rows"
        elif (score := _unwrap(scores[row])) is None:
            yield text, None, ""
        elif (confidence := _read_confidence(score, text, known)) is None:
            count = len(parser.classes)
            yield "", None, f"the score {score!a:.60} is not a probability of {count} classes"
        else:
            yield text, confidence, ""


def _read_score(score: Any, known: LoggedVersion) -> _Row:
    """Return a row with the most probable class."""
    classes = known.target.classes
    if score is None:
        return "", None, ""
    if type(score) is not list and known.positive is None:
        return "", None, "a single score without a prediction needs two model.response.classes"
    if not classes or _read_confidence(score, classes[0], known) is None:
        return "", None, f"the score {score!a:.60} is not a probability of {len(classes)} classes"
    if type(score) is list:
        name = classes[score.index(max(score))]
    else:
        name = next(one for one in classes if (one == known.positive) == (score >= _THRESHOLD))
    return name, _read_confidence(score, name, known), ""


def _unwrap(value: Any) -> Any:
    while type(value) is list and len(value) == 1:
        value = value[0]
    return value


def _read_prediction(value: Any, parser: LabelParser) -> str | None:
    found = parser.find_class(canonical_text(value))
    return found if parser.classes or found is None else canonical_text(float(found))


def _read_confidence(score: Any, predicted: str, known: LoggedVersion) -> float | None:
    classes, shares = known.target.classes, score if type(score) is list else [score]
    in_range = (
        type(one) in {int, float} and -_FLOAT_ERROR <= one <= 1 + _FLOAT_ERROR for one in shares
    )
    if not (classes and all(in_range)):
        return None
    if type(score) is not list:
        share = score if known.positive in {None, predicted} else complement(score)
    elif len(score) == len(classes) and abs(sum(score) - 1) <= _ROUNDING * min(len(score), 10):
        share = score[classes.index(predicted)]
        if known.positive is not None and (other := score[classes[0] == predicted]) < TINY:
            share = complement(other)
    else:
        return None
    return min(max(float(share), 0.0), 1.0)
