"""Reads and updates the incidents of a local installation or a cluster."""

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from sluice_base.text import Text
from sluice_core.api.incident import (
    MAX_ACTIONS,
    MAX_REASON,
    Incident,
    IncidentAction,
    IncidentState,
    IncidentVerb,
)
from sluice_core.errors import DamagedError, SpecError
from sluice_kube.errors import ConflictError, ForbiddenError
from sluice_kube.resources import DEPLOYMENT_LABEL, INCIDENT, Object, namespace_of, status_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.home import NAMESPACE

from sluice.services.installation.access import Access, Right
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn
from sluice.services.monitor.objects import (
    StaleRequestError,
    list_objects,
    parse_object,
    suggest_names,
)
from sluice.services.monitor.view import is_down
from sluice.services.monitor.wording import (
    describe_client_harm,
    format_time,
)
from sluice.services.rollouts.status import open_rollouts

__all__ = [
    "LIST_INCIDENTS",
    "UPDATE_INCIDENTS",
    "VIEW_INCIDENTS",
    "Incident",
    "append_action",
    "format_seen",
    "get_incident",
    "incident_to_dict",
    "list_incidents",
    "list_verbs",
    "read_incidents",
    "record_action",
    "search_incidents",
    "suggest_commands",
]

VIEW_INCIDENTS = Right(verb="get", kind=INCIDENT, role="sluice-viewer")
LIST_INCIDENTS = Right(verb="list", kind=INCIDENT, role="sluice-viewer")
UPDATE_INCIDENTS = Right(verb="update", kind=INCIDENT, role="sluice-releaser")
ATTEMPTS = 10
"""The number of write attempts, because the monitor and other users update the same object."""
_DOWN = Text("Sluice is not running, so incidents are not opened or updated; run {sluice up}")


@dataclass(frozen=True, slots=True, kw_only=True)
class IncidentList:
    """Incidents with their namespaces: open ones first, then newest first."""

    rows: list[tuple[str, Incident]]
    problems: list[str]
    """The errors of the incidents that cannot be read."""
    start_command: str
    """The command that starts a local installation, if it is not running."""

    @property
    def open_count(self) -> int:
        """The number of incidents that are not closed."""
        return sum(_is_open(incident) for _, incident in self.rows)


def search_incidents(access: Access, namespace: str, deployment: str, state: str) -> IncidentList:
    """Return the incidents that a user can see. `state` is `open` or `closed`; "" matches all."""
    rows, problems, command = [], list[str](), ""
    if access.traits.has_namespaces:
        problems += [
            access.find_denial(LIST_INCIDENTS, one)
            for one in access.list_denied(INCIDENT, namespace)
        ]
        for body in access.list_objects(INCIDENT, namespace):
            try:
                rows.append((namespace_of(body), parse_object(Incident, body)))
            except DamagedError as error:
                problems.append(str(error))
    else:  # unlike a listing, this reports corrupt files
        target = access.select(namespace or NAMESPACE)
        incidents, problems = read_incidents(open_rollouts(target))
        rows = [(NAMESPACE, one) for one in incidents]
        command = target.format_command("up") if is_down(target) else ""
    rows = [
        (place, one)
        for place, one in rows
        if deployment in {"", one.spec.deployment}
        and state in {"", "open" if _is_open(one) else "closed"}
    ]
    rows.sort(
        key=lambda row: (bool(describe_client_harm(row[1].status)), _rank(row[1])), reverse=True
    )
    return IncidentList(rows=rows, problems=problems, start_command=command)


def list_incidents(
    target: Target, deployment: str, *, only_open: bool
) -> tuple[list[Incident], list[str]]:
    """Return the incidents of one or all deployments, and warn about each unreadable one.

    Returns:
        The incidents, and the errors of those that cannot be read.

    Raises:
        SpecError: The deployment does not exist and has no incidents.
    """
    place = open_rollouts(target)
    incidents, problems = read_incidents(place, deployment)
    if deployment and not incidents:
        place.find(deployment)
    for warning in (*problems, *([_DOWN] if is_down(target) else [])):
        warn(warning)
    return [one for one in incidents if _is_open(one) or not only_open], problems


def get_incident(target: Target, name: str) -> Incident:
    """Return an incident.

    Raises:
        SpecError: The incident does not exist.
    """
    incident = parse_object(Incident, _find_incident(open_rollouts(target), name))
    if is_down(target) and _is_open(incident):
        warn(_DOWN)
    return incident


def has_earlier_model(target: Target, deployment: str) -> bool:
    """Return whether a deployment can undo a promotion, as far as the user may read it."""
    with suppress(SpecError, ForbiddenError):
        status = status_of(open_rollouts(target).find(deployment))
        return bool(status.get("previous") or status.get("undoTarget"))
    return False


def read_incidents(place: Rollouts, deployment: str = "") -> tuple[list[Incident], list[str]]:
    """Return the incidents (open first, then newest first) and the errors of unreadable ones."""
    incidents, problems = [], []
    selector = f"{DEPLOYMENT_LABEL}={deployment}" if deployment else ""
    for body in list_objects(place, INCIDENT, selector).values():
        try:
            if isinstance(body, DamagedError):
                problems.append(str(body))
            else:
                incidents.append(parse_object(Incident, body))
        except DamagedError as error:
            problems.append(str(error))
    return sorted(incidents, key=_rank)[::-1], problems


def _rank(incident: Incident) -> tuple[bool, str, int]:
    return _is_open(incident), format_time(incident.status.opened_at), incident.spec.number


def record_action(
    target: Target, name: str, verb: str, reason: str, option: str, *, seen: str | None = None
) -> Incident:
    """Record the user's action, and return the incident, in which it is the last action.

    `option` is the name of the reason in error messages. With `seen` from `format_seen`, repeating
    the request has no effect, even after the monitor has processed it.

    Raises:
        StaleRequestError: The incident has changed since `seen`.
        SpecError: The reason is missing or too long, or the incident does not accept the action.
    """
    if verb == IncidentVerb.NOTE and not reason.strip():
        raise SpecError(
            f"{name}: a note needs text", hint=f"pass it with {option}", code="MissingOption"
        )
    reason = os.fsencode(reason).decode(errors="backslashreplace")
    if len(reason) > MAX_REASON:
        raise SpecError(
            f"{option} has {len(reason):,} characters; the limit is {MAX_REASON:,}, so shorten it",
            code="MessageTooLong",
        )
    place = open_rollouts(target)
    user = choose_installation(target).find_user(place)
    action = IncidentAction(verb=IncidentVerb(verb), by=user, reason=reason)
    incident = append_action(place, name, action, seen)
    if is_down(target):
        warn(Text("Sluice is not running; the action takes effect after {sluice up}"))
    return incident


def append_action(
    place: Rollouts, name: str, action: IncidentAction, seen: str | None = None
) -> Incident:
    """Append an action and return the incident. Repeating a pending action has no effect.

    Raises:
        SpecError: The incident does not exist, is closed or is full.
        ClusterError: The incident cannot be written.
    """
    for _ in range(ATTEMPTS):
        body = _find_incident(place, name)
        incident = parse_object(Incident, body)
        if action in list_pending(incident)[-1:]:
            return incident
        if seen is not None and _is_repeated(incident, action, seen):
            return incident
        _check_action(incident, action.verb)
        spec = {**body["spec"], "actions": [*body["spec"].get("actions", ()), action.to_dict()]}
        try:
            with suppress(ConflictError):
                written = place.cluster.replace(INCIDENT, {**body, "spec": spec})
                return parse_object(Incident, written)
        except ForbiddenError as error:
            if error.code != "Forbidden":
                raise
            raise ForbiddenError(
                f"{error}; the role sluice-releaser grants this permission", code=error.code
            ) from error
    raise ConflictError(
        f"{name}: the action was not recorded because of concurrent updates", hint="try again"
    )


def format_seen(incident: Incident) -> str:
    """Return a text that identifies an incident, its number of actions, and its alarms."""
    uid, status = (incident.metadata.model_extra or {}).get("uid", ""), incident.status
    alarms = ",".join([status.severity, *status.signals, str(len(status.causes))])
    return f"{uid}/{len(incident.spec.actions)}/{alarms}"


def _is_repeated(incident: Incident, action: IncidentAction, seen: str) -> bool:
    """Return whether the action was recorded after `seen`.

    Raises:
        StaleRequestError: It was not, and the user has not seen what it would apply to.
    """
    uid, _, alarms = format_seen(incident).split("/", 2)
    seen_uid, count, seen_alarms = [*seen.split("/", 2), "", ""][:3]
    if seen_uid == uid and re.fullmatch(r"[0-9]{1,4}", count):
        if action in incident.spec.actions[int(count) :]:
            return True
        if seen_alarms == alarms or action.verb is IncidentVerb.NOTE:
            return False
    raise StaleRequestError(
        "The incident has changed since you opened this page, so nothing was changed. Check its"
        " timeline, and try again."
    )


def list_verbs(incident: Incident) -> list[str]:
    """Return the actions that an incident accepts, without a second acknowledgement."""
    verbs = []
    for verb in IncidentVerb:
        with suppress(SpecError):
            _check_action(incident, verb)
            if verb is not IncidentVerb.ACKNOWLEDGE or not _is_taken(incident):
                verbs.append(verb.value)
    return verbs


def _is_taken(incident: Incident) -> bool:
    return incident.status.state is IncidentState.ACKNOWLEDGED or any(
        one.verb is IncidentVerb.ACKNOWLEDGE for one in list_pending(incident)
    )


def _check_action(incident: Incident, verb: IncidentVerb) -> None:
    name, actions = incident.metadata.name, incident.spec.actions
    is_closed = _is_ending(incident)
    if is_closed and verb is not IncidentVerb.NOTE:
        raise SpecError(
            Text(
                "{}: the incident is already closed; you can still add a note with"
                " {sluice incidents note}",
                name,
            ),
            code="IncidentClosed",
        )
    if len(actions) >= MAX_ACTIONS:
        raise SpecError(
            f"{name}: the incident has reached its limit of {MAX_ACTIONS} actions and accepts no"
            " more",
            code="TooManyActions",
        )
    if len(actions) == MAX_ACTIONS - 1 and not is_closed and verb is not IncidentVerb.CLOSE:
        raise SpecError(
            f"{name}: an incident holds at most {MAX_ACTIONS} actions, and the last one is reserved"
            " for `close`",
            code="TooManyActions",
        )


def _find_incident(place: Rollouts, name: str) -> Object:
    body = place.cluster.get(INCIDENT, place.namespace, name)
    if body is None:
        known = list_objects(place, INCIDENT)
        raise SpecError(
            f"{name}: no such incident", hint=suggest_names(name, known), code="IncidentNotFound"
        )
    return body


def list_pending(incident: Incident) -> tuple[IncidentAction, ...]:
    """Return the actions that the monitor has not processed yet."""
    return incident.spec.actions[incident.status.actions_seen :]


def _is_open(incident: Incident) -> bool:
    return incident.status.state is not IncidentState.CLOSED


def _is_ending(incident: Incident) -> bool:
    """Return whether the incident is closed, or will be in the monitor's next pass."""
    return not _is_open(incident) or IncidentVerb.CLOSE in {a.verb for a in incident.spec.actions}


def suggest_commands(incident: Incident) -> list[tuple[str, ...]]:
    """Return the words of the commands that a user would run next."""
    if _is_ending(incident):
        return []
    name, is_taken = incident.metadata.name, _is_taken(incident)
    return [
        ("monitor", incident.spec.deployment, "--report", "report.html"),
        ("incidents", "close", name, "-m", "REASON") if is_taken else ("incidents", "ack", name),
    ]


def incident_to_dict(incident: Incident) -> dict[str, Any]:
    """Return the name, spec and status of an incident as plain values."""
    return {"name": incident.metadata.name, **incident.spec.to_dict(), **incident.status.to_dict()}
