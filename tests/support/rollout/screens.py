"""What the command and the Python API show of a ModelDeployment, and of a scenario's states."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import sluice
from sluice.services.rollouts import gate_line
from sluice.services.rollouts.snapshot import Snapshot
from sluice_core.api.status import GateStatus, ModelDeploymentStatus
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.reconcile import Reconciliation

from support.rollout.scenario import Story, blocks_of
from support.seams import Home, hold_lock, run_command


@contextmanager
def _store(body: Object) -> Iterator[Path]:
    """Yield a folder whose state directory has only this deployment, and seems to be running."""
    with TemporaryDirectory() as folder:
        home = Home(root=Path(folder, ".sluice"))
        home.root.mkdir(0o700)
        file = home.objects.path(MODEL_DEPLOYMENT, ("default", name_of(body)))
        file.parent.mkdir(parents=True)
        metadata = {"uid": "u", "resourceVersion": "1", **body["metadata"], "namespace": "default"}
        file.write_text(json.dumps({**body, "metadata": metadata}))
        with hold_lock(home):
            yield Path(folder)


def show_rollout(body: Object, *options: str) -> str:
    """Return what `sluice rollout get` prints."""
    with _store(body) as folder:
        done = run_command(folder, "rollout", "get", name_of(body), *options)
    assert not done.stderr
    return done.stdout


def read_view(body: Object) -> dict[str, Any]:
    """Return the JSON of `sluice rollout get`."""
    return json.loads(show_rollout(body, "-o", "json"))


def read_exit_code(body: Object) -> int:
    """Return the exit code of `sluice rollout get --exit-code`."""
    with _store(body) as folder:
        return run_command(folder, "rollout", "get", name_of(body), "--exit-code").returncode


def read_status(body: Object) -> sluice.RolloutStatus:
    """Return the status that Python shows."""
    with _store(body) as folder:
        return sluice.Client(home=folder / ".sluice").rollout(name_of(body)).status()


def describe_gate(
    gate: Object, status: Object | None = None, now: datetime | None = None
) -> gate_line.GateLine:
    """Return the line that every screen shows for a stored gate."""
    stored = ModelDeploymentStatus.model_validate(status or {})
    return gate_line.describe_gate(GateStatus.model_validate(gate), stored, now)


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
            states.append(Snapshot(body=body, now=result.seen.now))

    story = Story(observe=observe)
    for block in blocks_of(path):
        story.tell(block)
    return states
