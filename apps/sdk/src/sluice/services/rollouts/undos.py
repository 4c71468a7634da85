"""Recognizes an undo after the bake, which a deployment's history records as another promotion."""

from collections.abc import Mapping
from contextlib import suppress
from itertools import pairwise

from sluice_core.api.status import AttemptStatus
from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_core.phase import Outcome, show_log_outcome
from sluice_core.types import Action, ActionVerb
from sluice_kube.errors import SluiceError
from sluice_kube.resources import ROLLOUT_RUN, Object
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.rollout.follow_up import LATE_HARM
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.rules.actions import format_cause

from sluice.services.rollouts.snapshot import Snapshot


def read_history(snapshot: Snapshot, undos: Mapping[int, Object]) -> list[AttemptStatus]:
    """Return `status.history` with the outcomes of `find_undos`."""
    return [one.model_copy(update=undos.get(one.number)) for one in snapshot.status.history]


def show_outcome(past: AttemptStatus) -> str:
    """Return the outcome of an attempt. In log-only mode, that is a recommendation."""
    is_logged = past.revision.uri.startswith(EXTERNAL_PREFIX)
    return show_log_outcome(past.outcome, past.code) if is_logged else past.outcome


def find_undos(rollouts: Rollouts, snapshot: Snapshot) -> dict[int, dict[str, str]]:
    """Return the `outcome` and `cause` to show for both attempts of each undo, by their number."""
    status, found = snapshot.status, dict[int, dict[str, str]]()
    last = {one.number: one for one in status.history}
    promoted = [one for one in last.values() if one.outcome == Outcome.PROMOTED]
    for place, (undone, undo) in enumerate(pairwise(promoted)):
        cause = undo.cause if undo.code == LATE_HARM else ""
        is_return = any(one.revision == undo.revision for one in promoted[:place])
        if not cause and (is_return or undone.revision.name in status.rejected):
            cause = _read_cause(rollouts, snapshot.name, undo.number)
        if cause:
            found[undone.number] = {"outcome": Outcome.UNDONE.value, "cause": cause}
            restored = f"the promotion in attempt {undone.number} was undone"
            found[undo.number] = {"outcome": "Restored", "cause": restored}
    return found


def _read_cause(rollouts: Rollouts, name: str, attempt: int) -> str:
    """Return the user and the reason if an undo has started the attempt, or else ""."""
    with suppress(SluiceError, LookupError, TypeError):  # the record is missing or damaged
        run = rollouts.cluster.get(ROLLOUT_RUN, rollouts.namespace, run_name(name, attempt)) or {}
        action = run["status"]["decisions"][0]["action"]
        if action["verb"] == ActionVerb.UNDO:
            by, reason = action.get("by", ""), action.get("reason", "")
            return format_cause(
                Action(id="", verb=ActionVerb.UNDO, revision="", by=by, reason=reason)
            )
    return ""
