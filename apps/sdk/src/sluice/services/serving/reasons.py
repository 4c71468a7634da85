"""Computes the reasons for served predictions in this process, so that no server does more work."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from math import isclose
from typing import Any, Final

import numpy as np
from sluice_base.text import Text
from sluice_client import Prediction
from sluice_components.predict.reasons import BASELINE, REASON_PREFIX, Explainer, parse_values
from sluice_operator.registry.uri import parse_version
from sluice_package.bins import format_category
from sluice_package.compiled import read_compilation
from sluice_package.package import ModelPackage
from sluice_package.predictor import BasePredictor, CompiledPredictor, load_predictor
from sluice_package.views import PackagedViews

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.approvals.attestations import open_stored
from sluice.services.audit_trail.results import RequestTrace
from sluice.services.features.entities import get_features
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import warn
from sluice.services.rollouts.status import open_rollouts

MAX_REQUEST_ROWS: Final = 5
"""The rows of a recorded request that are explained."""
_TOLERANCE: Final = 1e-4
Record = Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Reasons:
    """The baseline and the contributions add up to the explained value."""

    prediction: Any
    subject: str
    """The explained value in words, such as `probability of yes`."""
    baseline: float
    contributions: dict[str, float]
    """By input, the largest first."""

    @property
    def total(self) -> float:
        """The explained value."""
        return self.baseline + sum(self.contributions.values())

    def to_dict(self) -> dict[str, float]:
        """Return the columns that a batch has."""
        named = {REASON_PREFIX + name: value for name, value in self.contributions.items()}
        return {BASELINE: self.baseline, **named}

    def format_number(self, value: float, sign: str = "") -> str:
        """Format a value with as many decimals as show three digits of the largest one."""
        largest = max(map(abs, (self.baseline, *self.contributions.values()))) or 1
        return f"{value:{sign}z,.{max(2 - int(np.floor(np.log10(largest))), 0)}f}"

    def describe(self, most: int = 5) -> str:
        """Return a sum such as `probability of yes 0.81 = baseline 0.27, tenure +0.54`."""
        shown, rest = [*self.contributions.items()], [*self.contributions.values()][most:]
        if len(rest) > 1:
            shown[most:] = [(f"{len(rest)} more", sum(rest))]
        terms = "".join(f", {name} {self.format_number(one, '+')}" for name, one in shown)
        total, baseline = map(self.format_number, (self.total, self.baseline))
        return f"{self.subject} {total} = baseline {baseline}{terms}"


def explain_responses(
    target: Target, name: str, records: Sequence[Record], responses: Sequence[Prediction | None]
) -> list[Reasons | None]:
    """Return the reasons for each response. A failure only warns, because the responses count."""
    found: list[Reasons | None] = [None] * len(records)
    served = {row: one for row, one in enumerate(responses) if one and not one.fallback}
    try:
        for revision in dict.fromkeys(one.revision for one in served.values()):
            rows = [row for row, one in served.items() if one.revision == revision]
            with _open_package(target, *_find_revision(target, name, revision)) as package:
                inputs = _add_features(target, package.views, [records[row] for row in rows])
                own = _explain(package, load_predictor(package), inputs)
            for row, one in zip(rows, own, strict=True):
                found[row] = one if one and _is_served(one, served[row]) else None
    except KNOWN_ERRORS as error:
        warn(Text("cannot compute the reasons: {}", format_message(error)))
        return found
    if lacking := sum(found[row] is None for row in served):
        warn(
            f"{lacking:,} of {len(served):,} predictions have no reasons, because the model gives"
            " another prediction for the same row here, or fails on similar rows"
        )
    return found


def explain_request(target: Target, trace: RequestTrace) -> Sequence[tuple[int, Record, Reasons]]:
    """Return the number, inputs and reasons of the first recorded rows of a request.

    Raises:
        NotFoundError: The request has no recorded inputs.
        InvalidInputError: The model has a personal input, or may not run in this process.
    """
    served = min(trace.predictions, key=lambda one: one.mirrored)
    name, model = served.deployment.name, served.deployment.models[0]
    keys = [(trace.request_id, row) for row in range(min(served.rows, MAX_REQUEST_ROWS))]
    with open_named_ledger(target, None, "review") as ledger:
        own = ledger.in_namespace(target.namespace) if target.namespace else ledger
        blocks = own.find_inputs(name, keys)
    records = {row: one.format_inputs(k) for one in blocks for k, row in enumerate(one.rows)}
    if not records:
        raise NotFoundError(
            "the inputs of this request were not recorded",
            hint=Text(
                "set spec.recording for later requests, or run {sluice ask} with {--reasons}"
            ),
            code="NoReasons",
        )
    if target.traits.is_shared and not parse_version(model.uri):
        raise _refuse("the console reads only models in the registry")
    with _open_package(target, model.uri, model.digest) as package:
        names = [one.name for one in package.contract.input.columns]
        if not set(blocks[0].withheld).isdisjoint(names):
            raise _refuse("the model has personal inputs, which are never recorded")
        if not target.traits.is_shared:
            predictor = load_predictor(package)
        elif (compilation := read_compilation(package)) and compilation.is_compiled:
            predictor = CompiledPredictor(package, compilation)
        else:  # an original model is code, which would run with the console's credentials
            raise _refuse("in a cluster, the console runs only compiled models")
        explained = _explain(package, predictor, [*records.values()])
    pairs = zip(records.items(), explained, strict=True)
    if not (found := [(row, record, one) for (row, record), one in pairs if one]):
        raise _refuse("the model fails on rows that are similar to this request")
    return found


def _refuse(problem: str) -> InvalidInputError:
    hint = Text("pass the row to {sluice predict} with {--reasons}")
    return InvalidInputError(problem, hint=hint, code="NoReasons")


def _find_revision(target: Target, name: str, revision: str) -> tuple[str, str]:
    status = open_rollouts(target).find(name).get("status") or {}
    for one in filter(None, map(status.get, ("stable", "candidate", "previous"))):
        if one["name"] == revision:
            return one["uri"], one.get("digest", "")
    raise _refuse(f"this installation has no revision {revision}")


@contextmanager
def _open_package(target: Target, uri: str, digest: str) -> Iterator[ModelPackage]:
    with (
        open_registry(target, choose_installation(target).find_workspace(), None) as registry,
        open_stored(uri, registry, digest) as stored,
    ):
        yield stored.package


def _add_features(
    target: Target, views: PackagedViews | None, records: Sequence[Record]
) -> Sequence[Record]:
    """Read each request's features from the online store, as its server has just done."""
    if views is None:
        return records

    def complete(record: Record, url: str) -> Record:
        at = record.get(views.time.name) if views.time else None
        key = {one.name: record[one.name] for one in views.keys if record.get(one.name) is not None}
        stored = get_features(target, url, key, at=at) if key else ()
        found = {one.view.digest: one.values for one in stored}
        names = ((name, found.get(one.digest, {})) for one in views.views for name in one.features)
        return {**record, **{name: values.get(name) for name, values in names}}

    with choose_installation(target).locate_online_store() as url:
        return [complete(one, url) for one in records]


def _explain(
    package: ModelPackage, predictor: BasePredictor, records: Sequence[Record]
) -> list[Reasons | None]:
    columns = package.contract.input.columns
    names = [one.name for one in columns]
    rows = parse_values(columns, {name: [one.get(name) for one in records] for name in names})
    found: list[Reasons | None] = [None] * len(records)
    if not len(rows):
        return found
    said = predictor.predict_columns({name: rows[name].to_numpy() for name in names}).predictions
    table = Explainer(package, predictor).explain(rows).tolist()
    for row, prediction, (baseline, *values) in zip(rows.index, said, table, strict=True):
        kind = "probability" if predictor.has_confidence else "indicator"
        if np.isfinite(baseline):
            found[row] = Reasons(
                prediction=prediction,
                subject=f"{kind} of {prediction}" if package.contract.classes else "prediction",
                baseline=baseline,
                contributions=dict(
                    sorted(zip(names, values, strict=True), key=lambda c: -abs(c[1]))
                ),
            )
    return found


def _is_served(reasons: Reasons, response: Prediction) -> bool:
    """Return whether the reasons are for the response, which `spec.outputs` may have replaced."""
    number = response.outputs.get("prediction")
    if reasons.subject != "prediction":
        if format_category(reasons.prediction) != format_category(number):
            return False
        number = response.outputs.get("confidence", 1)
    margin = _TOLERANCE * abs(reasons.baseline)
    return number is not None and isclose(reasons.total, number, rel_tol=_TOLERANCE, abs_tol=margin)
