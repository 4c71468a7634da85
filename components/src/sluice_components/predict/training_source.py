"""Reads a batch with the same format options as the model's training data."""

from collections.abc import Iterator, Sequence
from typing import Any, Final, Self

from pydantic import AliasPath, BaseModel, ConfigDict, Field
from sluice_package.learned_texts import find_learned_texts
from sluice_package.package import ModelPackage
from sluice_package.portable.spelling import find_spelling
from sluice_package.schema import Column
from sluice_package.views import PackagedViews

from sluice_components.errors import SourceError
from sluice_components.predict.spellings import CellRestorer
from sluice_components.project.config import Join
from sluice_components.project.source import Source
from sluice_components.project.target import Target
from sluice_components.table.convert import SettledFormat, keep_trained_unit
from sluice_components.table.file import TableFile
from sluice_components.table.format import FileType
from sluice_components.table.partition import find_stored
from sluice_components.table.read import choose_type, find_places, open_table
from sluice_components.table.settle import ColumnEvidence
from sluice_components.table.spellings import OMITTED, to_settings

_NUMBER_KEYS: Final = frozenset({"decimal", "thousands"})
_CELL_KEYS: Final = _NUMBER_KEYS | {"dates", "last_year", "missing", "timezone"}
_LAYOUT_KEYS: Final = frozenset({"separator", "skip", "sheet"})


class TrainingSource(BaseModel):
    """The relevant sections of the model's project. Empty for a manually sealed package."""

    model_config = ConfigDict(frozen=True)

    source: Source = Source(path=".")
    joins: tuple[Join, ...] = ()
    columns: tuple[Column, ...] = Field(default=(), alias="schema")
    target: Target | None = None
    subject: str | None = None
    lags: tuple[str, ...] = Field(default=(), validation_alias=AliasPath("features", "lags"))
    packaged_views: PackagedViews | None = None
    digest: str = ""
    """The digest of the package."""

    spellings: dict[str, Any] | None = None
    learned: dict[str, list[str]] = Field(default_factory=dict)
    """The strings seen in training, by column."""

    @classmethod
    def from_package(cls, package: ModelPackage) -> Self:
        """Read the sections from the package's lineage."""
        seen: dict[str, Any] = {
            "spellings": package.spellings,
            "learned": find_learned_texts(package.contract, package.profile),
        }
        if package.is_imported:
            return cls(source=Source(path=".", **package.lineage["import"]["table"]), **seen)
        recorded = package.lineage.get("parameters")
        values = recorded.get("values", {}) if isinstance(recorded, dict) else {}
        return cls.model_validate(
            {**values, **seen, "packaged_views": package.views, "digest": package.digest}
        )

    def list_joined(self) -> list[str]:
        """Return the columns that the joins add."""
        return [name for join in self.joins for name in join.names]

    def list_omitted(self) -> list[str]:
        """Return the columns that records may omit."""
        columns = self.spellings["columns"] if self.spellings else {}
        return [name for name, keys in columns.items() if keys.get(OMITTED)]

    def list_required(self, inputs: Sequence[str]) -> list[str]:
        """Return the columns that a source must have, which no join or view can supply."""
        views = self.packaged_views
        supplied = {*self.list_joined(), *self.list_omitted(), *(views.features if views else ())}
        keys = [key.name for key in views.keys] if views else []
        return [name for name in dict.fromkeys([*keys, *inputs]) if name not in supplied]

    def list_optional(self) -> list[str]:
        """Return the other columns that are used if the source has them."""
        views = self.packaged_views
        keys = [key for join in self.joins for key in join.on]
        time = views.time.name if views and views.time else None
        return [
            *self.list_joined(),
            *self.list_omitted(),
            *keys,
            *filter(None, (time, self.subject)),
        ]

    def name_feature_column(self, feature: str) -> str:
        """Return a computed feature's name in a chunk, which a candidate's feature cannot have."""
        return f"sluice:{self.digest}:{feature}"

    def inherit_cells(self, source: Source, column: str = "") -> Source:
        """Return the source with training's options for numbers, dates and missing values."""
        keys = _CELL_KEYS - _NUMBER_KEYS if source.number_style else _CELL_KEYS
        spelling = find_spelling(self.spellings, column)
        trained = to_settings(spelling) if spelling else dict(self.source)
        return _fill(source, {key: trained[key] for key in keys & trained.keys()})

    def settle_cells(self, source: Source, column: str, evidence: ColumnEvidence) -> SettledFormat:
        """Return a column's format. An input must have the unit that it had in training."""
        found = evidence.settle(self.inherit_cells(source, column))
        inputs = {one.name for one in self.columns} - {self.target and self.target.column}
        if column not in inputs or not (spelling := find_spelling(self.spellings, column)):
            return found
        return found.model_copy(update={"unit": keep_trained_unit(found.unit, spelling.symbols)})

    def build_restorer(self, column: Column) -> CellRestorer:
        """Return the object that restores a column's cells to their spelling in training."""
        known = column.categories or self.learned.get(column.name) or ()
        return CellRestorer(column, known, find_spelling(self.spellings, column.name))

    def inherit_layout(self, source: Source, file: TableFile, needed: Sequence[str]) -> Source:
        """Return the source with training's layout, if that layout fits the file.

        The encoding is not inherited, because a code page would also accept a UTF-8 file.
        """
        if choose_type(file, source) not in {FileType.CSV, FileType.EXCEL}:
            return source
        tried = (_fill(source, keys) for keys in self._list_layouts(source, file))
        return next((one for one in tried if _has_columns(file, one, needed)), source)

    def _list_layouts(self, source: Source, file: TableFile) -> Iterator[dict[str, Any]]:
        layout = self.source.model_dump(include=set(_LAYOUT_KEYS), exclude_none=True)
        if (header := self.source.header) is not None:
            first = open_table(file, _fill(source, layout), header).names
            truth = self.target and self.target.column
            # a first line with known names is a header, and headerless columns are numbered
            is_header = any(name in header and not name.startswith("column_") for name in first)
            for names in (header, tuple(name for name in header if name != truth)):
                if len(names) == len(first) and not is_header:
                    yield layout | {"header": names}
        if layout:
            yield layout


def _fill(source: Source, keys: dict[str, Any]) -> Source:
    return source.model_copy(
        update={key: keys[key] for key in keys.keys() - source.model_fields_set}
    )


def _has_columns(file: TableFile, source: Source, needed: Sequence[str]) -> bool:
    try:
        find_places(open_table(file, source, needed), find_stored(file, needed))
    except SourceError:
        return False
    return True
