"""Explains a comparison by its classes and segments, and on request by the other columns."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import numpy as np
import pyarrow.compute as pc
from sluice_base.errors import CodedError
from sluice_core.api.metric import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import Verdict
from sluice_judge.compare.result import Comparison
from sluice_judge.explain.conditions import Categories
from sluice_judge.explain.losses import choose_gate, explain_table
from sluice_judge.explain.result import Explanation, Finding
from sluice_judge.gates import build_gate_query
from sluice_judge.pairs.rows import Values
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.policy import build_main_gate
from sluice_judge.tables import PairTable
from sluice_package.portable.fields import fold_name

from sluice.errors import InvalidInputError
from sluice.services.compare.column import Column
from sluice.services.compare.context import holds_dates, iter_first_rows, read_times
from sluice.services.compare.options import ROLES, CompareOptions
from sluice.services.compare.sources import is_source, parse_format, read_inputs

_MODELS: Final = ("stable", "candidate")
_SAMPLE_ROWS: Final = 100_000
"""An explanation that was not requested must not slow down a large comparison."""
_HINT: Final = "To search the table's other columns too, use --explain, or explain=True in Python."


def explain_comparison(
    data: Any,
    options: CompareOptions,
    table: PairTable,
    objective: ModelObjective,
    found: Comparison,
) -> Explanation | None:
    """Return where the candidate is worse, or None if that was not requested and is unknown."""
    at = choose_gate(
        [(one.metric, bool(one.concern) or one.verdict == Verdict.HARM) for one in found.gates]
    )
    if at < 0 or (found.verdict == Verdict.SAFE and not options.explain):
        return None
    metric = found.gates[at].metric
    gate = build_main_gate(objective, found.gates[at].margin)
    gate = gate.model_copy(update={"metric": Metric(metric)})
    columns = _read_inputs(data, options, len(table.labels)) if options.explain else {}
    step = 1 if options.explain else -(-len(table.labels) // _SAMPLE_ROWS)
    sample = table if step == 1 else table.select(np.arange(len(table.labels)) % step == 0)
    inputs = ((name, _to_values(replace(one))) for name, one in columns.items())
    why = explain_table(sample, metric, build_gate_query(gate, objective), inputs)
    if not (options.explain or why.findings or why.is_even):
        return None
    moved = (replace(one, examples=tuple(step * at for at in one.examples)) for one in why.findings)
    findings = tuple(
        replace(one, example_rows=tuple(_list_examples(one, table, columns))) for one in moved
    )
    notes = (_HINT,) if is_source(data) and not options.explain else why.notes
    notes += (f"These figures are from one in {step:,} rows.",) * (step > 1)
    return replace(why, findings=findings, notes=notes)


def _read_inputs(data: Any, options: CompareOptions, rows: int) -> dict[str, Column]:
    """Read the columns that are not outcomes, predictions, the time or the group."""
    given = {role: one for role in ROLES if isinstance(one := getattr(options, role), str)}
    segments = [one for one in options.segments.values() if isinstance(one, str)]
    used, stated = dict.fromkeys((*given.values(), *segments)), parse_format(options.source)
    taken = {fold_name(one) for role, one in given.items() if role != "weight"}
    names = [name for name, _ in iter_first_rows(data, stated) if fold_name(name) not in taken]
    columns = read_inputs(data, names, [*used], stated) if names else {}
    if any(len(one.cells) != rows for one in columns.values()):
        raise InvalidInputError(
            "the columns of `data` and the labels have different numbers of rows",
            code="InvalidValue",
        )
    return columns


def _to_values(column: Column) -> Values | Categories:
    """Read a column as dates or numbers if all of its cells are. Codes such as 007 stay text."""
    with suppress(InvalidInputError, CodedError):
        if not column.is_numeric and holds_dates(column.name, column.sample, column.format):
            return np.floor(read_times(column, []) / DAY_SECONDS).astype("datetime64[D]")
        if len(column.sample) and column.is_numeric and not _has_leading_zeros(column):
            return column.numbers
    if column.cells.null_count == len(column.cells):
        return np.full(len(column.cells), np.nan)
    return Categories(*column.categories[:2])


def _has_leading_zeros(column: Column) -> bool:
    return column.holds_text and pc.any(pc.match_substring_regex(column.sample, r"^0\d")).as_py()


def _list_examples(
    finding: Finding, table: PairTable, columns: dict[str, Column]
) -> Iterator[dict[str, str]]:
    """Yield only the columns of the finding, because the others may be personal."""
    for row in finding.examples:
        values = {
            name: columns[name].cells[row].as_py() if name in columns else table.segments[name][row]
            for name in finding.columns
            if name in columns or name in table.segments  # a date has no cell
        }
        predicted = table.predictions[:, row].tolist()
        shown = {one: _format_cell(value) for one, value in zip(_MODELS, predicted, strict=True)}
        for one, chance in zip(_MODELS, table.confidences[:, row].tolist(), strict=True):
            shown[one] += "" if np.isnan(chance) else f" ({min(chance, 1):.0%})"
        inputs = {name: _format_cell(value) for name, value in values.items()}
        yield {"row": str(row), **inputs, "label": _format_cell(table.labels[row]), **shown}


def _format_cell(value: object) -> str:
    return "" if value is None else f"{value:.6g}" if isinstance(value, float) else str(value)[:60]
