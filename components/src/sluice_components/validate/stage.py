"""The validate step: reject an unusable table, and separate valid rows from invalid ones."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from sluice_core.text import format_count
from sluice_package.schema import Column, ColumnType, Schema

from sluice_components.dataset import Dataset, TableSummary, read_frame, write_frame
from sluice_components.errors import ContractError
from sluice_components.markdown import format_table
from sluice_components.parameter import unpack
from sluice_components.project.quality import MAX_QUARANTINED, TableRules
from sluice_components.quarantine import format_reasons
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.convert import find_deciding_key
from sluice_components.validate.rows import (
    WRONG_TYPE,
    CheckedRows,
    Findings,
    fail_if_unusable,
    format_cell,
)
from sluice_components.validate.table_rules import TableFigure, find_repeated_keys, measure_table

Plain = dict[str, Any]
_REMEDY: Final = "correct the schema or the data, or increase `max_quarantined`"


@dataclass(frozen=True, slots=True, kw_only=True)
class ValidationReport:
    """Row counts and quarantine reasons. `rows` always equals `clean` plus `quarantined`."""

    rows: int
    clean: int
    quarantined: int
    reasons: Mapping[str, int]
    """Rows per broken rule, most frequent first; a row that breaks two rules counts in both."""
    examples: Mapping[str, str]
    """The first offending cell for each reason. There is no entry if that cell was missing."""
    missing: Mapping[str, float]
    """The share of missing values in each column of the input table, from 0 to 1."""
    clean_digest: str
    quarantine_digest: str
    figures: tuple[TableFigure, ...] = ()
    """The statistics of the clean rows for which the project has rules."""

    def __post_init__(self) -> None:
        assert self.rows == self.clean + self.quarantined, "validation changed the number of rows"

    def as_dict(self) -> dict[str, Any]:
        """Return the report as plain values, for JSON and for artifact metadata."""
        return asdict(self)


def build_report(
    found: Findings,
    summaries: tuple[TableSummary, TableSummary],
    missing: Mapping[str, float],
    figures: tuple[TableFigure, ...] = (),
) -> ValidationReport:
    """Build the report from the summaries of the clean and quarantined rows."""
    clean, quarantine = summaries
    return ValidationReport(
        rows=found.rows,
        clean=clean.rows,
        quarantined=quarantine.rows,
        reasons=dict(sorted(found.reasons.items(), key=lambda item: (-item[1], item[0]))),
        examples={name: str(cell) for name, cell in found.examples.items() if cell is not None},
        missing=missing,
        clean_digest=clean.digest,
        quarantine_digest=quarantine.digest,
        figures=figures,
    )


def format_report(report: ValidationReport) -> str:
    """Format the report as Markdown."""
    reasons = [(reason, f"{count:,}") for reason, count in report.reasons.items()]
    missing = [(column, f"{share:.2%}") for column, share in report.missing.items() if share]
    summary = (
        f"{format_count(report.rows, 'row')} checked: {report.clean:,} valid, "
        f"{report.quarantined:,} quarantined."
    )
    return "\n".join(
        [
            "# Validation",
            summary,
            "",
            *_section("Quarantine reasons", ("column: rule", "rows"), reasons),
            *_section("Missing values", ("column", "share of all rows"), missing),
            *_list_figures(report.figures),
        ]
    )


def _list_figures(figures: Sequence[TableFigure]) -> list[str]:
    if not figures:
        return []
    rows = [(one.name, one.found, one.allowed, "yes" if one.passed else "no") for one in figures]
    head = ("statistic of the valid rows", "found", "allowed", "met")
    return ["## Data quality rules", format_table(head, rows), ""]


def _section(title: str, head: tuple[str, str], rows: Sequence[Sequence[object]]) -> list[str]:
    return [f"## {title}", format_table(head, rows, numbers=1) if rows else "None.", ""]


def validate(
    raw: Path,
    schema: Schema,
    *,
    clean: Path,
    quarantine: Path,
    max_quarantined: float = 1.0,
    rules: TableRules | None = None,
) -> ValidationReport:
    """Write valid rows to `clean`, and invalid rows with their `reasons` to `quarantine`.

    Personal data is masked in the quarantine, in the report and in messages. A table of parts is
    validated by the engine that wrote it.

    Raises:
        ContractError: The table as a whole violates the contract or a rule, no row is valid, or the
            share of invalid rows exceeds `max_quarantined`.
    """
    rules = rules or TableRules()
    if Dataset.open(raw).engine is None:
        checked = CheckedRows(read_frame(raw), schema, rules, str(raw))
        repeats = find_repeated_keys(checked.body, rules.quality.unique, checked.violations)
        good, bad, found = checked.separate(repeats)
        _require_usable(found, schema, str(raw))
        summaries = (write_frame(good, clean), write_frame(bad, quarantine))
    else:
        from sluice_components.validate.parts import validate_parts  # noqa: PLC0415 - slow

        found = validate_parts(raw, schema, rules, clean=clean, quarantine=quarantine)
        _require_usable(found, schema, str(raw))
        summaries = (Dataset.open(clean).summarize(), Dataset.open(quarantine).summarize())
    figures = tuple(measure_table(found.statistics, rules))
    report = build_report(found, summaries, _find_missing_shares(found, schema), figures)
    _require_enough_rows(report, max_quarantined)
    fail_if_unusable([*_find_broken_figures(figures)], str(raw), code="QualityRuleFailed")
    return report


@report_permanent_failure()
def validate_plain(
    raw: str,
    schema: list[Plain],
    clean: str,
    quarantine: str,
    page: str,
    max_quarantined: float = MAX_QUARANTINED,
) -> dict[str, Any]:
    """Run `validate` with plain pipeline arguments, and write the report as Markdown."""
    contract, rules = parse_contract(unpack(schema))
    report = validate(
        Path(raw),
        contract,
        clean=Path(clean),
        quarantine=Path(quarantine),
        max_quarantined=max_quarantined,
        rules=rules,
    )
    Path(page).write_text(format_report(report), encoding="utf-8")
    return report.as_dict()


def parse_contract(items: list[Plain]) -> tuple[Schema, TableRules]:
    """Parse the columns, and the optional table rules that follow them."""
    columns = tuple(Column.model_validate(item) for item in items if "name" in item)
    others = [TableRules.model_validate(item) for item in items if "name" not in item]
    return Schema(columns=columns), others[0] if others else TableRules()


def _require_usable(found: Findings, schema: Schema, where: str) -> None:
    fail_if_unusable([*_find_sparse_columns(found, schema)], where, code="TooManyMissingValues")
    if found.valid == 0:
        ((worst, rows),) = found.reasons.most_common(1)
        raise ContractError(
            "no row matches the schema; the most frequent reason is"
            f" `{worst}`{format_cell(found.examples[worst])}, in {format_count(rows, 'row')}",
            hint="correct the data or the schema",
            code="NoValidRows",
        )


def _find_missing_shares(found: Findings, schema: Schema) -> dict[str, float]:
    return {column.name: found.missing[column.name] / found.rows for column in schema.columns}


def _find_broken_figures(figures: Sequence[TableFigure]) -> Iterator[str]:
    for one in figures:
        if not one.passed:
            yield (
                f"{one.name} is {one.found}, but `quality.{one.key}` allows {one.allowed}; "
                "correct the source or the rule"
            )


def _find_sparse_columns(found: Findings, schema: Schema) -> Iterator[str]:
    missing = _find_missing_shares(found, schema)
    for column in schema.columns:
        share = missing[column.name]
        if share == 1:
            yield (
                f"the column {column.name!r} is missing in all {found.rows} rows; correct the "
                "source, or remove the column from the schema"
            )
        elif share > column.max_missing:
            yield (
                f"the column {column.name!r} is missing in {share:.2%} of {found.rows} rows, but "
                f"its `max_missing` allows {column.max_missing:.2%}; correct the source, or "
                "increase the limit"
            )


def _require_enough_rows(report: ValidationReport, max_quarantined: float) -> None:
    share = report.quarantined / report.rows
    if share > max_quarantined:
        raise ContractError(
            f"{report.quarantined:,} of {report.rows:,} rows ({share:.0%}) violate the schema, "
            f"but `max_quarantined` allows {max_quarantined:.0%}: "
            f"{format_reasons(report.reasons, report.examples)}",
            hint=_find_remedy(report),
            code="TooManyQuarantined",
            params={"quarantined": str(report.quarantined), "rows": str(report.rows)},
        )


def _find_remedy(report: ValidationReport) -> str:
    """Return advice on the setting that resolves an ambiguous cell, or the default advice."""
    for reason, cell in report.examples.items():
        kind = reason.rpartition(WRONG_TYPE)[2]
        if kind in set(ColumnType) and (
            key := find_deciding_key(cell.strip("'"), ColumnType(kind))
        ):
            return key
    if next(iter(report.reasons)).endswith(": below 0"):
        return "if these values are valid, remove that column's `minimum: 0`; otherwise, " + _REMEDY
    return _REMEDY
