"""The validation step."""

from typing import Any

from sluice_components.artifacts import Dataset, Input, Markdown, Metrics, Output, component


@component
def validate(
    raw: Input[Dataset],
    schema: list[Any],
    clean: Output[Dataset],
    quarantine: Output[Dataset],
    report: Output[Markdown],
    counts: Output[Metrics],
    max_quarantined: float = 0.05,
) -> None:
    """Keep the rows that satisfy the contract, and quarantine the rest with their reasons."""
    from sluice_components.validate.stage import validate_plain

    found = validate_plain(
        raw.path, schema, clean.path, quarantine.path, report.path, max_quarantined
    )
    clean.metadata["digest"] = found["clean_digest"]
    kept = ("reasons", "examples", "rows", "clean", "quarantined")
    quarantine.metadata.update(
        digest=found["quarantine_digest"], **{key: found[key] for key in kept}
    )
    counts.metadata.update({key: found[key] for key in ("rows", "clean", "quarantined")})
