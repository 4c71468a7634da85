"""What a model server logs so that the monitor can compute its served features again."""

from typing import Self, TypeAlias

from pydantic import BaseModel, ConfigDict

from sluice_package.package import ModelPackage
from sluice_package.views import PackagedViews

Cell: TypeAlias = bool | int | float | str | None
"""A key or a feature. A timestamp is in microseconds since 1970."""


class _Logged(BaseModel):
    model_config = ConfigDict(frozen=True, ser_json_inf_nan="constants", from_attributes=True)


class LoggedViews(_Logged):
    """The views of a revision: the content of the ledger's `views` document."""

    views: PackagedViews
    personal: frozenset[str] = frozenset()
    """The keys and features whose values must not be shown."""

    @classmethod
    def from_package(cls, package: ModelPackage, views: PackagedViews) -> Self:
        """Describe the views of a package."""
        features = (one for one in package.contract.input.columns if one.name in views.features)
        personal = (one.name for one in (*views.keys, *features) if one.personal)
        return cls(views=views, personal=frozenset(personal))


class LoggedFill(_Logged):
    """The fields of `sluice_features.online.ViewStatus` that identify the events of a fill."""

    as_of: int
    base: str = ""
    snapshot: str = ""
    newest_known: int | None = None
    events: int = 0
    checksum: int | None = None
    erased_keys: int = 0


class LoggedLookup(_Logged):
    """What one view returned for one row."""

    at: int
    fill: LoggedFill
    found: bool = True
    values: dict[str, Cell]


class LoggedRow(_Logged):
    """The keys of one row and its lookup in each view."""

    keys: dict[str, Cell]
    views: dict[str, LoggedLookup]
