"""Base classes of the API types: immutable, with camelCase keys and no unknown keys."""

from typing import Any

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel


class ApiModel(BaseModel):
    """Base class of API types. A field's docstring is its description in the CRD and reference."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        validate_by_name=True,
        validate_by_alias=True,
        use_attribute_docstrings=True,
    )

    def to_dict(self) -> dict[str, Any]:
        """Return JSON values with camelCase keys, omitting unset fields."""
        return self.model_dump(mode="json", by_alias=True, exclude_none=True)


class StatusModel(ApiModel, extra="ignore"):
    """A value that Sluice writes and reads back, possibly after an upgrade or a downgrade.

    Every field has a default and unknown fields are ignored, so any version can read it.
    """


class ObjectMeta(ApiModel, extra="allow"):
    """Kubernetes object metadata. Sluice reads only the name."""

    name: str
    """Name of the object."""
