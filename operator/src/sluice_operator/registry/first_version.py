"""Prevents a rolled-back version from becoming a first model, which passes no gates.

A recreated deployment has no status that records the rollback, but the version's tags do.
"""

from collections.abc import Iterator, Mapping

from sluice_core.phase import Outcome

from sluice_operator.registry.alias_poller import Lookup
from sluice_operator.registry.interface import Key
from sluice_operator.registry.report import DEPLOYMENT_TAG, OUTCOME_TAG, VERDICT_TAG_PREFIX
from sluice_operator.rollout.status import Status


def check_first_version(key: Key, status: Status, lookup: Lookup) -> Lookup:
    """Return the lookup, or a rejection if its version must not be the first model."""
    version, candidate = lookup.version, status.candidate
    if version is None or status.stable or (candidate and candidate.uri == version.uri):
        return lookup
    for deployment, outcome in _list_outcomes(key, lookup.tags):
        if outcome == Outcome.PROMOTED:
            break
        if outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
            return Lookup(
                reason="VersionRejected",
                message=f"{version.uri} ended as {outcome} in {deployment}, and as the first model"
                " it would get all traffic untested; move the alias to a good version, such as the"
                " champion, or use a version number in model.uri",
            )
    return lookup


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
