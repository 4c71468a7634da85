"""RolloutAction: a user's request, which is executed once and kept as an audit record."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from sluice_core.api.base import ApiModel, ObjectMeta, StatusModel
from sluice_core.api.holds import MAX_HOLDS, HoldKey
from sluice_core.api.scalars import Name
from sluice_core.api.status import Instant, Text, Word
from sluice_core.phase import ActionVerb


class ActionState(StrEnum):
    """The result of an action."""

    DONE = "Done"
    """The action was executed."""
    IGNORED = "Ignored"
    """The action was not possible and had no effect. The message gives the reason."""


class ActionSpec(ApiModel):
    """The requested action. Immutable."""

    target: Annotated[Name, Field(max_length=45)]
    """Name of the ModelDeployment in the same namespace."""
    revision: Name
    """The revision that the user saw. The action is ignored if the revision has changed."""
    verb: ActionVerb
    """The action. The user needs the same RBAC verb, in lower case, on the ModelDeployment."""
    by: Annotated[str, Field(min_length=1, max_length=512)]
    """The user's name, as authenticated by the API server."""
    reason: Annotated[str, Field(max_length=1024)] = ""
    """Reason for the action."""
    step: Annotated[int, Field(ge=1, le=1000)] | None = None
    """The step that the user saw, from 1. Promote, Resume and SkipStep are ignored at any other."""
    holds: Annotated[tuple[HoldKey, ...], Field(max_length=MAX_HOLDS)] | None = None
    """Keys from `status.holds` that the user saw. The action releases no other hold. Default: the
    holds that the status listed when the operator received the action, without findings and
    suspicions. To keep a model whose promotion labels contradict, list `VerdictOverturned`."""


class ActionStatus(StatusModel):
    """The result of the action. Only the operator writes it."""

    state: ActionState | None = None
    """Done or Ignored. Absent until the operator has processed the action."""
    message: Text = ""
    """The effect of the action, or why it had none."""
    model: Word = ""
    """Name and version of the revision's model, such as `churn/3`, if the deployment knows it."""
    at: Instant | None = None
    """When the action was processed."""


class RolloutAction(ApiModel):
    """A request to pause, resume, promote, abort, retry or undo a rollout."""

    api_version: Literal["sluice.dev/v1alpha1"]
    kind: Literal["RolloutAction"]
    metadata: ObjectMeta
    spec: ActionSpec
    status: ActionStatus = ActionStatus()
