"""The states of a scenario file, as a command reads them."""

from pathlib import Path
from typing import Any

from sluice.services.rollouts.status import Snapshot
from sluice.services.rollouts.view import build_view
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.reconcile import Reconciliation

from support.rollout.scenario import Story, blocks_of


def list_states(path: Path) -> list[Snapshot]:
    """Return each state with an event or a new code, and later ones at doubling intervals."""
    states: list[Snapshot] = []
    body: dict[str, Any] = {"metadata": {"name": "churn", "generation": 1}, "status": {}}
    age = 0

    def observe(result: Reconciliation) -> None:
        nonlocal body, age
        status = result.decision.status
        is_new = getattr(status.message, "code", None) != body["status"].get("code")
        age = 1 if is_new or result.decision.events else age + 1
        if age.bit_count() == 1:
            shown = StatusView(spec=result.spec, status=status, seen=result.seen).to_dict(body)
            body = body | {"spec": result.spec.to_dict(), "status": shown}
            view = build_view(body) | {"at": result.seen.now.isoformat()}
            states.append(Snapshot(body=body, view=view))

    story = Story(observe=observe)
    for block in blocks_of(path):
        story.tell(block)
    return states
