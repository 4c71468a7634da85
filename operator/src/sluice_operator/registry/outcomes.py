"""Reads from a version's tags whether it was rolled back, which a new deployment cannot know."""

from collections.abc import Iterator, Mapping

from sluice_core.phase import Outcome

from sluice_operator.registry.interface import Key
from sluice_operator.registry.report import DEPLOYMENT_TAG, OUTCOME_TAG, VERDICT_TAG_PREFIX


def find_rejection(key: Key, tags: Mapping[str, str], *, is_gated: bool) -> str:
    """Return `Observation.rejection`.

    A gated rollout judges a version on its own traffic, so only its own deployment's outcomes
    count. Without gates, so does the latest outcome of any deployment.
    """
    for deployment, outcome in _list_outcomes(key, tags):
        if outcome == Outcome.PROMOTED or (is_gated and deployment != "/".join(key)):
            break
        if outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
            return f"ended as {outcome} in {deployment}"
    return ""


def _list_outcomes(key: Key, tags: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield (deployment, outcome) for this deployment, newest first, then the latest of any."""
    own, prefix = "/".join(key), f"{VERDICT_TAG_PREFIX}{'.'.join(key)}-"
    latest = tags.get(DEPLOYMENT_TAG, "another deployment"), tags.get(OUTCOME_TAG, "")
    if latest[0] == own:  # a recreated deployment may number its attempts from 1 again
        yield latest
    endings = (tag.removeprefix(prefix) for tag in tags if tag.startswith(prefix))
    for number in sorted(filter(str.isdecimal, endings), key=int, reverse=True):
        yield own, tags[prefix + number].partition(":")[0]
    yield latest
