"""Records the outcomes of attempts as tags of model versions, and reads them back."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from sluice_core.api.status import RegistryStatus
from sluice_core.api.v1alpha1 import Model
from sluice_core.phase import Outcome
from sluice_core.text import format_message
from sluice_core.types import Revision

from sluice_operator.registry.interface import Key
from sluice_operator.registry.uri import RegisteredModel, parse_alias, parse_version
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import ALL_TRAFFIC, Attempt, Status

CHAMPION = "champion"
VERDICT_TAG_PREFIX = "sluice.verdict."
DEPLOYMENT_TAG, OUTCOME_TAG = "sluice.rollout.deployment", "sluice.rollout.outcome"


@dataclass(frozen=True, slots=True, kw_only=True)
class ChampionMove:
    """One change of the alias `champion`."""

    name: str
    to: str
    """The new version, or empty to remove the alias."""
    only_from: str = ""
    """The version that the alias must currently point to, or empty for any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """Idempotent writes to the registry."""

    moves: tuple[ChampionMove, ...]
    tags: tuple[tuple[RegisteredModel, dict[str, str]], ...]


def build_report(
    namespace: str, model: Model, status: Status, known: RegistryStatus
) -> Report | None:
    """Build the report of unreported attempts, or return None if there is nothing to write."""
    ended = [
        (version, attempt)
        for attempt in _list_unreported(status, known)
        if (version := _find_version(attempt.revision, known))
    ]
    if not ended:
        return None
    followed = parse_alias(model.uri)
    plan = _plan_own_alias if followed and followed.alias == CHAMPION else _plan_champion
    moves = plan(ended, _find_version(status.stable, known))
    return Report(
        moves=() if model.set_champion is False else tuple(moves),
        tags=tuple((version, _build_tags(namespace, status, one)) for version, one in ended),
    )


def mark_reported(known: RegistryStatus, status: Status) -> RegistryStatus:
    """Return the registry status with the whole history marked as reported."""
    if not status.history or status.history[-1].number < known.reported_attempt:
        return known  # a promotion is temporarily absent from the history while it is being undone
    last = status.history[-1]
    return known.model_copy(
        update={"reported_attempt": last.number, "reported_outcome": last.outcome.value}
    )


def _list_unreported(status: Status, known: RegistryStatus) -> Iterator[Attempt]:
    """Yield the attempts that have not been reported.

    An Undo after the bake promotes the previous revision, so the replaced one is added as Undone.
    """
    reported = known.reported_attempt, known.reported_outcome
    replaced: Revision | None = None
    for attempt in status.history:
        is_promoted = attempt.outcome is Outcome.PROMOTED
        if attempt.number >= reported[0] and (attempt.number, attempt.outcome.value) != reported:
            if is_promoted and replaced and replaced.name in status.rejected:
                cause = f"rejected after its promotion, and replaced by {attempt.revision.name}"
                yield replace(attempt, revision=replaced, outcome=Outcome.UNDONE, cause=cause)
            yield attempt
        if is_promoted:
            replaced = attempt.revision


def _find_version(revision: Revision | None, known: RegistryStatus) -> RegisteredModel | None:
    if revision is None:
        return None
    pinned = (one.uri for one in known.pinned if one.name == revision.name)
    return parse_version(next(pinned, revision.uri))


def _plan_champion(
    ended: list[tuple[RegisteredModel, Attempt]], stable: RegisteredModel | None
) -> Iterator[ChampionMove]:
    """Move `champion` off a version whose promotion was reverted, and to a promoted one."""
    for version, attempt in ended:
        is_reverted = attempt.outcome is Outcome.REVERTED and attempt.peak_weight == ALL_TRAFFIC
        if attempt.outcome is Outcome.UNDONE or is_reverted:
            back = stable.version if stable and stable.name == version.name else ""
            yield ChampionMove(name=version.name, to=back, only_from=version.version)
        elif attempt.outcome is Outcome.PROMOTED and version == stable:
            yield ChampionMove(name=version.name, to=version.version)


def _plan_own_alias(
    ended: list[tuple[RegisteredModel, Attempt]], stable: RegisteredModel | None
) -> Iterator[ChampionMove]:
    """Move a followed `champion` only off a rejected version, which starts no rollout."""
    for version, attempt in ended:
        is_rejected = attempt.outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}
        if is_rejected and stable and stable.name == version.name:
            yield ChampionMove(name=version.name, to=stable.version, only_from=version.version)


def _build_tags(namespace: str, status: Status, attempt: Attempt) -> dict[str, str]:
    """Build a permanent tag and the latest-rollout tags. The outcome is last, for pollers."""
    run, cause = run_name(status.deployment, attempt.number), format_message(attempt.cause)
    return {
        f"{VERDICT_TAG_PREFIX}{namespace}.{run}": f"{attempt.outcome.value}: {cause}",
        DEPLOYMENT_TAG: f"{namespace}/{status.deployment}",
        "sluice.rollout.run": run,
        "sluice.rollout.cause": cause,
        OUTCOME_TAG: attempt.outcome.value,
    }


def find_rejection(key: Key, tags: Mapping[str, str], *, is_gated: bool) -> str:
    """Return `Observation.rejection`.

    A gated rollout judges a version on its own traffic, so only its own deployment's outcomes
    count. Without gates, so does the latest outcome of any deployment.

    A version's tags show whether it was rolled back, which a new deployment cannot know.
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
