"""Finds what the rollouts of a deployment have shown about one model."""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_core.api.metric import GateRole
from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_core.phase import Outcome, show_log_outcome
from sluice_core.types import Verdict
from sluice_kube.resources import Object

from sluice.services.approvals.results import RolloutVerdict
from sluice.services.rollouts.endings import describe_exposure, describe_reason
from sluice.services.rollouts.waiting import Model

_HARM_CODES: Final = frozenset({"GateHarm", "RejectsRequests"})


def list_verdicts(status: Object, model: Model) -> Iterator[RolloutVerdict]:
    """Yield the results of a model's attempts, oldest first. The digest identifies a model."""

    def is_model(revision: Object | None) -> bool:
        digest = (revision or {}).get("digest")
        return model.matches(revision) or (bool(digest) and digest == model.digest)

    for past in (one for one in status.get("history", ()) if is_model(one["revision"])):
        summary = f"It was {past['outcome'].lower()}."
        if past["revision"].get("uri", "").startswith(EXTERNAL_PREFIX):
            outcome = show_log_outcome(past["outcome"], past.get("code", ""))
            summary = f"The result was {outcome}{describe_reason(past, status)}."
        elif past["outcome"] in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
            reason = describe_reason(past, status)
            summary = f"It was rolled back{reason}. {describe_exposure(past, None)}"
        yield RolloutVerdict(
            attempt=past["number"],
            outcome=past["outcome"],
            is_harm=past.get("code") in _HARM_CODES,
            summary=summary,
            cause=hide_passwords(past["cause"]),
            ended_at=datetime.fromisoformat(past["endedAt"]),
        )
    late = status.get("followUp") or {}
    if late.get("overturned") and is_model(status.get("stable")):
        yield RolloutVerdict(
            attempt=late["attempt"],
            outcome="Overturned",
            is_harm=late.get("harmProven", False),
            summary="Late labels contradict its promotion.",
            cause=late["overturned"],
        )
    for gate in status.get("gates", ()) if is_model(status.get("candidate")) else ():
        if gate.get("verdict") == Verdict.HARM and gate["role"] != GateRole.OBSERVE:
            yield RolloutVerdict(
                attempt=status["attempt"],
                outcome="InProgress",
                is_harm=True,
                summary=f"The gate `{gate['name']}` proved harm.",
                cause=gate.get("message", ""),
            )
