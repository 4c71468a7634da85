"""The steps of an attempt, and how far it has got."""

from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from sluice_core.api.scalars import format_with_days
from sluice_core.api.v1alpha1 import Step
from sluice_core.phase import Phase
from sluice_operator.rollout.status import Status

from sluice.services.rollout_page.record import AttemptRecord

_IN_STEP: Final = frozenset({"Shadowing", "Progressing"})
_TONES: Final = {
    "Done": "good",
    "Running": "active",
    "Paused": "warn",
    "Needs approval": "warn",
    "Stopped here": "bad",
    "Skipped": "unknown",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class StepRow:
    """One step of the plan, or the promotion or bake that follows them."""

    label: str
    title: str
    state: str

    @property
    def tone(self) -> str:
        """The tone of the state."""
        return _TONES.get(self.state, "plain")


def describe_step(step: Step) -> str:
    """Return what a step does, as an instruction."""
    if step.set_weight is not None:
        return f"Send {step.set_weight}% of the traffic"
    if step.mirror is not None:
        percent = step.mirror.percent
        return f"Mirror {percent}% of the traffic" if percent else "Stop mirroring"
    if step.analysis is not None:
        gates = step.analysis.gates
        return f"Pass gate{'s' if gates[1:] else ''} {', '.join(f'“{one}”' for one in gates)}"
    if step.pause is not None:
        duration = step.pause.duration
        return "Pause until resumed" if duration is None else f"Wait {format_with_days(duration)}"
    if step.backtest is not None:
        return "Backtest on past labels"
    return "Wait for approval" if step.approval else "Preview for testers"


def list_steps(record: AttemptRecord, status: Status | None) -> list[StepRow]:
    """Return the steps with their states. Pass `status` only for the current attempt."""
    spec, decisions = record.spec, record.active_decisions
    is_running = status is not None and (status.on_trial or status.phase is Phase.BAKING)
    if spec is None or record.is_first_model or not (decisions or is_running):
        return []
    plan = () if status and status.going_back else spec.strategy.plan
    rows = [
        (f"Step {index + 1}{f': {step.name}' if step.name else ''}", describe_step(step))
        for index, step in enumerate(plan)
    ]
    rows.append(("Promotion", "Send all traffic"))
    if spec.is_external:
        rows[0], rows[-1] = ("Step 1", "Accept logs"), ("Result", "Recommend the version")
    if spec.rollback.bake:
        rows.append(
            ("Bake", f"Keep the old model ready for {format_with_days(spec.rollback.bake)}")
        )
    places = [(one.phase, one.step) for one in decisions]
    places += [(status.phase.value, status.step)] if status and is_running else []
    gates = ((status.gates if status else None) or record.states).values()
    if plan and plan[0].backtest and any(one.rests_on_backtest for one in gates):
        places.append((Phase.PROGRESSING.value, 0))  # a stored result decides before the first step
    last_step = max((step for phase, step in places if phase in _IN_STEP), default=-1)
    after = {"Promoting": len(plan), "Baking": len(plan) + 1}
    reached = max([last_step, *(after.get(phase, -1) for phase, _ in places)])
    if status and is_running:
        current = _describe_current(status, plan)
    elif record.ending.get("outcome") == "Promoted" and not (status and status.retreat):
        reached, current = len(rows), "Done"
    else:
        current = "Stopped here" if record.ending or status else "Running"
    skipped = {*range(last_step + 1, len(plan)), *_find_skipped(record, plan)}
    if not any(one.backtest and one.backtest.facts.labels for one in gates):
        skipped.update(index for index, step in enumerate(plan) if step.backtest)
    states = ["Skipped" if index in skipped else "Done" for index in range(reached)]
    states += [current] if reached >= 0 else []
    states += ["Not started" if is_running else "Not reached"] * len(rows)
    return [
        StepRow(label=label, title=title, state=state)
        for (label, title), state in zip(rows, states, strict=False)
    ]


def _describe_current(status: Status, plan: tuple[Step, ...]) -> str:
    in_step = status.phase.value in _IN_STEP and status.step < len(plan)
    if in_step and plan[status.step].approval is not None:
        return "Needs approval"
    return "Paused" if status.pause or (status.waiting and status.on_trial) else "Running"


def _find_skipped(record: AttemptRecord, plan: tuple[Step, ...]) -> set[int]:
    """Return the steps that a user ended early. Approving an approval step completes it."""
    return {
        before.step
        for before, one in pairwise(record.decisions)
        if one.action.get("verb") in {"SkipStep", "Promote", "PromoteFull"}
        and one.reason != "ActionIgnored"
        and before.step < len(plan)
        and plan[before.step].approval is None
    }
