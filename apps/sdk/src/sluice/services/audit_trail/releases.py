"""The releases of one deployment: recent ones from its objects, and older ones from the log."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final

from sluice_base.masking import hide_passwords
from sluice_components.errors import RegistryUnavailableError
from sluice_components.registry import version_by_number
from sluice_core.api.status import AttemptStatus
from sluice_core.model_name import format_model
from sluice_kube.errors import RefusedError
from sluice_kube.resources import MODEL_APPROVAL, ROLLOUT_ACTION, Kind, Object, status_of
from sluice_ledger.audit import AuditEntry, AuditKind
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.registry.interface import NOT_FOUND_CODES
from sluice_operator.registry.uri import parse_version

from sluice.services.audit_trail.history import DeploymentHistory, name_digests
from sluice.services.audit_trail.results import AuditGap, RecordedTraining
from sluice.services.audit_trail.trail import AuditSource, open_trail
from sluice.services.audit_trail.wording import shorten
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.status import open_rollouts, take_snapshot
from sluice.services.rollouts.undos import find_undos, read_history, show_outcome

Plain = Mapping[str, Any]
_OF_PEOPLE: Final = frozenset({AuditKind.ACTION, AuditKind.APPROVAL, AuditKind.OVERRIDE})

MAX_VERSIONS: Final = 20
_PREFERRED: Final = ("roc_auc", "accuracy", "mean_absolute_error")


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """A model version."""

    name: str
    uri: str
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One rollout attempt. While it runs, it has no outcome and no end."""

    number: int
    model: Version
    outcome: str
    cause: str
    peak_weight: int
    ended: datetime | None
    is_recent: bool = True
    """Whether the deployment still has it. Otherwise, only the log does."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Activity:
    """An action or a decision of a person."""

    id: str
    time: datetime
    by: str
    what: str
    model: str
    reason: str
    problem: str
    """Why an action has had no effect."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StablePeriod:
    """A period in which one model was the stable model."""

    model: Version
    since: datetime
    until: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Releases:
    """The past of a deployment. Each list starts with the newest item."""

    snapshot: Snapshot
    stable: Version | None
    attempts: Sequence[Attempt]
    activities: Sequence[Activity]
    periods: Sequence[StablePeriod] = ()
    """Only the log has these, because a rollback rewrites the deployment's own history."""
    trainings: Mapping[Version, RecordedTraining] = field(default_factory=dict)
    gaps: Sequence[AuditGap] = ()

    @property
    def missing_attempts(self) -> int:
        """The number of attempts that have expired."""
        return max((one.number for one in self.attempts), default=0) - len(self.attempts)


def read_releases(target: Target, name: str) -> Releases:
    """Return what the API server or the state directory has.

    Raises:
        SpecError: The deployment does not exist.
    """
    rollouts = open_rollouts(target)
    body = rollouts.find(name)
    parse_status(body)  # reports a damaged status
    snapshot = take_snapshot(target, body)
    stable, history = snapshot.status.stable, read_history(snapshot, find_undos(rollouts, snapshot))
    attempts = sorted(_list_attempts(snapshot, history), key=lambda one: -one.number)
    objects = (*_list(rollouts, ROLLOUT_ACTION), *_list(rollouts, MODEL_APPROVAL))
    mine = (one for one in objects if (one.get("spec") or {}).get("target") == name)
    names = _name_attempts(attempts)
    return Releases(
        snapshot=snapshot,
        stable=_to_version(stable.to_dict()) if stable else None,
        attempts=attempts,
        activities=_sort(_describe_object(one, names) for one in mine),
    )


def add_logged_past(releases: Releases, source: AuditSource) -> Releases:
    """Add what the audit log has. The log's version of an activity applies, so redactions do.

    Raises:
        LedgerError: The log cannot be read.
    """
    with open_trail(source, releases.snapshot.name) as trail:
        history = next(iter(trail.histories.values()))
        older = {one.number: one for one in _list_logged_attempts(history)}
        attempts = older | {one.number: one for one in releases.attempts}
        ordered = [attempts[number] for number in sorted(attempts, reverse=True)]
        models = {one.model for one in ordered}
        origins = {one: trail.find_origin(one.digest, one.uri)[1] for one in models}
        gaps = trail.list_gaps(None, None)
    names = name_digests(history.entries) | _name_attempts(ordered)
    logged = (_describe_entry(one, names) for one in history.entries if one.kind in _OF_PEOPLE)
    return replace(
        releases,
        attempts=ordered,
        activities=_sort({one.id: one for one in (*releases.activities, *logged)}.values()),
        periods=_list_periods(history)[::-1],
        trainings={model: training for model, training in origins.items() if training},
        gaps=gaps,
    )


def _list(rollouts: Rollouts, kind: Kind) -> Sequence[Object]:
    try:
        return rollouts.cluster.list(kind, rollouts.namespace)
    except RefusedError as error:
        warn(f"the list of activities may be incomplete: {error}")
        return ()


def _to_version(revision: Plain) -> Version:
    uri = hide_passwords(revision.get("uri", ""))
    name = revision.get("model") or format_model(uri)
    return Version(name=name, uri=uri, digest=revision.get("digest", ""))


def _to_attempt(number: int, revision: Plain, facts: Plain, ended: datetime | None) -> Attempt:
    return Attempt(
        number=number,
        model=_to_version(revision),
        outcome=facts.get("outcome", ""),
        cause=facts.get("cause", ""),
        peak_weight=facts.get("peakWeight", 0),
        ended=ended,
    )


def _list_attempts(snapshot: Snapshot, history: Sequence[AttemptStatus]) -> Iterator[Attempt]:
    status = snapshot.status
    for one in history:
        facts = one.to_dict() | {"outcome": show_outcome(one)}
        yield _to_attempt(one.number, one.revision.to_dict(), facts, one.ended_at)
    if status.candidate and all(one.number != status.attempt for one in history):
        facts = {"cause": status.message, "peakWeight": status.traffic.peak_weight}
        yield _to_attempt(status.attempt, status.candidate.to_dict(), facts, None)


def _list_logged_attempts(history: DeploymentHistory) -> list[Attempt]:
    """Return the outcomes since the last deletion, after which the numbers start again."""
    found: list[Attempt] = []
    for entry in history.entries:
        if _is_deletion(entry):
            found.clear()
        elif entry.kind == AuditKind.VERDICT and (number := entry.data.get("attempt")):
            if found and number < found[-1].number:  # the log missed the deletion
                found.clear()
            attempt = _to_attempt(number, entry.data, entry.data, entry.time)
            found.append(replace(attempt, is_recent=False))
    return found


def _is_deletion(entry: AuditEntry) -> bool:
    return entry.kind == AuditKind.DEPLOYMENT and bool(entry.data.get("deleted"))


def _list_periods(history: DeploymentHistory) -> list[StablePeriod]:
    periods: list[StablePeriod] = []
    last = None
    for entry in history.entries:
        if entry.kind != AuditKind.TRAFFIC and not _is_deletion(entry):
            continue
        revisions = entry.data.get("revisions", ())
        stable = next((_to_version(one) for one in revisions if one["role"] == "stable"), None)
        if stable != last and last:
            periods[-1] = replace(periods[-1], until=entry.time)
        if stable != last and stable:
            periods.append(StablePeriod(model=stable, since=entry.time, until=None))
        last = stable
    return periods


def _name_attempts(attempts: Iterable[Attempt]) -> dict[str, str]:
    return {one.model.digest: one.model.name for one in attempts if one.model.digest}


def _describe_object(body: Object, names: Mapping[str, str]) -> Activity:
    metadata, facts = body["metadata"], {**body["spec"], **status_of(body)}
    time = datetime.fromisoformat(facts.get("at") or metadata["creationTimestamp"])
    return _describe(metadata["uid"], time, facts, names)


def _describe_entry(entry: AuditEntry, names: Mapping[str, str]) -> Activity:
    facts = {**entry.data, "by": entry.actor, "digest": entry.digest}
    activity = _describe(entry.id, entry.time, facts, names)
    return replace(activity, what="Redacted") if entry.is_redacted else activity


def _describe(uid: str, time: datetime, facts: Plain, names: Mapping[str, str]) -> Activity:
    digest, role = facts.get("digest", ""), facts.get("role")
    what = facts.get("verb") or facts.get("decision") or "Unknown action"
    problem = facts.get("message", "")
    if "verb" in facts:
        results = {"Done": "", "Ignored": f"Ignored: {problem}"}
        problem = results.get(facts.get("state", ""), "Not processed yet")
    return Activity(
        id=uid,
        time=time,
        by=facts.get("by", ""),
        what=f"{what} as {role}" if role else what,
        model=facts.get("model") or facts.get("revision") or names.get(digest, shorten(digest)),
        reason=facts.get("reason", ""),
        problem=problem,
    )


def _sort(activities: Iterable[Activity]) -> list[Activity]:
    return sorted(activities, key=lambda one: one.time)[::-1]


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionMetrics:
    """The metrics of a version, and the ID of the MLflow run that trained it."""

    values: Mapping[str, float]
    run: str


def list_versions(releases: Releases) -> list[Version]:
    """Return the latest versions, in the order of their first attempt."""
    return list(dict.fromkeys(one.model for one in reversed(releases.attempts)))[-MAX_VERSIONS:]


def find_logged_metrics(releases: Releases) -> dict[Version, VersionMetrics]:
    """Return the metrics that training runs wrote to the audit log."""
    return {
        model: VersionMetrics(values=_select(one.metrics), run=one.run)
        for model, one in releases.trainings.items()
    }


def read_registry_metrics(
    target: Target, versions: Sequence[Version]
) -> dict[Version, VersionMetrics]:
    """Return the metrics of the versions that the registry has with the same digest.

    Raises:
        ComponentError: The registry cannot be read.
        ModelNotFoundError: The local workspace has no registry.
    """
    registered = [one for one in versions if parse_version(one.uri)]
    if not registered:
        return {}
    with open_registry(
        target, choose_installation(target).find_workspace(), None, store=False
    ) as registry:
        client = registry.connect()
        return {one: found for one in registered if (found := _read_version(client, one))}


def list_metric_names(metrics: Iterable[VersionMetrics]) -> list[str]:
    """Return the names of the metrics, starting with the one to show by default."""
    names = {name for one in metrics for name in one.values}
    return [*(one for one in _PREFERRED if one in names), *sorted(names.difference(_PREFERRED))]


def _read_version(client: Any, model: Version) -> VersionMetrics | None:
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    named = parse_version(model.uri)
    try:
        found = version_by_number(client, named.name, named.version) if named else None
        if not (found and found.run and model.digest in {"", found.digest}):
            return None
        return VersionMetrics(values=_select(client.get_run(found.run).data.metrics), run=found.run)
    except MlflowException as error:
        if error.error_code in NOT_FOUND_CODES:
            return None
        raise RegistryUnavailableError(
            f"cannot read {model.uri} from the model registry: {error}"
        ) from error


def _select(metrics: Mapping[str, object]) -> dict[str, float]:
    """Omit row counts, the metrics of single classes, and values that are not numbers."""
    return {
        name: value
        for name, value in metrics.items()
        if isinstance(value, int | float) and "/" not in name and not name.endswith("_rows")
    }
