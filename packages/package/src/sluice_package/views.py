"""The feature views that supply some of a model's inputs: `sluice/views.json`."""

from functools import cached_property
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

from sluice_package.contract import Contract
from sluice_package.schema import Column, Schema


class PackagedView(BaseModel):
    """One view, exactly as the model was trained with it."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    name: str
    digest: str
    """The digest of `spec`, which identifies the view's values in the online store."""
    spec: dict[str, Any]
    """The fields of `sluice_features.definition.ViewSpec`."""
    source: dict[str, Any]
    """The view's `source` section. A relative path starts in the project directory."""
    features: tuple[str, ...] = Field(min_length=1)
    """The view's features that are inputs of the model."""
    max_lag: int | None = None
    """Microseconds after which the online copy counts as unavailable."""
    default_lag: int | None = Field(default=None, exclude_if=lambda value: value is None)
    """The limit without `max_lag`. Unlike that, it does not state how often the view is filled."""


class PackagedViews(BaseModel):
    """The views of a model, and the request fields that select their values."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    views: tuple[PackagedView, ...] = Field(min_length=1)
    keys: tuple[Column, ...] = Field(min_length=1)
    """The columns of the main table that are keys of a view."""
    time: Column | None = None
    """The project's time column."""

    @property
    def lookup_columns(self) -> tuple[Column, ...]:
        """The keys and the optional time, with the rules that apply if they are not inputs.

        A key accepts any value of its type, because an entity that is new since training is valid.
        """
        unlimited = dict.fromkeys(("minimum", "maximum", "categories"))
        keys = tuple(key.model_copy(update=unlimited) for key in self.keys)
        time = self.time and self.time.model_copy(update=unlimited | {"nullable": True})
        return (*keys, time) if time else keys

    @cached_property
    def features(self) -> frozenset[str]:
        """The inputs of the model that are looked up."""
        return frozenset(name for view in self.views for name in view.features)


def build_request_contract(contract: Contract, views: PackagedViews | None) -> Contract:
    """Return the contract for clients: the keys, then the inputs that no view supplies."""
    if views is None:
        return contract
    sent = [column for column in contract.input.columns if column.name not in views.features]
    names = {column.name for column in sent}
    keys = [key for key in views.lookup_columns[: len(views.keys)] if key.name not in names]
    return contract.model_copy(update={"input": Schema(columns=(*keys, *sent))})
