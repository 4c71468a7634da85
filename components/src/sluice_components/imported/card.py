"""The model card of an imported model."""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_core.text import format_count
from sluice_package.compiled import Compilation
from sluice_package.contract import Contract
from sluice_package.objective import (
    Objective,
)

from sluice_components.imported.sample import format_names
from sluice_components.imported.verification import Verification
from sluice_components.markdown import escape_markdown, format_code, format_table


def build_card(
    contract: Contract,
    lineage: Mapping[str, Any],
    metrics: Mapping[str, float],
    compilation: Compilation,
    warnings: Sequence[str],
    *,
    objective: Objective,
    verification: Verification,
) -> str:
    """Return a Markdown model card that states what is known and unknown about the model."""
    origin, rows = lineage["import"], lineage["data"]["source_rows"]
    answer = f"one of {format_names(contract.classes)}" if contract.classes else "a number"
    inputs = [
        (one.name, one.type, "yes" if one.nullable else "no", format_names(one.categories or ()))
        for one in contract.input.columns
    ]
    figures = [(name, f"{value:.4g}") for name, value in metrics.items()]
    status = verification.describe()
    parts = [
        f"# {escape_markdown(origin['source'])}",
        (
            f"Imported {format_code(origin['class'])}; it predicts {escape_markdown(answer)}. It "
            "was trained elsewhere, on unknown data, and no acceptance rule was checked."
        ),
        escape_markdown(f"The objective is to {objective.describe()}."),
        "## Comparison with the original environment",
        escape_markdown(f"{status[0].upper()}{status[1:]}."),
        "## Inputs",
        format_table(("column", "type", "may be missing", "allowed values"), inputs),
        "## Results on the sample",
        (
            f"The profile is based on a sample of {format_count(rows, 'row')}, on which the "
            "package's predictions match the source model's with the libraries below. "
            f"{escape_markdown(compilation.describe())}"
        ),
        format_table(("metric", "value"), figures, numbers=1)
        + "\n\nThese metrics are optimistic if the model was trained on rows of the sample."
        if figures
        else "No target column was specified, so the prediction quality is unknown.",
        "## Libraries",
        ", ".join(map(format_code, lineage["environment"]["requirements"])),
    ]
    if warnings:
        parts += ["## Warnings", "\n".join(f"- {escape_markdown(text)}" for text in warnings)]
    return "\n\n".join(parts) + "\n"
