"""`parameters.server` of `model-settings.json`, which is a plain `spec.model`."""

from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel
from sluice_package.objective import Goal


class _Section(BaseModel):
    model_config = ConfigDict(frozen=True, alias_generator=to_camel)


class RequestSettings(_Section):
    """`spec.model.request`."""

    path: str = "/predict"
    method: str = "POST"
    server_path: str = ""
    other_paths: tuple[str, ...] = ()
    credentials: str = ""
    example: str = ""
    rows: str = ""
    id: str = ""
    timeout_seconds: float = Field(default=15, gt=0)


class ObjectiveSettings(_Section):
    """`spec.model.objective`."""

    goal: Goal | Literal["feedback"]
    error_cap: float | None = Field(default=None, gt=0)


class IdentitySettings(_Section):
    """`spec.model.identity`."""

    header: str = ""
    field: str = ""
    probes: tuple[str, ...] = ()


class RelaySettings(_Section):
    """The fields that the relay needs. It ignores the others."""

    url: str = Field(pattern=r"^https?://[^@?#\s/][^@?#\s]*$")
    request: RequestSettings = RequestSettings()
    response: dict[str, Any] = Field(default_factory=dict)
    identity: IdentitySettings = IdentitySettings()
    objective: ObjectiveSettings | None = None

    @property
    def is_judged_on_feedback(self) -> bool:
        """Whether requests are recorded without reading a prediction."""
        return self.objective is not None and self.objective.goal == "feedback"

    @property
    def reads_body(self) -> bool:
        """Whether a prediction or a version is read from the body of each response."""
        return not self.is_judged_on_feedback or bool(self.identity.field)
