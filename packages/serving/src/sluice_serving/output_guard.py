"""Flags or replaces the predictions that violate `spec.outputs`, and counts them.

The gateway sends the spec with each request, so a change does not require a model reload.
"""

import logging
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import compress

from prometheus_client import Counter, Gauge
from pydantic import BaseModel, TypeAdapter, ValidationError
from sluice_ledger.records import canonical_text
from sluice_ledger.segments import MAX_SEGMENT_LENGTH, REPLACED_KEY
from sluice_package.package import ModelPackage
from sluice_package.predictor import BasePredictor, Predictions

from sluice_serving.errors import OutputSpecError
from sluice_serving.metrics import LABELS
from sluice_serving.output_limits import (
    ClassLimits,
    NumberLimits,
    OutputSpec,
    build_class_limits,
    build_number_limits,
    choose_max_share,
)

OUTPUTS_HEADER = "x-sluice-outputs"
KEPT_SPECS = 4
"""Several specs are cached, because gateways do not all see a change at the same time."""
ROWS = Counter(
    "sluice_output_rows",
    "Rows by result of the spec.outputs check: ok, flagged, replaced, unchecked (the spec does not"
    " match the model)",
    (*LABELS, "outcome"),
)
MAX_SHARE = Gauge(
    "sluice_output_max_refused_share", "Maximum share of rows that may violate spec.outputs", LABELS
)
logger = logging.getLogger("mlserver.sluice")


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedAnswer:
    """The predictions to return to the client, after the output checks."""

    answer: Predictions
    marks: dict[str, list[bool]] = field(default_factory=dict)
    """Additional outputs by name, each with one boolean per row."""
    problem: str = ""
    """Why the predictions could not be checked, if that is the case."""

    def tag_replacements(self) -> dict[str, list[str]]:
        """Return the tags with which the ledger records replacements, if there are any."""
        if not any(flags := self.marks.get("replaced", ())):
            return {}
        values = self.answer.predictions
        tags = {
            one: f"={canonical_text(one)}"[:MAX_SEGMENT_LENGTH]
            for one in set(compress(values, flags))
        }
        return {
            REPLACED_KEY: [
                tags[one] if flag else "" for one, flag in zip(values, flags, strict=True)
            ]
        }


class _ByRevision(BaseModel):
    """The header while revisions were approved with different `spec.outputs`, or without any."""

    revisions: dict[str, OutputSpec | None]
    default: OutputSpec | None


_HEADER: TypeAdapter[OutputSpec | _ByRevision] = TypeAdapter(OutputSpec | _ByRevision)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Policy:
    limits: NumberLimits | ClassLimits | None = None
    replaces: bool = False
    max_share: float = 0.0
    problem: str = ""


class OutputGuard:
    """Checks the predictions of one revision."""

    def __init__(
        self, package: ModelPackage, predictor: BasePredictor, deployment: str, revision: str
    ) -> None:
        self._contract, self._profile = package.contract, package.profile
        self._predictor = predictor
        self._deployment, self._revision = deployment, revision
        self._find_policy = lru_cache(KEPT_SPECS)(self._read_policy)

    def check(self, answer: Predictions, header: str, *, counted: bool = True) -> CheckedAnswer:
        """Check predictions against the spec in the header, without modifying `answer`.

        If the spec does not match the model, the request still succeeds. Every row is then flagged,
        and none is replaced.
        """
        policy, rows = self._find_policy(header), len(answer.predictions)
        if policy is None:
            return CheckedAnswer(answer=answer)
        if policy.limits is None:
            flags, outcome = [True] * rows, "unchecked"
        else:
            flags, outcome = policy.limits.flag(answer), "flagged"
        marks, refused = {"flagged": flags}, sum(flags)
        if policy.limits is not None and policy.replaces:
            marks["replaced"], outcome = flags, "replaced"
            answer = policy.limits.replace_rows(answer, flags) if refused else answer
        if counted:
            self._max_share.set(policy.max_share)
            self._rows["ok"].inc(rows - refused)
            self._rows[outcome].inc(refused)
        return CheckedAnswer(answer=answer, marks=marks, problem=policy.problem)

    @cached_property
    def _rows(self) -> dict[str, Counter]:
        """Created lazily, so a deployment without `spec.outputs` has no such series."""
        outcomes = ("ok", "flagged", "replaced", "unchecked")
        return {one: ROWS.labels(self._deployment, self._revision, one) for one in outcomes}

    @cached_property
    def _max_share(self) -> Gauge:
        return MAX_SHARE.labels(self._deployment, self._revision)

    def _read_policy(self, header: str) -> _Policy | None:
        try:
            if (spec := self._select_spec(header)) is None:
                return None
            limits = self._build_limits(spec)
        except ValidationError:
            problem = (
                "this model server cannot read it; upgrade the server to the operator's version"
            )
        except ValueError as error:
            problem = str(error)
        else:
            share = choose_max_share(spec, limits.estimate_share(self._profile))
            return _Policy(limits=limits, replaces=spec.action == "Replace", max_share=share)
        problem = f"spec.outputs cannot be applied to {self._revision}: {problem}"
        logger.warning("%s", problem)
        return _Policy(problem=problem)

    def _select_spec(self, header: str) -> OutputSpec | None:
        sent = _HEADER.validate_json(header)
        return (
            sent
            if isinstance(sent, OutputSpec)
            else sent.revisions.get(self._revision, sent.default)
        )

    def _build_limits(self, spec: OutputSpec) -> NumberLimits | ClassLimits:
        if not self._contract.classes:
            return build_number_limits(spec, self._contract, self._profile)
        if spec.min_confidence is not None and not self._predictor.has_confidence:
            raise OutputSpecError(
                "the model does not provide probabilities; remove minConfidence",
                code="NoProbabilities",
            )
        return build_class_limits(spec, self._contract, self._profile, self._predictor.datatype)
