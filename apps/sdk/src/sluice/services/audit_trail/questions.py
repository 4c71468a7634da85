"""The questions that an auditor can ask, with one function each."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any

from pydantic_core import to_jsonable_python
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_kube.resources import Object, status_of
from sluice_ledger.audit import AuditEntry, AuditKind, AuditQuery
from sluice_ledger.queries import RequestQuery
from sluice_ledger.validation import MAX_NAME_BYTES, MAX_NAME_LENGTH

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.audit_trail.exceptions import find_exceptions
from sluice.services.audit_trail.history import DeploymentHistory
from sluice.services.audit_trail.results import (
    AuditedDeployment,
    AuditGap,
    ExceptionList,
    ModelTrace,
    RequestTrace,
    ServingHistory,
    TracedPrediction,
)
from sluice.services.audit_trail.times import Period, format_time
from sluice.services.audit_trail.trail import (
    DECISION_PENDING,
    AuditSource,
    AuditTrail,
    has_stable,
    open_trail,
)
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.notices import warn

_DIGEST = re.compile(r"(?:sha256:)?([0-9a-f]{8,64})")


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryFilter:
    """Selects entries. An empty field selects all."""

    name: str = ""
    kinds: Sequence[str] = ()
    model: str = ""
    since: datetime | None = None
    until: datetime | None = None
    limit: int = 0
    """Selects only the last entries."""


def list_inventory(source: AuditSource) -> ServingHistory:
    """Return what serves now. A deployment that the log lacks is described from its status."""
    with open_trail(source) as trail:
        now = find_present(trail)
        gaps = trail.list_gaps(now, now)
        ongoing = (one for one in gaps if one.until is None and one.reason != DECISION_PENDING)
        behind = {(one.namespace, one.deployment) for one in ongoing}
        rows: list[AuditedDeployment] = []
        for key, history in trail.histories.items():
            found = list(history.list_periods(Period(now, now)))
            if key in trail.live and (key in behind or not found):
                found = [_describe_live(history, trail.live[key], now)]
            rows += found
    place = choose_installation(source.target)
    if rows and not (source.url or place.is_running() or place.is_unattended()):
        warn(Text("Sluice is not running, so these models do not serve requests until {sluice up}"))
    return ServingHistory(since=now, until=now, deployments=tuple(rows), gaps=tuple(gaps))


def find_serving(source: AuditSource, period: Period, name: str | None = None) -> ServingHistory:
    """Return what served at a moment or during a day.

    Raises:
        InvalidInputError: The time is in the future.
    """
    now = datetime.now(UTC)
    if period.since > now:
        raise InvalidInputError(
            f"{format_time(period.since, UTC)} is in the future",
            hint="check the time and its zone",
            code="InvalidTime",
        )
    period = replace(period, until=min(period.until, now))
    with open_trail(source, name) as trail:
        rows = [row for one in trail.histories.values() for row in one.list_periods(period)]
        gaps = trail.list_gaps(period.since, period.until)
        first = min((e.time for h in trail.histories.values() for e in h.entries), default=None)
    if not gaps and (first is None or period.since < first):
        message = "The log has no entries from before this time, and may not have existed"
        gaps.append(AuditGap(reason="BeforeLog", message=message, until=first))
    return ServingHistory(
        since=period.since, until=period.until, deployments=tuple(rows), gaps=tuple(gaps)
    )


def trace_request(source: AuditSource, request_id: str, name: str | None = None) -> RequestTrace:
    """Return the models that handled a request, with their approvals and origin at that time.

    Raises:
        NotFoundError: The ledger has no prediction with this request ID.
    """
    is_valid = 0 < len(request_id) <= MAX_NAME_LENGTH and request_id.isprintable()
    with open_trail(source, name) as trail:
        histories = trail.histories.values()
        asked = histories if is_valid and len(request_id.encode()) <= MAX_NAME_BYTES else ()
        found = [one for history in asked for one in _list_predictions(trail, history, request_id)]
        if not found:
            raise NotFoundError(
                f"the ledger has no prediction for the request {request_id!r}",
                hint=Text(
                    "check the ID. A prediction arrives within seconds, and is deleted by"
                    " retention or an erasure. Responses of a fallback, and requests of testers in"
                    " a preview, are not recorded."
                    " To see what served at a known time, use {sluice audit at TIME}"
                ),
                code="RequestNotFound",
            )
        times = [one.time for one in found]
        deployments = [one.deployment for one in found]
        names = {"", *(one.name for one in deployments)}
        gaps = [one for one in trail.list_gaps(min(times), max(times)) if one.deployment in names]
    gaps += list_model_gaps(deployments)
    return RequestTrace(request_id=request_id, predictions=tuple(found), gaps=tuple(gaps))


def trace_model(source: AuditSource, model: str, name: str | None = None) -> ModelTrace:
    """Return who trained and approved a model, given its digest, URI or revision."""
    with open_trail(source, name) as trail:
        digest, now = resolve_model(trail, model), find_present(trail)
        rows = [
            history.describe_last_use(revision, now)
            for history in trail.histories.values()
            if (revision := history.find_model(digest) if digest else _find_named(history, model))
        ]
        training, names = trail.find_origin(digest, "")[1], {"", *(one.name for one in rows)}
        since = training.time if training else None
        gaps = [one for one in trail.list_gaps(since, None) if one.deployment in names]
    gaps += list_model_gaps(rows)
    return ModelTrace(digest=digest, training=training, deployments=tuple(rows), gaps=tuple(gaps))


def list_exceptions(
    source: AuditSource, name: str | None, since: datetime | None, until: datetime | None
) -> ExceptionList:
    """Return the overrides, skipped steps, full promotions and unapproved stable models."""
    with open_trail(source, name) as trail:
        found = find_exceptions(trail)
        within = (one for one in found if (since or one.time) <= one.time <= (until or one.time))
        return ExceptionList(exceptions=tuple(within), gaps=tuple(trail.list_gaps(since, until)))


def read_entries(source: AuditSource, wanted: EntryFilter) -> list[AuditEntry]:
    """Return the matching entries in the order of the log.

    Raises:
        InvalidInputError: A kind is unknown.
    """
    with open_trail(source) as trail:
        return select_entries(trail, wanted)[::-1]


def select_entries(trail: AuditTrail, wanted: EntryFilter, cursor: int = 0) -> list[AuditEntry]:
    """Return the matching entries, newest first. A cursor is the first sequence number to return.

    Raises:
        InvalidInputError: A kind is unknown.
    """
    query = build_query(wanted)
    if not wanted.model:
        return trail.read(query)
    # Actions have no digest, and neither has any entry of a model that was deployed without one.
    digest = resolve_model(trail, wanted.model)
    loaded = (one for history in trail.histories.values() for one in history.revisions)
    own = [one for one in loaded if trail.find_origin(one["digest"], one["uri"])[0] == digest]
    own = [one for one in own if digest or _is_named(one, wanted.model)]
    revisions, uris = {one["revision"] for one in own}, {one["uri"] for one in own}

    def is_about_model(entry: AuditEntry) -> bool:
        named = {one.get("revision") for one in (entry.data, *entry.data.get("revisions", ()))}
        uri = (entry.data.get("spec") or {}).get("model", {}).get("uri", "")
        found = trail.find_origin(entry.digest, uri)[0] if uri else entry.digest
        return (found == digest if digest else uri in uris - {""}) or bool(revisions & named)

    entries = filter(is_about_model, trail.read(replace(query, limit=None)))
    return [one for one in entries if not cursor or one.sequence <= cursor][: query.limit]


def build_query(wanted: EntryFilter) -> AuditQuery:
    """Return the query for all filters but the model, newest first.

    Raises:
        InvalidInputError: A kind is unknown.
    """
    if unknown := set(wanted.kinds).difference(AuditKind):
        raise InvalidInputError(
            f"{min(unknown)!r} is not a kind of audit entry",
            hint=f"use {', '.join(AuditKind)}",
            code="InvalidAuditQuery",
        )
    return AuditQuery(
        deployment=wanted.name,
        kinds=tuple(map(AuditKind, wanted.kinds)),
        since=wanted.since,
        until=wanted.until,
        newest_first=True,
        limit=wanted.limit or None,
    )


def entry_to_dict(entry: AuditEntry) -> dict[str, Any]:
    """Return an entry as JSON."""
    return dict(to_jsonable_python(entry))


def resolve_model(trail: AuditTrail, model: str) -> str:
    """Return the digest for a digest or its beginning, a `models:/` URI, or a revision's name.

    The result is empty for a model that was deployed without a digest, and never registered.

    Raises:
        NotFoundError: The log has no such model.
        InvalidInputError: The log has several.
    """
    names = [(one.data.get("uri"), one.digest) for one in trail.registrations]
    for history in trail.histories.values():
        names += (("", one.digest) for one in history.entries)
        for one in history.revisions:
            digest = trail.find_origin(one["digest"], one["uri"])[0] if not one["digest"] else ""
            names += ((one[key], one["digest"] or digest) for key in ("revision", "uri", "model"))
    start = f"sha256:{found[1]}" if (found := _DIGEST.fullmatch(model)) else None
    if start and trail.find_origin(start, "")[1]:
        return start
    digests = sorted(
        {
            digest
            for name, digest in names
            if digest
            and model
            and (name in {model, f"models:/{model}"} or digest.startswith(start or "?"))
        }
    )
    if len(digests) > 1:
        raise InvalidInputError(
            f"{model} matches several models in the audit log",
            hint=f"use one of {', '.join(digests)}",
            code="AmbiguousModel",
        )
    if not digests and not any(_find_named(one, model) for one in trail.histories.values()):
        raise NotFoundError(
            f"the audit log has no model {model!r}",
            hint=Text(
                "use a digest, a revision or models:/NAME/VERSION, as shown by {sluice audit log}"
            ),
            code="ModelVersionNotFound",
        )
    return digests[0] if digests else ""


def _find_named(history: DeploymentHistory, model: str) -> Object | None:
    return next((one for one in reversed([*history.revisions]) if _is_named(one, model)), None)


def _is_named(revision: Object, model: str) -> bool:
    names = {revision[key] for key in ("revision", "uri", "model")} - {""}
    return not names.isdisjoint({model, f"models:/{model}"})


def list_model_gaps(deployments: Sequence[AuditedDeployment]) -> list[AuditGap]:
    """Return what the log lacks about the origin of these models."""
    gaps: list[AuditGap] = []
    for deployment, model in ((one, model) for one in deployments for model in one.models):
        title = model.model or model.revision or model.digest[:19]
        is_known = bool(model.uri or model.digest)
        problems = (
            ("UnknownRevision", not is_known, "is not in the log"),
            ("DigestNotPinned", is_known and not model.pinned, "was deployed without a digest"),
            ("NoTraining", is_known and not model.training, "has no training run in the log"),
        )
        gaps += (
            AuditGap(
                reason=reason,
                message=f"{title} {text}",
                namespace=deployment.namespace,
                deployment=deployment.name,
            )
            for reason, holds, text in problems
            if holds
        )
    return list(dict.fromkeys(gaps))


def find_present(trail: AuditTrail) -> datetime:
    """Return the present time. The operator's clock may be ahead of this machine's."""
    latest = (one.entries[-1].time for one in trail.histories.values() if one.entries)
    return max((datetime.now(UTC), *latest))


def _list_predictions(
    trail: AuditTrail, history: DeploymentHistory, request_id: str
) -> Iterator[TracedPrediction]:
    if trail.ledger is None:
        return
    query = RequestQuery(deployment=history.name, request=request_id)
    for part in trail.ledger.in_namespace(history.namespace).query(query).parts:
        time = datetime.fromtimestamp(part.at, UTC)
        unknown = {"revision": part.revision, "model": "", "uri": "", "digest": ""}
        revision = history.find_revision(part.revision) or unknown
        yield TracedPrediction(
            revision=part.revision,
            time=time,
            rows=part.rows,
            mirrored=part.mirrored,
            replaced=part.replaced,
            deployment=history.describe_revision(revision, time),
        )


def _describe_live(history: DeploymentHistory, body: Object, now: datetime) -> AuditedDeployment:
    status, declared = status_of(body), body["spec"].get("governance") or {}
    traffic, governance = status.get("traffic") or {}, status.get("governance") or {}
    weight = traffic.get("desiredWeight", 0)
    shares = {
        "stable": {"role": "stable", "weight": 100 - weight},
        "candidate": {
            "role": "candidate",
            "weight": weight,
            "mirror": traffic.get("mirrorPercent", 0),
        }
        if has_stable(body)
        else {"role": "first"},
    }
    revisions = [
        {"model": "", "digest": "", **one, **share}
        | {"revision": one["name"], "uri": hide_passwords(one["uri"])}
        for role, share in shares.items()
        if (one := status.get(role))
    ]
    return replace(
        history.describe(now, revisions),
        owner=declared.get("owner", ""),
        purpose=declared.get("purpose", ""),
        risk_class=governance.get("riskClass") or declared.get("riskClass", ""),
        policy=governance.get("policy", ""),
    )
