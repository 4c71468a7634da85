"""Recognizes an undo that has left the unwanted model stable."""

from dataclasses import dataclass

from sluice_core.model_name import format_model
from sluice_core.phase import Outcome, Phase
from sluice_kube.resources import Object, name_of


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedUndo:
    """What every screen reports about an undo whose target did not become stable."""

    sentence: str
    attempt: Object
    """The undo's entry in `status.history`."""
    words: tuple[str, ...]
    """The `sluice` command that repeats it. The target is now rejected, so it needs `--force`."""


def find_failed_undo(body: Object) -> FailedUndo | None:
    """Return the deployment's last undo if it has failed, and nothing has started since."""
    status = body.get("status") or {}
    last, stable = (status.get("history") or [{}])[-1], status.get("stable") or {}
    if (
        status.get("phase") not in {Phase.HEALTHY, Phase.ROLLED_BACK}
        or (status.get("governance") or {}).get("waiting")
        or last.get("outcome") != Outcome.ROLLED_BACK
        or last["revision"]["name"] != status.get("undoTarget", {}).get("name")
        or stable.get("name") not in status.get("rejected", ())
    ):
        return None
    target, kept = (
        one.get("model") or format_model(one["uri"]) for one in (last["revision"], stable)
    )
    return FailedUndo(
        sentence=f"The undo to {target} failed, so {kept} still serves all requests.",
        attempt=last,
        words=("rollout", "undo", name_of(body), "--force"),
    )
