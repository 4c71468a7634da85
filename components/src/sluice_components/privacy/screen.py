"""Removes the rows of erased subjects during `ingest`, indexes the others, and replaces values."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, TypeAlias

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_ledger.erasure import ErasureList
from sluice_package.subjects import spell_subject

from sluice_components.errors import SourceError
from sluice_components.privacy.index import (
    IndexHeader,
    SubjectIndex,
    digest_subjects,
)
from sluice_components.privacy.keys import derive_index_key, fingerprint_key
from sluice_components.privacy.plan import PrivacyPlan, PrivacyReport
from sluice_components.privacy.pseudonyms import mask_column, pseudonymize_column
from sluice_components.project.config import UNREADABLE, Join
from sluice_components.project.views import View
from sluice_components.table.origin import select_rows

SUBJECT: Final = "sluice:subject"
"""The name under which the subject column of a joined table is read."""
Cells: TypeAlias = pa.Array | pa.ChunkedArray


@dataclass(frozen=True, slots=True)
class ErasedRows:
    """Finds the cells of erased subjects. It has no pseudonym key, so a task may receive it."""

    erasures: ErasureList
    is_integer: bool

    def find(self, cells: Cells) -> NDArray[np.bool_]:
        """Return a mask of the cells that name an erased subject."""
        texts = cells.cast(pa.large_string())
        values = pc.unique(texts).drop_null().to_pylist() if self.erasures else []
        erased = [
            one for one in values if spell_subject(one, is_integer=self.is_integer) in self.erasures
        ]
        found = pc.is_in(texts, pa.array(erased, pa.large_string()))
        return np.asarray(found.to_numpy(zero_copy_only=False), dtype=bool)


@dataclass(kw_only=True)
class Screen:
    """Applies a plan to the tables of one attempt at `ingest`."""

    plan: PrivacyPlan
    erasures: ErasureList
    key: bytes = field(repr=False)
    erased_rows: int = 0
    _columns: set[str] = field(default_factory=set)
    _digests: list[NDArray[np.uint64]] = field(default_factory=list)

    @property
    def erased(self) -> ErasedRows:
        """The test for erased subjects."""
        return ErasedRows(self.erasures, self.plan.is_integer)

    def find_column(self, table: Join | View, header: Sequence[str]) -> str | None:
        """Return the subject column by which a joined table or a view is filtered, if any.

        A column that supplies or matches the project's subject is not used. The rows of the main
        table that it reaches are removed instead.
        """
        subject, name = self.plan.subject or "", table.subject
        if name is None and subject in header:
            name = subject
        supplied = zip(table.names, table.columns, strict=True) if isinstance(table, Join) else ()
        linked = (table.keys | dict(supplied)).get(subject)
        if linked or name:
            self._columns.update(filter(None, (linked, name)))
        return None if name == linked else name

    def add_subjects(self, cells: Cells) -> None:
        """Add the subjects of the cells to the index."""
        values = pc.unique(cells.cast(pa.large_string())).drop_null().to_pylist()
        texts = (spell_subject(one, is_integer=self.plan.is_integer) for one in values)
        self._digests.append(digest_subjects(texts, derive_index_key(self.key)))

    def filter_rows(self, frame: pd.DataFrame, column: str) -> pd.DataFrame:
        """Return the rows whose subjects are not erased, and index them."""
        cells = pa.array(frame[column], from_pandas=True).cast(pa.large_string())
        if (texts := frame.get(f"{UNREADABLE}{column}")) is not None:
            cells = pc.coalesce(cells, pa.array(texts, from_pandas=True).cast(pa.large_string()))
        is_kept = ~self.erased.find(cells)
        self.add_subjects(cells.filter(pa.array(is_kept)))
        self.erased_rows += int((~is_kept).sum())
        return frame if is_kept.all() else select_rows(frame, is_kept)

    def protect(self, frame: pd.DataFrame) -> pd.DataFrame:
        """Return the joined rows as they may be stored."""
        if self.plan.subject:
            frame = self.filter_rows(frame, self.plan.subject)
        for name in self.plan.mask:
            mask_column(frame, name)
        for name in self.plan.pseudonymize:
            pseudonymize_column(frame, name, self.key)
        return frame

    def rewrite_parts(self, files: Iterable[str], folder: Path, column: str = "") -> list[str]:
        """Apply `filter_rows` for a column, or else `protect`, and number the rows again.

        This runs in the step itself, so that the key never reaches an engine's workers.
        """
        from sluice_components.engine.parts import read_part, write_part  # noqa: PLC0415 - slow

        written, rows = [], 0
        for file in files:
            part = read_part(file)
            frame = self.filter_rows(part, column) if column else self.protect(part)
            frame.index = pd.RangeIndex(rows, rows := rows + len(frame))
            written.append(write_part(frame, folder))
            Path(file).unlink()
        return written

    def require_rows(self, rows: int) -> None:
        """Reject a table that has no rows left."""
        if not rows:
            raise SourceError(
                "every row belongs to an erased subject, so there is nothing to train on",
                hint="check that `subject` names the right column",
                code="AllRowsErased",
            )

    def build_report(self) -> PrivacyReport:
        """Return what the lineage records."""
        return PrivacyReport(
            erased_rows=self.erased_rows,
            erasure_list=self.erasures.version,
            key_fingerprint=fingerprint_key(self.key),
        )

    def build_index(self, dataset: str, sources: Iterable[str]) -> SubjectIndex:
        """Return the index of the subjects in the rows that were kept."""
        header = IndexHeader(
            dataset=dataset,
            sources=tuple(sources),
            columns=tuple(sorted(filter(None, {*self._columns, self.plan.subject}))),
            is_integer=self.plan.is_integer,
            key_fingerprint=fingerprint_key(self.key),
        )
        return SubjectIndex(header, np.unique(np.concatenate([np.empty(0, "<u8"), *self._digests])))
