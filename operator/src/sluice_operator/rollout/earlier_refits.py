"""Keeps judging refits that were replaced before their labels arrived.

Each refit was checked only against the one before it, so it may have passed a fault on.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message, get_code
from sluice_core.phase import IDLE_PHASES, Outcome, Phase
from sluice_core.types import Event, Observation, Verdict

from sluice_operator.rollout.gates import find_harmful_gate
from sluice_operator.rollout.scoring import add_window, has_news
from sluice_operator.rollout.status import EarlierRefit, GateState, Status
from sluice_operator.rollout.undo_target import find_previous_stable

MAX_REFITS = 8
"""While this many are waiting for labels, later ones are not followed after their replacement."""
GRACE, LONGEST = timedelta(days=7), timedelta(days=90)
"""How long labels count after their maturity, and how long if none has arrived by then."""
WITHDRAWN = "RecipeProofWithdrawn"


def list_earlier_refits(status: Status, now: datetime) -> tuple[EarlierRefit, ...]:
    """Return the refits to follow once the candidate has replaced stable."""
    follow_up, baseline = status.follow_up, find_previous_stable(status)
    if not (follow_up and follow_up.is_refit and follow_up.scoring and status.stable):
        return ()
    if baseline is None or baseline.name != follow_up.baseline:
        return follow_up.earlier
    gates = {
        name: replace(one, query=replace(one.query, gate=f"refit-{follow_up.attempt}/{name}"))
        for name, one in follow_up.scoring.gates.items()
    }
    new = EarlierRefit(name=status.stable.name, baseline=baseline, replaced_at=now, gates=gates)
    return (*follow_up.earlier, new)[:MAX_REFITS]


def list_judged_refits(status: Status) -> tuple[EarlierRefit, ...]:
    """Return the earlier refits, unless a change of the stable model is under way."""
    is_trying = status.on_trial and not status.going_back and status.phase is not Phase.PROMOTING
    is_settled = is_trying or status.phase in IDLE_PHASES
    return status.follow_up.earlier if status.follow_up and is_settled else ()


def update_earlier_refits(status: Status, seen: Observation) -> tuple[Status, tuple[Event, ...]]:
    """Add late labels. Harm withdraws the recipe's proof, and is undone unless it was repaired."""
    follow_up = status.follow_up
    if follow_up is None or not list_judged_refits(status):
        return status, ()
    refits = [_add_windows(one, seen) for one in follow_up.earlier]
    first = next((at for at, one in enumerate(refits) if _find_harm(one)), len(refits))
    waiting = [one for one in refits[:first] if not _has_expired(one, seen.now)]
    follow_up = replace(follow_up, earlier=(*waiting, *refits[first:]))
    status = replace(status, follow_up=follow_up)
    if first == len(refits) or follow_up.harm_proven:
        return status, ()
    harmful, name = refits[first], _find_harm(refits[first])
    found = f"Gate {name} proved that the earlier refit {harmful.name} was harmful"
    status, events = _withdraw(status, seen.now, found)
    chain = [one.gates for one in refits[first:]] + [status.scoring.gates if status.scoring else {}]
    states = [gates[name].state for gates in chain if name in gates]
    has_labels = len(states) > 1 and 2 * states[1].evidence.samples >= states[0].evidence.samples
    if not (has_labels or _has_expired(harmful, seen.now - GRACE)):
        return status, events
    if has_labels and 2 * sum(map(_get_loss, states)) <= _get_loss(states[0]):
        later = replace(follow_up, earlier=(*waiting, *refits[first + 1 :]))
        return replace(status, follow_up=later), events
    text = f"{found}, and no labels show that the refits after it have repaired the loss"
    undone = replace(
        follow_up, baseline=harmful.baseline.name, overturned=text, harm_proven=True, earlier=()
    )
    return replace(status, follow_up=undone, undo_target=harmful.baseline), events


def withdraw_on_harm(spec: Spec, status: Status, now: datetime) -> tuple[Status, tuple[Event, ...]]:
    """Withdraw the recipe's proof if a routine refit is proven harmful, or a user undoes it.

    The next run would learn from the same rows, and pass the same checks.
    """
    late, retreat, judged = status.follow_up, status.retreat, status.judged_revision
    if late and late.is_refit and status.stable and (late.harm_proven or status.going_back):
        found = "proven harmful" if late.harm_proven else "undone"
        return _withdraw(status, now, f"The refit {status.stable.name} was {found}")
    if not (judged and any(one.is_refit for one in status.gates.values())):
        return status, ()
    if (gate := find_harmful_gate(spec, status)) and status.gates[gate.name].evidence.paired:
        return _withdraw(status, now, f"The refit {judged.name} was proven harmful")
    if retreat and (retreat.outcome, get_code(retreat.cause)) == (Outcome.UNDONE, "UserAction"):
        return _withdraw(status, now, f"The refit {judged.name} was undone")
    return status, ()


def _withdraw(status: Status, now: datetime, why: str) -> tuple[Status, tuple[Event, ...]]:
    if status.refits_withdrawn_at:
        return status, ()
    message = Message(WITHDRAWN, f"{why}, so the next models need their own proof")
    event = Event(at=now, reason=WITHDRAWN, message=message, warning=True)
    return replace(status, refits_withdrawn_at=now), (event,)


def _add_windows(refit: EarlierRefit, seen: Observation) -> EarlierRefit:
    windows = {one.gate: one for one in seen.windows}
    gates = {
        name: add_window(one, windows.get(one.query.gate), seen)
        for name, one in refit.gates.items()
    }
    is_new = any(has_news(refit.gates[name].state, one.state) for name, one in gates.items())
    return replace(refit, gates=gates) if is_new else refit


def _find_harm(refit: EarlierRefit) -> str:
    verdicts = ((name, one.state.evidence.verdict) for name, one in refit.gates.items())
    return next((name for name, verdict in verdicts if verdict is Verdict.HARM), "")


def _has_expired(refit: EarlierRefit, now: datetime) -> bool:
    """Pairs mature in whole cohorts, which takes up to a third longer than the maturity."""
    states = [one.state for one in refit.gates.values()]
    maturity = timedelta(seconds=max((one.test.maturity for one in states), default=0))
    has_labels = not states or any(one.evidence.samples for one in states)
    return now - refit.replaced_at > maturity * 4 / 3 + (GRACE if has_labels else LONGEST)


def _get_loss(state: GateState) -> float:
    paired = state.evidence.paired
    return paired.loss if paired and state.evidence.samples else 0.0
