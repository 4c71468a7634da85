"""The validation report, as data and as Markdown."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from sluice_core.text import format_count

from sluice_components.dataset import TableSummary
from sluice_components.markdown import format_table
from sluice_components.validate.rows import Findings
from sluice_components.validate.table_rules import TableFigure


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
