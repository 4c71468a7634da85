"""The spec of a ModelDeployment, version `sluice.dev/v1alpha1`.

Single-field constraints are declared on the field. Cross-field rules are in `validation/`. Saved
rehearsals are keyed by the `repr` of a spec, so it omits fields that affect no rollout.
"""

from datetime import timedelta
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field
from typing_extensions import override

from sluice_core.api.backends import BackendType
from sluice_core.api.base import ApiModel
from sluice_core.api.compatibility import Compatibility
from sluice_core.api.gate import (
    MAX_GATES,
    AnswerPart,
    ColumnName,
    CounterPair,
    ErrorScale,
    Gate,
    KeyFigure,
    Labels,
    MarginUnit,
    OnNoData,
    TemplateSpec,
)
from sluice_core.api.governance import Governance
from sluice_core.api.metric import Comparison, GateRole, Metric
from sluice_core.api.monitor import Monitor
from sluice_core.api.notifications import Notifications
from sluice_core.api.retraining import Retraining
from sluice_core.api.scalars import (
    DIGEST,
    MAX_HISTORY,
    Duration,
    Name,
    Percent,
    Quantity,
    SecretName,
    Uri,
)
from sluice_core.api.server import Baseline, Server, ServerRequest, get_model_uri, is_server_uri
from sluice_core.api.serving import Access, Autoscaling, Fallback, Outputs, Recording, Stream

__all__ = [
    "API_VERSION",
    "EXPERIMENT_STEP",
    "KIND",
    "AnalysisStep",
    "AnswerPart",
    "ApprovalStep",
    "Backend",
    "BackendType",
    "BacktestStep",
    "ClusterGateTemplate",
    "Comparison",
    "CounterPair",
    "ErrorScale",
    "Experiment",
    "Gate",
    "GateRole",
    "GateTemplate",
    "Ingress",
    "Isolation",
    "KeyFigure",
    "Labels",
    "MarginUnit",
    "Metadata",
    "Metric",
    "MirrorStep",
    "Model",
    "ModelDeployment",
    "OnInconclusive",
    "OnLateHarm",
    "OnNoData",
    "OnTimeout",
    "PauseStep",
    "PreviewStep",
    "Rollback",
    "Scoring",
    "Spec",
    "Step",
    "Strategy",
    "StrategyType",
    "TemplateKind",
    "TemplateMetadata",
    "TemplateRef",
    "TemplateSpec",
]
API_VERSION = "sluice.dev/v1alpha1"
KIND = "ModelDeployment"


class Isolation(StrEnum):
    """What a candidate shares with the stable revision."""

    AUTO = "Auto"
    """The candidate gets a copy of the Server that meets its requirements. It is shared only with
    `backend.server`, or if the deployment's name starts with a digit or has over 43 characters.
    """
    SHARED = "Shared"
    """Both are loaded by the same model servers, so a crash of the candidate also stops stable."""
    SERVER = "Server"
    """The candidate gets its own model servers, so that its failure cannot affect stable."""


class Ingress(StrEnum):
    """The ingress that splits the traffic of a SeldonDeployment (Seldon Core 1)."""

    ISTIO = "Istio"
    AMBASSADOR = "Ambassador"


class StrategyType(StrEnum):
    """How a candidate is rolled out."""

    CANARY = "Canary"
    """The candidate serves a growing share of requests."""
    SHADOW = "Shadow"
    """The candidate gets mirrored requests. Clients see none of its responses until promotion."""
    BLUE_GREEN = "BlueGreen"
    """The candidate is checked alongside stable, then gets all requests at once."""
    AB_TEST = "ABTest"
    """Both revisions serve at fixed weights. Stable stays unless the primary gate is proven."""
    IMMEDIATE = "Immediate"
    """The candidate gets all requests at once, unchecked. Only the bake protects clients."""


MAX_TESTERS = 64
_TESTER = r"^[^\x00-\x20\x7f]([^\x00-\x1f\x7f]*[^\x00-\x20\x7f])?$"
"""A header value has no control characters, and no spaces at its ends."""


class OnInconclusive(StrEnum):
    """The action to take when an analysis times out with undecided gates."""

    PAUSE = "Pause"
    ROLLBACK = "Rollback"
    PROCEED = "Proceed"


class OnTimeout(StrEnum):
    """The action to take when an approval times out."""

    PAUSE = "Pause"
    ROLLBACK = "Rollback"


class Backend(ApiModel):
    """Where the model is served."""

    type: BackendType = BackendType.SELDON_V2
    """What serves the model in a cluster. A change between SeldonV2 and Kubernetes moves the
    deployment once no rollout is in progress. Local mode uses its own engine, except for External.
    """
    isolation: Isolation = Isolation.AUTO
    """SeldonV2: whether a candidate gets its own model servers."""
    server: Name | None = None
    """SeldonV2: the Server that loads every revision. By default Seldon selects one that meets the
    requirements.
    """
    ingress: Ingress = Ingress.ISTIO
    """SeldonV1: the ingress that splits the traffic."""
    random_assignment: bool | None = Field(
        default=None, repr=False, exclude_if=lambda one: one is None
    )
    """External: `true` declares that your router assigns requests or users to versions at random,
    which a Canary requires.
    """


class Model(Server):
    """The model to serve: a package, or a server of your own. Changing it starts a rollout."""

    uri: Uri = Field(default_factory=get_model_uri, exclude_if=is_server_uri)
    """URI of the model package: `models:/NAME/VERSION`, `file:///folder` or `s3://bucket/path`.
    With `models:/NAME@ALIAS`, a rollout starts whenever the alias moves.
    """
    digest: str = Field(default="", max_length=80, pattern=DIGEST)
    """Required digest of the package. The server rejects any other package, and an alias that moves
    to one is not followed.
    """
    requirements: tuple[Annotated[str, Field(max_length=63)], ...] = Field(
        default=(), max_length=16
    )
    """Capabilities that the model server must offer."""
    memory: Quantity = ""
    """Memory per replica, for example `512Mi`. It is used to schedule the model."""
    replicas: Annotated[int, Field(ge=1, le=100)] | None = None
    """Replicas per revision. Default: 1, or the number that an autoscaler of the Models sets."""
    allow_mirroring: bool | None = Field(default=None, repr=False)
    """`true` confirms that `url` or `image` may get copies of requests, which repeat their side
    effects and their cost.
    """
    baseline: Baseline | None = Field(default=None, repr=False)
    """The version of your server that serves today. A deployment without a stable revision starts
    with it, and then judges `version` against it.
    """
    set_champion: bool | None = Field(default=None, repr=False)
    """`false` stops this deployment from moving the `champion` alias, for example in staging."""

    @override
    def __repr_args__(self) -> list[tuple[str | None, object]]:
        """Keep the order by which saved rehearsals are keyed."""
        return sorted(super().__repr_args__(), key=lambda one: one[0] == "secret_name")

    @property
    def server(self) -> Server | None:
        """The fields that identify a server, or None for a package."""
        if self.version is None:
            return None
        return Server.model_construct(**{name: getattr(self, name) for name in Server.model_fields})

    @property
    def first(self) -> "Model":
        """The model with which a new deployment starts: the baseline, or else this one."""
        if self.baseline is None:
            return self
        fields, path = self.baseline.model_dump(exclude={"server_path"}), self.baseline.server_path
        if self.request or path:
            request = self.request or ServerRequest()
            fields["request"] = request.model_copy(update={"server_path": path})
        digest = self.digest and (self.baseline.image or "").partition("@")[2]
        return self.model_copy(update=fields | {"uri": get_model_uri(fields), "digest": digest})


class MirrorStep(ApiModel):
    """Mirrors requests to the candidate and discards its responses."""

    percent: Percent
    """Percentage of requests to mirror. 0 stops mirroring."""


class PauseStep(ApiModel):
    """Pauses the rollout at its current traffic."""

    duration: Duration | None = None
    """Length of the pause. If unset, it lasts until a user resumes the rollout."""


class AnalysisStep(ApiModel):
    """The rollout waits for the verdicts of gates."""

    gates: tuple[Name, ...] = Field(min_length=1, max_length=32)
    """Gates that must be proven safe before the rollout continues."""
    min_duration: Duration = timedelta(0)
    """Minimum duration, even if all gates are decided earlier."""
    max_duration: Duration = timedelta(hours=1)
    """Time after which `onInconclusive` applies."""
    on_inconclusive: OnInconclusive = OnInconclusive.PAUSE
    """Action if a gate is undecided after `maxDuration`."""


class ApprovalStep(ApiModel):
    """The rollout waits for manual approval."""

    timeout: Duration | None = None
    """How long to wait. Default: indefinitely."""
    on_timeout: OnTimeout = OnTimeout.PAUSE
    """Action if there is no approval within `timeout`."""


class PreviewStep(ApiModel):
    """Only named testers reach the candidate, until a tester signs off or rejects it."""

    testers: tuple[Annotated[str, Field(min_length=1, max_length=256, pattern=_TESTER)], ...] = (
        Field(min_length=1, max_length=MAX_TESTERS)
    )
    """Client names if `spec.access` requires a token. Otherwise, values of the header
    `x-sluice-user`, which is not authenticated.
    """


class BacktestStep(ApiModel):
    """Judges the candidate on past labels. Harm rolls it back, and Safe replaces new labels."""

    source: Annotated[str, Field(min_length=1, max_length=2048)] | None = None
    """Path or URL of a labelled table. Default: the project's source under `retraining` or the
    inputs of `recording`, whichever has more usable labels. Without any of them, only a result of
    `sluice rollout backtest` counts, also if it arrives in a later step.
    """
    query: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """Table name or SQL query, if `source` is a database."""
    label: ColumnName | None = None
    """Column of `source` with the labels. Default: the target of the model's project."""
    time: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """Column with each row's time, in any table of a backtest. Default: that of the model."""
    group: ColumnName | None = Field(default=None, exclude_if=lambda value: value is None)
    """Column that is equal for dependent rows, such as a customer or store. Default: the grouped
    split, `subject` or `entity` of the model's project."""
    cron_job: SecretName | None = None
    """Cluster: a suspended CronJob that is the template of the backtest's Job. Default:
    `retraining.cronJob`.
    """
    max_duration: Duration = timedelta(hours=1)
    """How long to wait for a result."""
    on_inconclusive: OnInconclusive = OnInconclusive.PROCEED
    """Action if there is no result in time, or it is neither Safe nor Harm. After Proceed, the
    shadow waits for new labels."""
    own_proof: bool | None = Field(default=None, exclude_if=lambda value: value is None)
    """Whether each model needs its own proof. By default, a routine refit under `retraining` passes
    on the proof of its recipe."""


class Step(ApiModel):
    """One rollout step. Set exactly one field besides `name`."""

    name: Name | None = None
    """Display name of the step."""
    set_weight: Annotated[int, Field(ge=1, le=100)] | None = None
    """Percentage of requests that the candidate serves from this step on. Stops mirroring."""
    mirror: MirrorStep | None = None
    """Mirror requests to the candidate from this step on."""
    pause: PauseStep | None = None
    """Pause the rollout."""
    analysis: AnalysisStep | None = None
    """Wait for gate verdicts."""
    approval: ApprovalStep | None = None
    """Wait for manual approval."""
    preview: PreviewStep | None = Field(default=None, repr=False)
    """Send testers to the candidate and wait for their sign-off. Only as the first step."""
    backtest: BacktestStep | None = Field(default=None, repr=False)
    """Judge the candidate on past labels. Only before the first mirror step."""

    @property
    def kinds(self) -> tuple[str, ...]:
        """The step kinds that are set. Admission ensures that there is exactly one."""
        every = ("set_weight", "mirror", "pause", "analysis", "approval", "preview", "backtest")
        return tuple(kind for kind in every if getattr(self, kind) is not None)

    @property
    def title(self) -> str:
        """The display title: the step's name, or a description of the step."""
        if self.name:
            return self.name
        if self.set_weight is not None:
            return f"weight {self.set_weight}"
        if self.mirror is not None:
            return f"mirror {self.mirror.percent}"
        return self.kinds[0]


EXPERIMENT_STEP = "experiment"


class Experiment(ApiModel):
    """An A/B test of two revisions, with fixed weights, a time limit and one deciding gate."""

    weight: Annotated[int, Field(ge=1, le=99)]
    """Percentage of requests that the candidate serves."""
    primary_gate: Name
    """The deciding Objective. The candidate is promoted when it is proven safe."""
    min_duration: Duration = timedelta(0)
    """Minimum duration, even if the gate is decided earlier."""
    duration: Duration
    """Maximum duration. If the gate is still undecided, the candidate is rolled back."""

    @property
    def plan(self) -> tuple[Step, ...]:
        """The experiment expressed as steps."""
        analysis = AnalysisStep(
            gates=(self.primary_gate,),
            min_duration=self.min_duration,
            max_duration=self.duration,
            on_inconclusive=OnInconclusive.ROLLBACK,
        )
        return (Step(set_weight=self.weight), Step(name=EXPERIMENT_STEP, analysis=analysis))


class Strategy(ApiModel):
    """How traffic is shifted to a candidate."""

    type: StrategyType
    """Canary raises the weight in steps, Shadow only mirrors, BlueGreen switches after its checks,
    ABTest runs an experiment, and Immediate switches at once.
    """
    steps: tuple[Step, ...] = Field(default=(), max_length=32)
    """Steps to run in order before promotion. Canary, Shadow and BlueGreen have default steps,
    which wait for a verdict on prediction quality. `sluice rollout plan` shows them.
    """
    experiment: Experiment | None = None
    """ABTest: the experiment that runs instead of steps."""
    ungated: bool = False
    """Allows a rollout without any enforced gate."""
    wait_for_quality: bool | None = Field(
        default=None, repr=False, exclude_if=lambda one: one is None
    )
    """`false` lets default steps or an experiment promote a candidate without a verdict on its
    prediction quality, for models that get no labels in time. It has no effect on your own steps.
    """
    max_weight_before_objectives: Annotated[int, Field(ge=1, le=100)] = 50
    """Maximum weight of a candidate until every Objective is proven safe."""

    @property
    def plan(self) -> tuple[Step, ...]:
        """The steps to run, with an experiment expanded into steps."""
        return self.steps if self.experiment is None else self.experiment.plan

    @property
    def preview(self) -> PreviewStep | None:
        """The preview step, if any. Admission ensures that it is the first step."""
        return self.steps[0].preview if self.steps else None

    @property
    def backtest(self) -> BacktestStep | None:
        """The backtest step, if any. Admission ensures that there is at most one."""
        return next((step.backtest for step in self.steps if step.backtest), None)


class TemplateKind(StrEnum):
    """The scope of a gate template."""

    GATE_TEMPLATE = "GateTemplate"
    """In the namespace of the deployment."""
    CLUSTER_GATE_TEMPLATE = "ClusterGateTemplate"
    """For all namespaces."""


class TemplateRef(ApiModel):
    """A reference to a gate template."""

    name: Name
    """Name of the template."""
    kind: TemplateKind = TemplateKind.GATE_TEMPLATE
    """Whether the template is namespaced or cluster-wide."""


class OnLateHarm(StrEnum):
    """What happens when labels prove harm after a promotion."""

    UNDO = "Undo"
    """Restore the previous model, if it is available and compatible."""
    REPORT = "Report"
    """Keep the model, and open an incident."""


class Scoring(ApiModel):
    """How the previous model keeps predicting on mirrored requests after a promotion."""

    period: Duration | None = None
    """For how long. `0s` unloads the previous model after the bake. The default is 365 days, or
    `0s` for a model behind a URL. A longer period applies from the next promotion.
    """
    percent: Annotated[int, Field(ge=1, le=100)] | None = None
    """The share of requests to mirror. The default is that of the shadow, and falls to 10 above
    10,000 mirrored rows a day, and to 1 above 200,000.
    """


class Rollback(ApiModel):
    """Settings for rollback after a promotion."""

    bake: Duration = timedelta(minutes=30)
    """Time after a promotion during which the old revision stays loaded and guardrails stay active.
    0s ends the rollout at once.
    """
    on_late_harm: OnLateHarm | None = Field(default=None, repr=False)
    """What happens when labels prove harm after the bake. The default is `Undo`."""
    scoring: Scoring | None = Field(default=None, repr=False)
    """Continues to compare a model with the previous one, if its rollout had a shadow."""


class Spec(ApiModel):
    """The desired state. The operator never writes it."""

    backend: Backend = Backend()
    """Where the model is served."""
    model: Model
    """The model to serve."""
    strategy: Strategy
    """How a new model is rolled out."""
    gates: tuple[Gate, ...] = Field(
        default=(),
        max_length=MAX_GATES,
        json_schema_extra={"x-kubernetes-list-map-keys": ["name"]},
    )
    """Checks that the candidate must pass. Names must be unique. A strategy without steps adds
    default gates, which `sluice rollout plan` shows.
    """
    gate_templates: tuple[TemplateRef, ...] = Field(default=(), max_length=8)
    """Templates whose gates also apply. If names collide, `gates` takes precedence, then the
    template listed first.
    """
    compatibility: Compatibility | None = Field(default=None, repr=False)
    """Accepted differences in inputs, classes and outputs. A candidate with any other difference
    from the stable model gets no traffic."""
    rollback: Rollback = Rollback()
    """Settings for rollback after a promotion."""
    monitor: Monitor | None = Field(default=None, repr=False)
    """Monitoring settings for the stable revision. If unset, the defaults apply."""
    retraining: Retraining | None = Field(default=None, repr=False)
    """Retraining settings. If unset, the model is not retrained."""
    recording: Recording | None = Field(default=None, repr=False)
    """Stores inputs for backtests, reviews and retraining. If unset, they are not stored."""
    access: Access | None = Field(default=None, repr=False)
    """Authentication and rate limits."""
    outputs: Outputs | None = Field(default=None, repr=False)
    """Which predictions are valid, and how invalid ones are handled."""
    fallback: Fallback | None = Field(default=None, repr=False)
    """What serves a request when the model fails or times out. If unset, clients get the error."""
    autoscaling: Autoscaling | None = Field(default=None, repr=False)
    """Load-based scaling of replicas in a cluster."""
    stream: Stream | None = Field(default=None, repr=False)
    """Kafka topics to score, and topics for labels, business events and the prediction log."""
    notifications: Notifications | None = Field(default=None, repr=False)
    """Additional receivers of webhooks about this deployment's rollouts."""
    governance: Governance | None = Field(default=None, repr=False)
    """Owner, purpose and risk class, which a GovernancePolicy can require."""
    suspend: bool = False
    """Suspends the rollout. A candidate that is proven harmful is still rolled back."""
    progress_deadline: Annotated[Duration, Field(ge=timedelta(seconds=30))] = timedelta(minutes=10)
    """Time in which a revision must become ready."""
    no_data_limit: Annotated[Duration, Field(ge=timedelta(seconds=10))] = timedelta(minutes=5)
    """Time without data after which a gate's `onNoData` applies."""
    revision_history_limit: Annotated[int, Field(ge=1, le=MAX_HISTORY)] = 10
    """Number of finished attempts to keep in the status. The last two promotions always stay."""

    @property
    def is_external(self) -> bool:
        """Whether Sluice only receives logs, and neither serves nor routes."""
        return self.backend.type is BackendType.EXTERNAL

    @property
    def starts_backtests(self) -> bool:
        """Whether the monitor runs the backtest step, because it has a source of labelled rows."""
        step, is_monitored = self.strategy.backtest, self.monitor is None or self.monitor.enabled
        return bool(step and is_monitored and (step.source or self.retraining or self.recording))

    def gate(self, name: str) -> Gate:
        """Return the gate with the given name. Admission ensures that it exists."""
        return next(gate for gate in self.gates if gate.name == name)


class Metadata(ApiModel, extra="allow"):
    """The part of Kubernetes' object metadata that Sluice reads."""

    name: Annotated[Name, Field(max_length=45)]
    """At most 45 characters, because names of resources are derived from it."""


class TemplateMetadata(ApiModel, extra="allow"):
    """The part of a template's metadata that Sluice reads."""

    name: Name
    """The name that deployments use to reference the template."""


class ModelDeployment(ApiModel):
    """A deployed model and the strategy for rolling out its new versions."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["ModelDeployment"]
    metadata: Metadata
    spec: Spec


class GateTemplate(ApiModel):
    """Gates that the ModelDeployments of a namespace share."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["GateTemplate"]
    metadata: TemplateMetadata
    spec: TemplateSpec


class ClusterGateTemplate(ApiModel):
    """Gates that ModelDeployments of all namespaces share."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["ClusterGateTemplate"]
    metadata: TemplateMetadata
    spec: TemplateSpec
