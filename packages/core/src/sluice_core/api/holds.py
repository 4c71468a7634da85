"""Holds, which keep a candidate from advancing, and the stored progress from which they follow."""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Annotated

from pydantic import AwareDatetime, Field

from sluice_core.api.base import StatusModel
from sluice_core.phase import ActionVerb

MAX_HOLDS = 256
MAX_POSTPONED = 64
MAX_HOLD_TEXT = 2048
OPT_OUT = "To go without a verdict on quality, set spec.strategy.waitForQuality: false"
DRAFT_STEPS = "copy `strategy` and `gates` from a file that `sluice rollout init` writes"
"""Default steps have no backtest, and stating one step would replace all of them."""
HoldKey = Annotated[str, Field(max_length=256)]
_Word = Annotated[str, Field(max_length=128)]
_Line = Annotated[str, Field(max_length=512)]
_Text = Annotated[str, Field(max_length=MAX_HOLD_TEXT)]
_Percent = Annotated[int, Field(ge=0, le=100)]


class HoldKind(StrEnum):
    """The cause of a hold."""

    MANUAL_PAUSE = "ManualPause"
    SUSPENDED = "Suspended"
    CLEARANCE = "Clearance"
    """A requirement of the GovernancePolicy is not met."""
    INCOMPATIBLE = "Incompatible"
    FINDING = "Finding"
    """A gate reports a trade-off, harm that only pauses, or a withdrawn verdict."""
    SUSPICION = "Suspicion"
    """A gate has nearly proven harm."""
    STEPS_EDITED = "StepsEdited"
    """An edit has removed the current step or one of its gates, or has put more traffic first."""
    SHARED_OUTAGE = "SharedOutage"
    STABLE_AWAY = "StableAway"
    NOT_READY = "NotReady"
    ROUTER = "Router"
    NO_METRICS = "NoMetrics"
    PREVIEW = "Preview"
    BACKTEST = "Backtest"
    ANALYSIS = "Analysis"
    PAUSE_STEP = "PauseStep"
    APPROVAL = "Approval"
    PROOF = "Proof"
    """The verdict on which a finished step rested no longer stands."""
    OBJECTIVE = "Objective"
    LATER_STEPS = "LaterSteps"
    SETTINGS_CHANGE = "SettingsChange"
    """The GovernancePolicy holds a change to stable's settings. It is no input of a decision."""


FINDING_KINDS = frozenset({HoldKind.FINDING, HoldKind.SUSPICION})
"""The holds that report evidence against the candidate. An action waives them only by name."""


class Forbids(StrEnum):
    """What a hold prevents. No hold prevents an abort, a rollback or an undo."""

    START = "Start"
    """Loading the model."""
    ADVANCE = "Advance"
    """The next step, more traffic of any kind, and the promotion."""
    TRAFFIC = "Traffic"
    """Raising the weight above `maxWeight`, and the promotion."""
    SETTINGS = "Settings"
    """Applying the changed settings."""


class Hold(StatusModel):
    """One reason why a candidate or a change of settings cannot advance."""

    key: HoldKey = ""
    """Opaque identifier, for `spec.holds` of a RolloutAction. It is valid for one attempt."""
    kind: _Word = ""
    """ManualPause, Suspended, Clearance, Incompatible, Finding, Suspicion, StepsEdited,
    SharedOutage, StableAway, NotReady, Router, NoMetrics, Preview, Backtest, Analysis, PauseStep,
    Approval, Proof, Objective, LaterSteps or SettingsChange."""
    forbids: _Word = ""
    """Start (loading the model), Advance (any progress), Traffic (a weight above `maxWeight`,
    and the promotion), or Settings."""
    max_weight: _Percent | None = None
    """The highest weight that a hold on Traffic permits."""
    blocking: bool = False
    """Whether the rollout waits for this hold now. Otherwise, it only limits a later step."""
    needs_user: bool = False
    """Whether the rollout is unlikely to continue unless a user acts."""
    subjects: tuple[_Line, ...] = Field(default=(), max_length=64)
    """The gates that the hold is about, or its requirement, fields or interface differences."""
    message: _Text = ""
    """Why the candidate is held."""
    remedy: _Text = ""
    """What releases the hold. It contains no command."""
    actions: tuple[_Word, ...] = Field(default=(), max_length=8)
    """The verbs of the RolloutActions that release the hold now, the mildest first."""
    newer_than: _Line = ""
    """The last action that was already pending when the hold appeared, and cannot release it."""


class Waiver(StatusModel):
    """A hold that a user or `onInconclusive: Proceed` has released in this attempt."""

    key: HoldKey = ""
    """The key of the hold."""
    kind: _Word = ""
    """The kind of the hold."""
    subjects: tuple[_Line, ...] = Field(default=(), max_length=64)
    """The subjects of the hold, such as the gates that were not proven safe."""
    verb: _Word = ""
    """The verb of the action, or Proceed."""
    by: _Line = ""
    """The user who requested the action."""
    at: AwareDatetime | None = None
    """When the hold was released."""
    max_weight: _Percent | None = None
    """The weight up to which an Objective is waived. 100 includes the promotion."""


class StepRecord(StatusModel):
    """A step as it was defined when it ran, by which it is recognized after an edit."""

    name: _Word = ""
    """The name of the step, if it has one."""
    kind: _Word = ""
    """The kind of the step."""
    weight: _Percent = 0
    """The candidate's weight during the step."""
    mirror: _Percent = 0
    """The percentage of mirrored requests during the step."""
    seconds: Annotated[int, Field(ge=0)] = 0
    """The minimum duration of the step."""
    gates: tuple[_Word, ...] = Field(default=(), max_length=64)
    """The gates for which the step waits."""


class Proof(StatusModel):
    """A Safe verdict on which a finished step rested."""

    gate: _Word = ""
    """The name of the gate."""
    definition: _Word = ""
    """A hash of the gate's definition at that time."""
    weight: _Percent = 0
    """The candidate's weight at that time."""


class Progress(StatusModel):
    """The steps that the candidate has run in this attempt."""

    finished: tuple[StepRecord, ...] = Field(default=(), max_length=64)
    """The finished steps, in order."""
    current: StepRecord = StepRecord()
    """The step that is running."""
    postponed: tuple[StepRecord, ...] = Field(default=(), max_length=MAX_POSTPONED)
    """Steps that were running when an edit returned the rollout to an earlier one."""
    serial: Annotated[int, Field(ge=0)] = 0
    """Increases whenever a step starts, so that an action ends only the step that its user saw."""
    edited: bool = False
    """Whether the spec no longer has the current step."""
    proofs: tuple[Proof, ...] = Field(default=(), max_length=64)
    """The verdicts on which finished steps rested."""


class ManualPause(StatusModel):
    """A user's pause, which lasts until a user ends it, whatever else pauses the rollout."""

    action: _Line = ""
    """The action that requested the pause."""
    message: _Text = ""
    """The user and the reason."""


def build_change_hold(fields: Sequence[str], *, is_rejected: bool) -> Hold:
    """Return the hold on a change of the stable model's settings.

    It has no key, because no RolloutAction releases it.
    """
    cause = "an approver has rejected it" if is_rejected else "the governance policy holds it"
    withdrawal = "To withdraw it, apply the earlier spec"
    return Hold(
        kind=HoldKind.SETTINGS_CHANGE,
        forbids=Forbids.SETTINGS,
        blocking=True,
        needs_user=True,
        subjects=tuple(fields),
        message=f"The change to {', '.join(fields)} is not in effect, because {cause}",
        remedy=withdrawal if is_rejected else f"Meet the GovernancePolicy. {withdrawal}",
    )


def parse_candidate_holds(published: Iterable[object]) -> tuple[Hold, ...]:
    """Return the items of `status.holds` that are about a candidate."""
    holds = map(Hold.model_validate, published)
    return tuple(one for one in holds if one.kind != HoldKind.SETTINGS_CHANGE)


def select_keys(holds: Iterable[Hold], verb: ActionVerb) -> tuple[str, ...]:
    """Return the keys that a client sends with an action, given the holds that its user saw."""
    return tuple(one.key for one in holds if verb in one.actions)
