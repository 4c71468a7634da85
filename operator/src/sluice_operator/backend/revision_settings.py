"""Chooses the settings that a running revision may have to keep. No I/O."""

from sluice_core.types import DesiredTraffic, Revision

from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.backend.target import DeploymentTarget


def retry_annotation(
    routing: DesiredTraffic, revision: Revision, name: str, seen: ObservedObjects, held: str
) -> str:
    """Return the retry annotation: a new time to reload the model, or else the current value.

    Args:
        routing: The desired routing.
        revision: The revision whose package is requested.
        name: The Model or predictor that serves it, as named in `seen.failed_now`.
        seen: The state observed in this pass.
        held: The current value of the annotation.
    """
    if routing.preparing_since is None or revision != (routing.candidate or routing.stable):
        return held
    return routing.preparing_since.isoformat() if name in seen.failed_now else held


def find_digest(target: DeploymentTarget, routing: DesiredTraffic, revision: Revision) -> str:
    """Return the digest that a revision's servers must require, or "" while none is known."""
    return routing.pin(revision).digest or target.registered.get(revision.name, "")


def choose_secret(
    target: DeploymentTarget,
    routing: DesiredTraffic,
    revision: Revision,
    seen: ObservedObjects,
    held: str | None,
) -> str:
    """Return the revision's Secret name, or "". `held` is its current one, or None if it is new.

    The Secret in the spec belongs to the spec's model. A stable revision with another URI keeps its
    own Secret, or it could not be fetched again. During a rollout, a ready revision keeps its
    Secret because a change restarts its server. One that is not ready may need the new Secret.
    """
    if held is None and (moving := target.running.get(revision.name)):
        held = moving.secret_name
    is_free = held is None or follows_spec(target, routing, revision, seen)
    return target.secret_name if is_free else held or ""


def follows_spec(
    target: DeploymentTarget, routing: DesiredTraffic, revision: Revision, seen: ObservedObjects
) -> bool:
    """Return whether `spec.model` describes this revision, and its servers may restart now."""
    at_rest = routing.candidate is None and routing.previous is None
    return revision.uri == target.secret_for and (at_rest or revision.name not in seen.ready)
