"""Provides what a rollout compares about two revisions' packages: interfaces and backtests."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache

from pydantic import ValidationError
from sluice_core.api.compatibility import Compatibility
from sluice_core.api.holds import HoldKind
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import BACKTEST, Backtest, name_failure
from sluice_core.types import Difference, ModelComparison
from sluice_ledger.monitoring import DocumentKey, DocumentKind

from sluice_operator.rollout.builtin_gates import CLASSIFICATION, REGRESSION
from sluice_operator.rollout.model_interface import (
    ModelInterface,
    find_input_changes,
    find_output_changes,
    shares_labels,
)
from sluice_operator.rollout.objective import choose_objective, find_objective_changes
from sluice_operator.rollout.status import PauseReason, Status

MAX_DIFFERENCES = 64
"""Unaccepted differences that one pass records. Further ones appear once these are accepted."""


@dataclass(frozen=True, slots=True)
class UnknownInterface:
    """Why the interface of a revision cannot be read."""

    reason: str
    is_pending: bool = False
    """Whether it is expected within seconds."""
    is_unreachable: bool = False
    """Whether the source failed, as opposed to having no interface for the revision."""


def compare_models(
    read: Callable[[str], ModelInterface | UnknownInterface],
    spec: Spec,
    stable: str,
    candidate: str,
) -> ModelComparison:
    """Compare two revisions, whose interfaces `read` returns by name."""
    old, new = read(stable), read(candidate)
    given = spec.compatibility or Compatibility()
    if isinstance(old, UnknownInterface):
        is_pending = old.is_pending and old.is_unreachable  # an older runtime never publishes one
        return ModelComparison(
            unknown=old.reason,
            is_pending=is_pending,
            lacks_baseline=not old.is_unreachable,
            task=_find_task(new),
            segments=_list_segment_columns(new),
            has_views=isinstance(new, ModelInterface) and new.has_views,
            objective=choose_objective(new, new, given)
            if isinstance(new, ModelInterface)
            else None,
        )
    if isinstance(new, UnknownInterface):
        return ModelComparison(unknown=new.reason, is_pending=new.is_pending)
    renamed = {one.candidate: one.stable for one in given.classes}
    inputs = list(find_input_changes(old, new))
    changes = [*inputs, *find_output_changes(old, new, renamed), *find_objective_changes(old, new)]
    breaking = [Difference(name=one.name, detail=one.detail) for one in changes if one.is_breaking]
    breaking.sort(key=lambda one: given.accepts(one.name))
    return ModelComparison(
        differences=tuple(breaking[:MAX_DIFFERENCES]),
        task=_find_task(new),
        is_comparable=shares_labels(old, new),
        # A sample does not show what its server rejects.
        may_reject_more=spec.model.is_relayed or any(one.is_breaking for one in inputs),
        lacks_inputs=old.inputs is None or new.inputs is None,
        segments=_list_segment_columns(new),
        has_views=new.has_views,
        objective=choose_objective(old, new, given) if shares_labels(old, new) else None,
    )


def _list_segment_columns(model: ModelInterface | UnknownInterface) -> tuple[str, ...]:
    if isinstance(model, UnknownInterface):
        return ()
    return tuple(one.column for one in model.segments)


def _find_task(model: ModelInterface | UnknownInterface) -> str:
    if isinstance(model, UnknownInterface):
        return ""
    return CLASSIFICATION if model.classes else REGRESSION


def read_backtest(
    read_document: Callable[[DocumentKey], str],
    read_interface: Callable[[str], ModelInterface | UnknownInterface],
    status: Status,
) -> Backtest | None:
    """Return the latest result, or the monitor's report of a later backtest that failed.

    Only a trusted author can replace the result of a trusted author.
    """

    def read(kind: DocumentKind, name: str) -> Backtest | None:
        one = _parse(read_document(DocumentKey(kind=kind, deployment=status.deployment, name=name)))
        return one and replace(one, is_untrusted=kind is DocumentKind.BACKTEST)

    if status.stable is None or status.candidate is None:
        return None
    old, new = read_interface(status.stable.name), read_interface(status.candidate.name)
    if isinstance(old, UnknownInterface) or isinstance(new, UnknownInterface):
        return None
    for kind in (DocumentKind.TRUSTED_BACKTEST, DocumentKind.BACKTEST):
        found = read(kind, new.digest) if new.digest else None
        if found := found if found and found.stable == old.digest else None:
            break
    judged = max(
        (one.backtest.facts.labels for one in status.gates.values() if one.backtest), default=0
    )
    is_held = status.pause_reason is PauseReason.TRADE_OFF or any(
        one.kind == HoldKind.FINDING for one in status.holds
    )
    # No outage of the ledger, much smaller table or failed job may remove a finding.
    if judged and (found is None or (is_held and 2 * found.labels < judged)):
        return None
    if judged and is_held:
        return found
    failure = read(kind, name_failure(status.candidate.name, status.attempt))
    # A deleted deployment with the same name may have had the same attempt.
    earlier = [*(one.ended_at for one in status.history[:1]), *([found.at] if found else [])]
    return failure if failure and all(at < failure.at for at in earlier) else found


@lru_cache(maxsize=16)
def _parse(body: str) -> Backtest | None:
    try:
        return BACKTEST.validate_json(body)
    except ValidationError:
        return None
