"""Checks the rows of a table, or of one of its parts, and separates valid from invalid ones."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import pandas as pd
from sluice_package.schema import Schema

from sluice_components.dataset import find_dtype
from sluice_components.errors import ContractError
from sluice_components.personal import HIDDEN, find_personal, hide_columns, mark_personal
from sluice_components.project.config import REASONS, UNREADABLE
from sluice_components.project.quality import TableRules
from sluice_components.table.origin import read_origin
from sluice_components.validate.pandera_schema import (
    MISSING,
    RuleViolation,
    cast_to_schema,
    validate_table,
)
from sluice_components.validate.table_rules import (
    Positions,
    TableStatistics,
    collect_statistics,
    describe_repeats,
    find_contradictions,
)

ORIGIN: Final = "found_at"
"""The quarantine column with each row's file and line, such as `customers.csv:57`."""
# Stored identifier: do not reword. `sluice verify` compares it with a model's lineage.
WRONG_TYPE: Final = "not of type "


@dataclass(frozen=True, slots=True, kw_only=True)
class Findings:
    """What validation found in some rows. Personal values are masked."""

    rows: int
    valid: int
    reasons: Counter[str]
    """The number of rows that violate each rule."""
    examples: Mapping[str, Any]
    """The first offending cell for each reason, or None if it is missing."""
    missing: Counter[str]
    """The number of missing cells in each column."""
    statistics: tuple[TableStatistics, ...]


def merge_findings(parts: Sequence[Findings]) -> Findings:
    """Combine the findings of a table's parts, which are in row order."""
    return Findings(
        rows=sum(part.rows for part in parts),
        valid=sum(part.valid for part in parts),
        reasons=sum((part.reasons for part in parts), Counter[str]()),
        examples={name: cell for part in parts[::-1] for name, cell in part.examples.items()},
        missing=sum((part.missing for part in parts), Counter[str]()),
        statistics=tuple(one for part in parts for one in part.statistics),
    )


class CheckedRows:
    """Rows with the result of every rule that concerns a single row.

    Raises:
        ContractError: A column is missing or has another type.
    """

    def __init__(self, table: pd.DataFrame, schema: Schema, rules: TableRules, where: str) -> None:
        self._table, self._schema, self._rules = table, schema, rules
        frame = self._frame = cast_to_schema(table.reset_index(drop=True), schema)
        self.body = frame[[name for name in frame.columns if not name.startswith(UNREADABLE)]]
        """The cells, indexed by position."""
        found = validate_table(self.body, schema)
        fail_if_unusable(list(found.column_errors), where, code="SchemaMismatch")
        self.violations = [
            *_find_unreadable_cells(frame, schema),
            *_without_unreadable_cells(found.violations, frame),
            *find_contradictions(self.body, rules.quality.compare, schema),
        ]

    def separate(self, repeats: Iterable[Positions]) -> tuple[pd.DataFrame, pd.DataFrame, Findings]:
        """Return the valid rows with their original index, the quarantine and the findings.

        Args:
            repeats: For each unique key, the positions of the rows that repeat an earlier value.
        """
        schema, rules = self._schema, self._rules
        keys = zip(rules.quality.unique, repeats, strict=True)
        repeated = (describe_repeats(self.body, key, at, schema) for key, at in keys if len(at))
        violations = _hide_cells([*self.violations, *repeated], schema)
        reasons = reasons_per_row(len(self.body), violations)
        kept = self.body[[column.name for column in schema.columns]]
        good, bad = _split_by_validity(kept, reasons, schema)
        findings = Findings(
            rows=len(kept),
            valid=len(good),
            reasons=Counter({one.name: len(one.rows) for one in violations if len(one.rows)}),
            examples={one.name: one.cells[0] for one in violations if len(one.cells)},
            missing=_count_missing(self._frame, schema),
            statistics=(collect_statistics(good, rules),),
        )
        good.index = self._table.index.delete(reasons.index.to_numpy())
        good = mark_personal(good.drop(columns=list(rules.unused)), schema.columns)
        bad = hide_columns(bad, find_personal(schema.columns))
        return good, _with_origin(bad, read_origin(self._table, reasons.index.to_numpy())), findings


def fail_if_unusable(errors: list[str], where: str, *, code: str) -> None:
    """Raise a `ContractError` that lists the errors, if there are any."""
    if errors:
        raise ContractError(f"{where}: data validation failed: " + "; and ".join(errors), code=code)


def reasons_per_row(rows: int, violations: Sequence[RuleViolation]) -> "pd.Series[str]":
    """Return the violated rules and offending cells of each invalid row, by position."""
    # Stored format: do not change. `sluice verify` compares the digest of the quarantine.
    texts = np.full(rows, "", dtype=object)
    for violation in violations:
        known = texts[violation.rows]
        cells = np.array([format_cell(value) for value in violation.cells], dtype=object)
        texts[violation.rows] = known + np.where(known == "", "", "; ") + violation.name + cells
    reasons = pd.Series(texts, dtype="str")
    return reasons[reasons != ""]


def format_cell(value: Any) -> str:
    """Format an offending cell as the suffix of a reason."""
    return "" if value is None else f" ({value})"


def _find_unreadable_cells(frame: pd.DataFrame, schema: Schema) -> Iterator[RuleViolation]:
    for column in schema.columns:
        texts = frame.get(f"{UNREADABLE}{column.name}")
        if texts is not None:
            bad = texts[texts.notna()]
            yield RuleViolation(
                column=column.name,
                rule=f"{WRONG_TYPE}{column.type}",
                rows=bad.index.to_numpy(dtype=np.int64),
                cells=np.array([repr(text) for text in bad], dtype=object),
            )


def _without_unreadable_cells(
    violations: Sequence[RuleViolation], frame: pd.DataFrame
) -> Iterator[RuleViolation]:
    """Yield the violations, excluding cells that are missing only because they were unreadable."""
    for violation in violations:
        texts = frame.get(f"{UNREADABLE}{violation.column}")
        if violation.rule == MISSING and texts is not None:
            truly = texts.isna().to_numpy()[violation.rows]
            yield RuleViolation(
                column=violation.column,
                rule=violation.rule,
                rows=violation.rows[truly],
                cells=violation.cells[truly],
            )
        else:
            yield violation


def _hide_cells(violations: list[RuleViolation], schema: Schema) -> list[RuleViolation]:
    """Mask the cells of personal columns in the violations. Missing cells stay missing."""
    personal = find_personal(schema.columns)
    return [
        replace(one, cells=np.array([cell and HIDDEN for cell in one.cells], dtype=object))
        if one.column in personal
        else one
        for one in violations
    ]


def _count_missing(frame: pd.DataFrame, schema: Schema) -> Counter[str]:
    counts = Counter[str]()
    for column in schema.columns:
        missing = frame[column.name].isna()
        if (texts := frame.get(f"{UNREADABLE}{column.name}")) is not None:
            missing &= texts.isna()
        counts[column.name] = int(missing.sum())
    return counts


def _split_by_validity(
    body: pd.DataFrame, reasons: "pd.Series[str]", schema: Schema
) -> tuple[pd.DataFrame, pd.DataFrame]:
    good = body.drop(index=reasons.index).reset_index(drop=True)
    types = {column.name: find_dtype(column, nullable=column.nullable) for column in schema.columns}
    bad = body.loc[reasons.index].assign(**{REASONS: reasons}).reset_index(drop=True)
    return good.astype(types), bad


def _with_origin(bad: pd.DataFrame, origin: "pd.Series[str] | None") -> pd.DataFrame:
    """Add each quarantined row's file and line, in a column with an unused name."""
    if origin is None:
        return bad
    name = ORIGIN
    while name in bad:
        name += "_"
    return bad.assign(**{name: origin})
