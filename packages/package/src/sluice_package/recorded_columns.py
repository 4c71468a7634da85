"""The columns that `spec.recording` stores for a model."""

from typing import NamedTuple

from sluice_package.package import ModelPackage
from sluice_package.schema import Column
from sluice_package.segments import read_segments


class RecordedColumns(NamedTuple):
    """The model's inputs, the keys and time of its views, and its segment columns."""

    types: dict[str, str]
    """The type of each column that is stored."""
    withheld: tuple[str, ...]
    """The personal columns."""
    optional: tuple[Column, ...]
    """The stored columns that only define segments, so that a request may lack them."""


def find_recorded_columns(package: ModelPackage) -> RecordedColumns:
    """Return the columns of a package. One that is personal in any of its roles is withheld."""
    read = [
        *package.contract.input.columns,
        *(package.views.lookup_columns if package.views else ()),
    ]
    segments = [
        Column(name=one.column, type=one.type, personal=one.personal, nullable=True)
        for one in read_segments(package)
    ]
    withheld = {one.name for one in (*read, *segments) if one.personal}
    known = withheld.union(one.name for one in read)
    optional = tuple(one for one in segments if one.name not in known)
    types = {one.name: str(one.type) for one in (*read, *optional) if one.name not in withheld}
    return RecordedColumns(types, tuple(sorted(withheld)), optional)
