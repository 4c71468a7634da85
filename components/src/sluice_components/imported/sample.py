"""Reads the sample and determines the input columns and their types."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from itertools import compress
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from sluice_base.labels import SAVED_FALSE, SAVED_TRUE
from sluice_base.text import Option, Text, join_names
from sluice_package.imported.description import Input
from sluice_package.imported.model import convert_column
from sluice_package.schema import Column, ColumnType

from sluice_components.dataset import content_digest
from sluice_components.draft.columns import looks_personal
from sluice_components.draft.known import is_prose
from sluice_components.draft.sample import Sample
from sluice_components.errors import DataError, SourceError
from sluice_components.imported.features import Features, restore_names
from sluice_components.imported.fills import add_fill
from sluice_components.imported.learned import (
    Categories,
    Learned,
    read_categoricals,
    read_encoded,
    read_learned,
)
from sluice_components.imported.pandas_reader import (
    PANDAS_MISSING,
    Loaded,
    list_lost_categories,
    read_with_pandas,
)
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.ingest.open_source import watch_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.predict.contract_check import check_rows
from sluice_components.table.cells import clean_text
from sluice_components.table.convert import Converted, convert_without_doubt
from sluice_components.table.file import TableFile
from sluice_components.table.format import MISSING_WORDS, FileType, NumberStyle
from sluice_components.table.profile import ColumnProfile, profile_table
from sluice_components.table.read import choose_type, read_table
from sluice_components.table.spellings import describe_spellings, observe_column
from sluice_components.table.workbook import check_error_cells

NUMBERS: Final = frozenset({ColumnType.INTEGER, ColumnType.FLOAT})
_SHOWN: Final = 20
_TRUTH_VALUES: Final = SAVED_TRUE | SAVED_FALSE
_FOREIGN_TRUTHS: Final = _TRUTH_VALUES - {"true", "false"}
"""pandas reads these as strings, so a model may have been trained on strings or on booleans."""
_TYPE_BY_KIND: Final = {
    **dict.fromkeys("iu", ColumnType.INTEGER),
    "f": ColumnType.FLOAT,
    "b": ColumnType.BOOLEAN,
    "M": ColumnType.TIMESTAMP,
    "O": ColumnType.STRING,
}
_TYPE_BY_CONTENT: Final = {
    "string": ColumnType.STRING,
    "boolean": ColumnType.BOOLEAN,
    "integer": ColumnType.INTEGER,
    "floating": ColumnType.FLOAT,
}
_OFFSET: Final = r":[0-9]{2}(?:\.[0-9]*)? ?(?:(Z|UTC|GMT)|([-+])([0-9]{2}):?([0-9]{2})?)$"
_DTYPE_BY_TYPE: Final = {
    ColumnType.INTEGER: "int64",
    ColumnType.FLOAT: "float64",
    ColumnType.BOOLEAN: "bool",
    ColumnType.TIMESTAMP: "datetime64[us]",
    ColumnType.STRING: "str",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """One input, as sent in requests and as passed to the model."""

    column: Column
    input: Input
    learned: tuple[Any, ...]
    """The categories that the model learned, if known."""
    evidence: Learned
    """What encoders and imputers learned, including those that follow other steps."""
    is_type_known: bool
    """Whether the type comes from the model instead of the sample."""


class SampleTable:
    """The input and target columns of a sample."""

    def __init__(self, request: ImportRequest, model: Any, known: Features) -> None:
        """Read the sample.

        Raises:
            DataError: The sample cannot be read or lacks a column.
            ModelImportError: The columns cannot be matched to the model's inputs.
        """
        self._request, self.warnings = request, list[str]()
        self.time_unit = known.time_unit
        with keep_snapshots(), watch_files("", request.data) as files:
            self._profile = profile_table(files, request.data)
            self._seen = {column.name: column for column in self._profile.columns}
            known = _omit_constant(known, request.features or self._seen)
            names = self._choose_names(known)
            wanted = [*names, request.target] if request.target else names
            stated = self._profile.format.model_copy(update={"missing": ()})
            self._table = read_table(files, stated, wanted).table
            self.file_type = choose_type(files[0], stated)
            if self.file_type is FileType.EXCEL:
                self.warnings += [text for file in files for text in check_error_cells(file)]
            self._seen |= {name: self._find(name) for name in (*wanted, *request.personal)}
            self._learned = read_learned(model, names)
            self.fills = self._choose_fills(model, names)
            self.format = stated.model_copy(update={"missing": self._choose_missing(names)})
            # A class such as `None` is not missing, even if it is in an input.
            words = dict.fromkeys(wanted, request.data.missing)
            words |= dict.fromkeys(names, self.format.missing)
            self._table = pa.table({n: clean_text(self._table[n], words[n]) for n in wanted})
            self.digest, self.rows = content_digest(self._table), len(self._table)
            self._doubtful = {name for name in names if self._has_foreign_truths(name)}
            self.features = list(self._describe_all(model, names, known.dtypes))
            if self.file_type is FileType.PARQUET:
                self.warnings += self._check_categories(files[0])
            self.loaded = self._load(files)
            """The inputs as pandas loads them, except those that the model's code must convert."""
        self.offsets = dict(self._list_offsets())
        """Minutes ahead of UTC in each row, for the timestamps that are text with an offset."""
        rows = Sample(self._profile)
        self.free_texts = [name for name in names if is_prose(rows, self._seen[name])]
        self.warnings += self.list_doubts()

    def read_inputs(self, features: Sequence[Feature]) -> pd.DataFrame:
        """Return all rows, in the dtypes that a model server passes to a model."""
        return self._read([feature.column for feature in features])

    def read_other_inputs(self, columns: Sequence[Column]) -> pd.DataFrame:
        """Return all rows as the inputs of another model, ignoring its limits on their values.

        Raises:
            DataError: The sample lacks a column, or its cells have another type.
        """
        if names := [one.name for one in columns if one.name not in self._table.column_names]:
            self._seen |= {name: self._find(name) for name in names}
            with keep_snapshots(), watch_files("", self._request.data) as files:
                added = read_table(files, self._profile.format, names).table
            for name in names:
                self._table = self._table.append_column(name, added[name])
        return self._read(
            [Column(name=c.name, type=c.type, nullable=True, personal=c.personal) for c in columns]
        )

    def get_cells(self, name: str) -> pa.ChunkedArray | None:
        """Return the unconverted cells of a column that has been read."""
        return self._table[name] if name in self._table.column_names else None

    def read_as_written(self, name: str) -> "pd.Series[Any]":
        """Return any column in the type that pandas infers. Only empty strings are missing."""
        kind = self._find(name).type
        if name not in self._table.column_names:
            self._seen[name] = self._find(name)
            stated = self._profile.format.model_copy(update={"missing": ("",)})
            with keep_snapshots(), watch_files("", self._request.data) as files:
                added = read_table(files, stated, [name]).table
            self._table = self._table.append_column(name, added[name])
        kind = self._guess_type(name) if kind is ColumnType.BOOLEAN else kind
        return self._read([Column(name=name, type=kind, nullable=True)])[name]

    def read_truth(self, classes: Sequence[Any]) -> "pd.Series[Any]":
        """Return the target column, converted to the type of the classes where possible."""
        name, kind = self._request.target, ColumnType.FLOAT
        if classes:
            kind = ColumnType.STRING if isinstance(classes[0], str) else self._guess_type(name)
        column = Column(name=name, type=kind, nullable=True, personal=self._is_personal(name))
        return self._read([column])[name]

    def _choose_fills(self, model: Any, names: Sequence[str]) -> dict[str, str]:
        """Return the value that replaces missing ones, for the inputs that have one."""
        stated, kept = self._request.fills, self._request.keep_missing
        if unknown := [name for name in (*stated, *kept) if name not in names]:
            raise ModelImportError(
                f"{unknown[0]!r} is not one of the model's inputs ({format_names(names)})",
                hint=Text(
                    "correct {}", Option("--fill" if unknown[0] in stated else "--keep-missing")
                ),
                code="UnknownColumn",
            )
        # An encoder that learned only the empty string received it for each empty cell.
        empty = [
            name
            for name in read_encoded(model, names)
            if "" in self._learned[name].texts
            and not (self._learned[name].knows_missing or name in kept)
            and not (self._has_types and self._table[name].null_count)
        ]
        return dict.fromkeys(empty, "") | dict(stated)

    def _choose_missing(self, names: Sequence[str]) -> tuple[str, ...]:
        """Return the strings that mean a missing value, in the sample and in later batches."""
        if self._request.data.missing != MISSING_WORDS:
            return self._request.data.missing
        markers = PANDAS_MISSING.union(self._profile.format.missing)
        lost = frozenset(() if self._has_types else MISSING_WORDS)
        lost = PANDAS_MISSING if self.file_type is FileType.CSV else lost
        missing, kept, in_numbers = {""}, set[str](), set[str]()
        for name in (name for name in names if pa.types.is_string(self._table[name].type)):
            cells = self._table[name]
            words = set(cells.filter(pc.is_in(cells, pa.array(markers))).unique().to_pylist())
            learned = {text.strip() for text in self._learned[name].texts}
            if self._guess_type(name) is ColumnType.STRING or learned:
                missing |= (words & lost) - learned
                kept |= (words - lost) | learned
            else:
                in_numbers |= words
        missing |= ({*MISSING_WORDS} | in_numbers) - kept | (in_numbers & lost)
        usual = [word for word in MISSING_WORDS if word in missing]
        return (*usual, *sorted(missing.difference(usual)))

    def _check_categories(self, file: TableFile) -> Iterator[str]:
        unknown = {one.column.name for one in self.features if not one.learned}
        if lost := [name for name in list_lost_categories(file) if name in unknown]:
            yield (
                f"{format_names(lost)}: Parquet keeps only categories of strings, so the model"
                " receives plain values; if it needs the category dtype, pass the sample as a data"
                " frame to `sluice.import_model`"
            )

    def _load(self, files: Sequence[TableFile]) -> Loaded:
        loaded: Loaded | None = {name: self._table[name].to_pandas() for name in self._doubtful}
        if self.file_type in {FileType.CSV, FileType.PARQUET}:
            stated = self._request.data.missing
            words = PANDAS_MISSING if stated == MISSING_WORDS else {"", *stated}
            missing = {
                one.column.name: words - self._learned[one.column.name].texts - {*one.learned}
                | {""}
                for one in self.features
            }
            texts = [one.column.name for one in self.features if self._is_known_text(one)]
            loaded = read_with_pandas(files, self.format, missing, texts, self.rows)
        if loaded is None:
            self.warnings.append(
                "pandas does not read the same rows from the sample, so the package was compared "
                "with the model only on Sluice's reading; use a plain CSV or Parquet file"
            )
            return {}
        return {
            one.input.name: self._adapt(one, loaded[one.input.name])
            for one in self.features
            if one.input.name in loaded and self._is_usable(one, loaded[one.input.name])
        }

    def _is_known_text(self, feature: Feature) -> bool:
        """Return whether the model shows that a column was loaded as strings, as with `007`."""
        name = feature.column.name
        if feature.column.type is not ColumnType.STRING:
            return False
        learned = self._learned[name].texts
        return feature.is_type_known or not learned.isdisjoint(
            self._table[name].unique().to_pylist()
        )

    def _is_usable(self, feature: Feature, values: "pd.Series[Any]") -> bool:
        """Return False if the options or the model show that plain pandas was not enough."""
        wanted, kind, source = feature.column.type, find_kind(values), self._request.data
        is_alike = kind is wanted or {kind, wanted} <= NUMBERS
        if feature.input.missing_text is not None and not is_alike:
            return False
        if wanted is ColumnType.STRING and kind is wanted:
            learned = self._learned[feature.column.name].texts.union(map(str, feature.learned))
            texts = {*values.dropna().unique()}
            is_trimmed = any(one.strip() in learned for one in texts - learned)
            is_replaced = source.missing != MISSING_WORDS and not texts.isdisjoint(source.missing)
            return not is_trimmed and not is_replaced
        is_text = pa.types.is_string(self._table[feature.column.name].type)
        if wanted in NUMBERS and is_text:
            if source.number_style or self.format.number_style is NumberStyle.COMMA:
                return False
        elif wanted is ColumnType.TIMESTAMP and is_text and source.dates:
            return False
        return not feature.is_type_known or ColumnType.STRING not in {wanted, kind}

    def _adapt(self, feature: Feature, values: "pd.Series[Any]") -> "pd.Series[Any]":
        """Apply what the model records about a column: categories, None, or a numeric dtype."""
        taken = feature.input
        if taken.categories is not None or taken.missing_text is not None:
            return pd.Series(convert_column(values.astype(object), taken), name=taken.name)
        if taken.missing is not None:
            return values.astype(object).where(values.notna(), None)
        is_plain = isinstance(values.dtype, np.dtype) and values.dtype.kind in "iufb"
        is_stated = feature.is_type_known and not feature.learned
        return (
            values.astype(pd.api.types.pandas_dtype(taken.dtype))
            if is_plain and is_stated
            else values
        )

    def _list_offsets(self) -> "Iterator[tuple[str, pd.Series[float]]]":
        for one in (one.column for one in self.features if one.column.type is ColumnType.TIMESTAMP):
            if pa.types.is_string(self._table[one.name].type):
                parts = self._table[one.name].to_pandas().str.extract(_OFFSET)
                minutes = 60 * parts[2].astype(float) + parts[3].astype(float).fillna(0)
                minutes = minutes.mask(parts[1] == "-", -minutes).mask(parts[0].notna(), 0)
                if minutes.notna().any():
                    yield one.name, minutes

    def describe_spellings(self, columns: Sequence[Column]) -> dict[str, Any]:
        """Return how the sample writes the values of these columns."""
        formats = {
            c.name: self.format if c.type is ColumnType.STRING else self._profile.format
            for c in columns
        }
        facts = {
            c.name: observe_column(self._table[c.name], c.type, formats[c.name]) for c in columns
        }
        return describe_spellings(self.format, formats, facts)

    def _read(self, columns: Sequence[Column]) -> pd.DataFrame:
        rows, refusals = check_rows({one.name: self._convert(one) for one in columns}, columns)
        if refusals.by_row:
            first = min(refusals.by_row)
            raise SourceError(
                f"{self._request.data.title}: {len(refusals.by_row):,} of {len(self._table):,}"
                f" rows are invalid for the model; row {first + 1}: {refusals.by_row[first][0]}",
                hint="correct or remove them",
                code="InvalidSampleRows",
            )
        return rows.reset_index(drop=True)

    def _convert(self, column: Column) -> Converted:
        written, cells = self._profile.format, self._table[column.name]
        if column.type is not ColumnType.STRING:
            cells = clean_text(cells, written.missing)
        where = f"{self._request.data.title}: the column {column.name!r}"
        try:
            return convert_without_doubt(cells, column.type, where, written)
        except DataError as error:
            raise DataError(
                error.without_data if column.personal else str(error), code=error.code
            ) from None

    def _find(self, name: str) -> ColumnProfile:
        found = next((one for one in self._seen.values() if one.name.split() == name.split()), None)
        if found is None:
            near = get_close_matches(name, self._seen, n=1)
            hint = f"did you mean {near[0]!r}?" if near else "check its name"
            raise SourceError(
                f"{self._request.data.title}: there is no column {name!r}",
                hint=hint,
                code="UnknownColumn",
            )
        return found

    def _choose_names(self, known: Features) -> tuple[str, ...]:
        given, target = self._request.features, self._request.target
        outputs = {self._find(name).name for name in (target, *self._request.expected) if name}
        others = tuple(name for name in self._seen if name not in outputs)
        own = restore_names(known.names, others) if known.is_positional else known.names
        may_rename = (known.is_positional or known.form != "frame") and set(given) != set(own)
        if given and own and given != own and not may_rename:
            raise ModelImportError(
                f"the model already names its inputs ({format_names(own)})",
                hint=Text("omit {--features}"),
                code="FeaturesAlreadyNamed",
            )
        names = given or own or others
        if target in names:
            raise ModelImportError(
                f"the target {target!r} is one of the model's inputs",
                hint=Text("correct {--target}"),
                code="TargetIsFeature",
            )
        if not names or known.count not in {None, len(names)}:
            noun = "column" if known.count == 1 else "columns"
            raise ModelImportError(
                f"the model takes {known.count or 'one or more'} input {noun}, but would get"
                f" {len(names)} ({format_names(names)})",
                hint=Text(
                    "list the inputs in training order with {--features}, or name the target"
                    " column with {--target}{}",
                    "; the inputs must include the column of ones from `add_constant`"
                    if known.has_constant
                    else "",
                ),
                code="FeatureCountMismatch",
            )
        if not given and not own:
            self.warnings.append(describe_order(names))
        self.unused = [name for name in others if name not in names]
        return names

    def _describe_all(
        self, model: Any, names: Sequence[str], dtypes: Sequence[str]
    ) -> Iterator[Feature]:
        texts = {
            name: self._table[name].drop_null().unique().to_pylist()
            for name in names
            if self._guess_type(name) is ColumnType.STRING or name in self._doubtful
        }
        categoricals = read_categoricals(model, names, texts)
        learned: Categories = read_encoded(model, names) | categoricals
        for place, name in enumerate(names):
            stated = dtypes[place % len(dtypes)] if dtypes else ""
            values = tuple(learned[name].tolist()) if name in learned else ()
            if name in categoricals or (values and not stated):
                stated = str(learned[name].dtype)
            column = self._describe_column(name, stated, values)
            taken = Input(
                name=name,
                dtype=self._choose_dtype(column, stated).replace("[us", f"[{self.time_unit}"),
                missing="None" if self._learned[name].has_none else None,
            )
            if name in categoricals:
                taken = Input(name=name, dtype=stated, categories=values)
            evidence = self._learned[name]
            if name in self.fills:
                allowed = () if evidence.knows_missing else values
                taken = add_fill(column, taken, self.fills[name], allowed)
                column = column.model_copy(update={"nullable": True})
            yield Feature(
                column=column,
                input=taken,
                learned=values,
                evidence=evidence,
                is_type_known=bool(stated),
            )

    def _describe_column(self, name: str, stated: str, learned: Sequence[Any]) -> Column:
        kind = seen = self._guess_type(name)
        if stated:
            kind = _TYPE_BY_KIND[pd.api.types.pandas_dtype(stated).kind]
        elif self.fills.get(name) in self._learned[name].texts:
            kind = ColumnType.STRING
        if seen is ColumnType.BOOLEAN and kind is not ColumnType.STRING:
            kind = seen
        # Whitespace around strings is stripped unless the schema lists padded categories.
        is_padded = any(isinstance(one, str) and one != one.strip() for one in learned)
        is_personal = self._is_personal(name)
        column = Column(
            name=name,
            type=kind,
            categories=tuple(learned) if is_padded and not is_personal else None,
            personal=is_personal,
        )
        gaps = self._convert(column).values.null_count  # noqa: PD011 - Arrow's
        return column.model_copy(update={"nullable": gaps > 0})

    def _choose_dtype(self, column: Column, stated: str) -> str:
        if zone := getattr(self._table[column.name].type, "tz", None):
            return stated or f"datetime64[us, {zone}]"
        dtype = stated or _DTYPE_BY_TYPE[column.type]
        has_no_gaps = dtype.startswith(("int", "uint", "bool"))
        if column.name in self.fills:
            return "float64" if column.type is ColumnType.INTEGER and not stated else dtype
        return "float64" if column.nullable and has_no_gaps else dtype

    def _guess_type(self, name: str) -> ColumnType:
        """Return the type that pandas would have inferred in training, where `yes` is a string."""
        seen, stored = self._seen[name], self._table[name].type
        if self._has_types and pa.types.is_floating(stored):
            return ColumnType.FLOAT
        if not pa.types.is_string(stored):
            return seen.type
        is_word = seen.type is ColumnType.BOOLEAN and seen.example.lower() not in _TRUTH_VALUES
        return ColumnType.STRING if self._has_types or is_word else seen.type

    @property
    def _has_types(self) -> bool:
        return self.file_type in {FileType.PARQUET, FileType.AVRO}

    def _has_foreign_truths(self, name: str) -> bool:
        is_boolean = self._guess_type(name) is ColumnType.BOOLEAN
        return is_boolean and self._seen[name].example.lower() in _FOREIGN_TRUTHS

    def _is_personal(self, name: str) -> bool:
        return name in self._request.personal or looks_personal(self._profile, self._seen[name])

    def list_doubts(self) -> Iterator[str]:
        """Yield a warning for each value that could also be read in another way."""
        shown = {one.column.name for one in self.features if not one.column.personal}
        for doubt in (doubt for doubt in self._profile.doubts if doubt.column in shown):
            yield Text(
                "{}: {!r} is read as {}; if it is {}, pass {}",
                doubt.column,
                doubt.cell,
                doubt.reading,
                doubt.other,
                Option("--source", f"{doubt.key}={doubt.value}"),
            )
        for one in self.features:
            words = (word for word in self.format.missing if word != one.input.missing_text)
            for word in (word for word in words if word and word in one.learned):
                yield Text(
                    "{}: the model's category {!r} is read as a missing value in tables; pass"
                    " {--source missing=[]}",
                    one.column.name,
                    word,
                )


def _omit_constant(known: Features, columns: Collection[str]) -> Features:
    kept = [name in columns or name != "const" for name in known.names]
    if all(kept) or not known.has_constant or known.form != "frame":
        return known
    names, dtypes = tuple(compress(known.names, kept)), tuple(compress(known.dtypes, kept))
    return replace(known, names=names, dtypes=dtypes, count=len(names))


def describe_order(names: Sequence[str]) -> str:
    """Return the warning that the order of the inputs is a guess."""
    return Text(
        "the model does not name its inputs, so it gets {} in this order; if it was trained on"
        " other columns or another order, pass {--features}",
        format_names(names),
    )


def find_kind(values: "pd.Series[Any]") -> ColumnType | None:
    """Return the type of a pandas column, or None for objects such as dates and decimals."""
    is_categorical = isinstance(values.dtype, pd.CategoricalDtype)
    content = values.cat.categories if is_categorical else values
    if content.dtype.kind in "iufbM":
        return _TYPE_BY_KIND[content.dtype.kind]
    return _TYPE_BY_CONTENT.get(pd.api.types.infer_dtype(content))


def format_names(names: Sequence[object]) -> str:
    """Format a list of names for a message, truncating a long list."""
    return join_names(names, _SHOWN)
