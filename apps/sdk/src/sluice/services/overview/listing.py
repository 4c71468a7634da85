"""Reads all deployments and incidents that a user can see, and summarizes each in one row."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from sluice_core.api.incident import Incident, IncidentState
from sluice_core.api.metric import GateRole
from sluice_core.api.status import GateStatus, ModelDeploymentStatus
from sluice_core.errors import DamagedError
from sluice_core.phase import NOT_RECOMMENDED, Phase
from sluice_core.types import Verdict
from sluice_kube.errors import SluiceError
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, Object, name_of, namespace_of
from sluice_operator.controller.label_sync import LABELS_ON_TIME

from sluice.services.installation.access import Access
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.errors import format_message
from sluice.services.monitor.incidents import LIST_INCIDENTS
from sluice.services.monitor.objects import parse_object
from sluice.services.overview.attention import (
    Finding,
    Inspection,
    describe_incident,
    name_desired,
)
from sluice.services.rollouts.gate_line import describe_concern, is_starting
from sluice.services.rollouts.snapshot import Snapshot, name_revision

NO_DATA: Final = "No data"
_RANKS: Final[dict[str, int]] = {
    Verdict.HARM: 0,
    NO_DATA: 2,
    Verdict.INCONCLUSIVE: 3,
    Verdict.SAFE: 4,
}
"""The worst comes first. A concern, such as a trade-off, has rank 1."""
_MALFORMED: Final = (DamagedError, KeyError, TypeError, ValueError, AttributeError)
"""What reading an object raises after it was edited by hand."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The state of one deployment."""

    namespace: str
    name: str
    phase: str
    """The phase that `sluice rollout list` shows."""
    stable: str
    is_serving: bool
    """Whether the stable model responds to requests."""
    candidate: str
    """The model that is being rolled out, waits for clearance, or was rolled back."""
    share: int | None
    """The candidate's percentage of requests, as the router reports it. None if unknown."""
    mirror: int
    verdict: str
    """The worst verdict or concern of the enforced gates, or "" if they evaluate no model."""
    owner: str
    risk_class: str
    is_log_only: bool = False

    def matches(self, query: str) -> bool:
        """Return whether every word of a search occurs in the row, in any letter case."""
        text = f"{self.namespace} {self.name} {self.stable} {self.candidate} {self.owner}"
        return all(word in text.casefold() for word in query.casefold().split())


@dataclass(kw_only=True)
class Overview:
    """The deployments of an installation, and what needs a person."""

    rows: list[Row] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    """The most urgent comes first, and within a topic the newest."""
    problems: list[str] = field(default_factory=list)
    """What could not be read. If there are any, the rows and findings are incomplete."""
    is_running: bool = True
    """False if a local installation is stopped."""
    is_unattended: bool = False
    """Whether it still serves requests, because its controller has crashed."""


def read_overview(access: Access, namespace: str = "") -> Overview:
    """Read one namespace, or all that the user can see."""
    place = choose_installation(access.target)
    overview = Overview(is_running=place.is_running(), is_unattended=place.is_unattended())
    list_objects = partial(access.list_readable, namespace=namespace, problems=overview.problems)

    for body in list_objects(MODEL_DEPLOYMENT):
        _add_deployment(overview, body)
    try:
        for body in list_objects(INCIDENT):
            _add_incident(overview, body)
        for one in access.list_denied(INCIDENT, namespace):
            denial = access.find_denial(LIST_INCIDENTS, one)
            overview.problems.append(f"Cannot read the incidents. {denial}")
    except SluiceError as error:
        overview.problems.append(f"Cannot read the incidents: {format_message(error)}")
    overview.findings = list(_drop_repeats(overview.findings))
    overview.rows.sort(key=lambda row: (row.namespace, row.name))
    overview.findings.sort(key=lambda one: (one.topic, -one.since.timestamp() if one.since else 0))
    return overview


def _drop_repeats(findings: Sequence[Finding]) -> Iterator[Finding]:
    """Omit an alarm that an incident covers, and list a namespace's problem with labels once."""
    covered = {(one.namespace, one.deployment) for one in findings if one.screen == "incident"}
    shared = defaultdict[tuple[str, str], list[Finding]](list)
    for one in findings:
        if one.key == LABELS_ON_TIME:
            shared[one.namespace, one.detail].append(one)
        elif one.screen != "monitor" or (one.namespace, one.deployment) not in covered:
            yield one
    for first, *others in shared.values():
        scope = " This may concern any deployment of the namespace." if others else ""
        yield replace(first, sentence=first.sentence + scope)


def _add_deployment(overview: Overview, body: Object) -> None:
    snapshot = Snapshot(
        body=body, is_running=overview.is_running, is_unattended=overview.is_unattended
    )
    try:
        row, findings = _build_row(snapshot), list(Inspection(snapshot).list_findings())
    except _MALFORMED as error:
        overview.problems.append(
            f"The deployment {name_of(body)} in namespace {namespace_of(body)} has an invalid spec"
            f" or status ({type(error).__name__}: {error}); apply it again"
        )
        return
    overview.rows.append(row)
    overview.findings.extend(findings)


def _add_incident(overview: Overview, body: Object) -> None:
    status = body.get("status")
    if isinstance(status, dict) and status.get("state") == IncidentState.CLOSED:
        return
    try:
        incident = parse_object(Incident, body)
    except DamagedError as error:
        overview.problems.append(str(error))
    else:
        overview.findings.append(describe_incident(incident, namespace_of(body)))


def _build_row(snapshot: Snapshot) -> Row:
    body, status = snapshot.body, snapshot.status
    stated = body["spec"].get("governance") or {}
    candidate = name_revision(status.candidate or snapshot.held)
    is_rejected = snapshot.is_current and status.phase in {Phase.ROLLED_BACK, NOT_RECOMMENDED}
    if not candidate and (is_rejected or not status.stable):
        candidate = name_desired(body)
    is_routed = snapshot.is_running or snapshot.is_unattended
    return Row(
        namespace=namespace_of(body),
        name=snapshot.name,
        phase=snapshot.phase,
        stable=name_revision(status.stable),
        is_serving=is_routed and snapshot.find_condition("Ready").is_true,
        candidate=candidate,
        share=status.traffic.observed_weight if is_routed and status.candidate else 0,
        mirror=status.traffic.mirror_percent if is_routed else 0,
        verdict=_find_worst_verdict(snapshot) if snapshot.is_live and not snapshot.held else "",
        is_log_only=snapshot.is_log_only,
        owner=str(stated.get("owner", "")),
        risk_class=str(snapshot.governance.risk_class or stated.get("riskClass", "")),
    )


def _find_worst_verdict(snapshot: Snapshot) -> str:
    """Return the worst verdict. The status keeps the gates of a finished attempt, so skip those."""
    status = snapshot.status
    if status.phase in {Phase.ROLLED_BACK, NOT_RECOMMENDED}:
        return Verdict.HARM.value if snapshot.last_attempt.code == "GateHarm" else ""
    if not status.verdict or is_starting(status):
        return ""
    gates = [one for one in status.gates if one.role != GateRole.OBSERVE]
    if status.phase in {Phase.PROMOTING, Phase.BAKING}:  # no verdict is awaited any longer
        gates = [one for one in gates if one.verdict == Verdict.HARM or one.blind_since]
    is_counting = any(one.samples for one in gates)
    found = (_get_verdict(one, status, is_counting=is_counting) for one in gates)
    return min(found, key=lambda one: _RANKS.get(one, 1), default="")


def _get_verdict(gate: GateStatus, status: ModelDeploymentStatus, *, is_counting: bool) -> str:
    if gate.verdict == Verdict.HARM:
        return gate.verdict
    if gate.concern and f"{gate.name}/{gate.concern}" not in status.accepted:
        return describe_concern(gate, ())
    is_for_later = is_counting and not gate.wait  # such as a canary's gate in a shadow
    if gate.blind_since or not (gate.samples or is_for_later):
        return NO_DATA
    return Verdict.INCONCLUSIVE.value if gate.wait or gate.concern else gate.verdict
