"""The results of questions about the audit log. `entry` is always a sequence number in the log."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from pydantic_core import to_jsonable_python
from sluice_ledger.audit import AuditEntry as AuditEntry  # noqa: PLC0414 - for the CLI


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditResult:
    """A result that can be converted to JSON."""

    def to_dict(self) -> dict[str, Any]:
        """Return the result as the command prints it with `-o json`."""
        return dict(to_jsonable_python(self))


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditGap:
    """Something that the log cannot show.

    Attributes:
        reason: A stable identifier, such as `BeforeLog`.
        message: What is missing.
        deployment: The deployment, or an empty string if the gap concerns all.
        since: The start of the affected period, if it is known.
        until: Its end, or None if it continues or there is no period.
    """

    reason: str
    message: str
    namespace: str = ""
    deployment: str = ""
    since: datetime | None = None
    until: datetime | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedTraining:
    """The origin of a model, as its training run or registration reported it.

    Attributes:
        trainers: Everyone who reported training or registering it. Names are not authenticated.
        run: The ID of the MLflow run.
        data: The digests, row counts and table versions of the data.
        code: The digest of Sluice's training code.
        commit: The Git commit of the project.
        parameters: The digest of the project's settings.
        writer: The ledger token that sent the entry, or `direct`.
    """

    trainers: tuple[str, ...]
    time: datetime
    run: str
    data: Mapping[str, Any]
    code: str
    commit: str
    parameters: str
    metrics: Mapping[str, float]
    imported: bool
    writer: str
    entry: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedDecision:
    """An approval, rejection, revocation or override of a model.

    Attributes:
        state: For an approval or override: `counted`, `revoked`, `expired`, `signed off`,
            `for a trade-off`, `not needed`, `no longer counted` or `not counted`, at that time.
        by_trainer: Whether the person is also one of the model's trainers.
    """

    by: str
    role: str
    decision: str
    reason: str
    time: datetime
    expires: datetime | None
    state: str
    by_trainer: bool
    entry: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedModel:
    """One model of one deployment at one time.

    Attributes:
        digest: The package's digest. Empty if the log does not have it.
        pinned: Whether the deployment required that digest. If not, it is the registered one.
        role: `stable`, `candidate`, `first` (a first model that does not serve yet), `previous`
            or `standby`. Empty if it was not loaded.
        weight: Its percentage of requests.
        mirror: The percentage of requests that it got a copy of.
        approvers: The people whose approvals the operator counted.
        released_by: Who applied it in local mode, and whose actions advanced its rollout.
        decisions: Its approvals, rejections, revocations and overrides.
        requirements: The `name`, `met` and `message` of each requirement of its risk class. For a
            model that was promoted under a policy, they are those at its promotion.
        training: Its training run, or None if the log does not have it.
        settings: The `outputs`, `fallback` and other feature sources that were in effect for it.
    """

    revision: str
    model: str
    uri: str
    digest: str
    pinned: bool
    role: str = ""
    weight: int = 0
    mirror: int = 0
    approvers: tuple[str, ...] = ()
    decisions: tuple[RecordedDecision, ...] = ()
    requirements: tuple[Mapping[str, Any], ...] = ()
    training: RecordedTraining | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)
    released_by: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedDeployment:
    """One deployment during a period in which its traffic did not change.

    Attributes:
        owner: Its declared owner.
        purpose: Its declared purpose.
        risk_class: The risk class in its clearance, or else the declared one.
        since: When the traffic began. None if the log does not have the deployment.
        until: When it ended, or None if it has not.
        policy: The name of the GovernancePolicy, if there was one.
        models: A `sluice.AuditedModel` for each revision.
    """

    namespace: str
    name: str
    owner: str
    purpose: str
    risk_class: str
    policy: str
    since: datetime | None
    until: datetime | None
    models: tuple[AuditedModel, ...]
    entry: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ServingHistory(AuditResult):
    """What served at one moment or during one day, with a row for each change of traffic."""

    since: datetime
    until: datetime
    deployments: tuple[AuditedDeployment, ...]
    gaps: tuple[AuditGap, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class TracedPrediction:
    """The rows of a request that one revision predicted.

    Attributes:
        mirrored: Whether the revision got only a copy, so that the client did not see its response.
        deployment: The deployment at that time. Its `models` has only this revision.
        replaced: How many predictions `spec.outputs` replaced, by the value that the client got.
    """

    revision: str
    time: datetime
    rows: int
    mirrored: bool
    deployment: AuditedDeployment
    replaced: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestTrace(AuditResult):
    """The models that handled a request, with their approvals and origin."""

    request_id: str
    predictions: tuple[TracedPrediction, ...]
    gaps: tuple[AuditGap, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelTrace(AuditResult):
    """The origin of a model, and its approvals in each deployment that has used it."""

    digest: str
    training: RecordedTraining | None
    deployments: tuple[AuditedDeployment, ...]
    gaps: tuple[AuditGap, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedException:
    """A departure from the usual release process.

    Attributes:
        kind: `Override`, `SkipStep`, `PromoteFull`, `Promote`, `Accept`, `UnknownAction`,
            `ImmediatePromotion`, `UnapprovedStable`, `UnapprovedSettings`, `TrainerValidated`,
            `OverturnedModelReturned`, `ReleasedWithoutPolicy`, `ClassLowered` or `PolicyRemoved`.
    """

    time: datetime
    kind: str
    namespace: str
    deployment: str
    model: str
    digest: str
    by: str
    reason: str
    entry: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ExceptionList(AuditResult):
    """Exceptions, oldest first, and the periods for which the list may be incomplete."""

    exceptions: tuple[RecordedException, ...]
    gaps: tuple[AuditGap, ...]
