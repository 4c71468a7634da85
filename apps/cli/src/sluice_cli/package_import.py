"""`sluice package --from`: parses the options of an import, and prints its result."""

from datetime import UTC
from typing import Any

import typer
from sluice.services.audit_trail.times import parse_range
from sluice.services.messages.usage import UsageError
from sluice.services.packages.importing import NAMED_TWICE, ImportSettings, import_package

from sluice_cli.options import Output, parse_pairs, parse_source_options
from sluice_cli.output import console, divert_model_output, err_console, print_json, print_warning

_LISTS = ("features", "classes", "personal", "keep_missing", "expected")


def import_and_print(
    *, data: str, stated: list[str] | None, fills: list[str] | None, output: Output, **typed: Any
) -> None:
    """Import a model with the options of `sluice package`, and print the next step."""
    source = parse_source_options(data, stated)
    filled = parse_pairs(fills, "--fill", "COLUMN")
    if len(dict(filled)) < len(filled):
        raise typer.BadParameter(NAMED_TWICE)
    typed |= {name: _split(typed[name]) for name in _LISTS}
    verbose = typed.pop("verbose")
    typed["code"] = tuple(typed["code"] or ())
    typed["costs"] = dict(parse_pairs(typed["costs"], "--cost", "ERROR")) or None
    typed["trained_until"] = parse_range(None, typed["trained_until"], UTC)[1]
    if table := typed.pop("training_data"):
        typed["training_source"] = parse_source_options(table, stated)
    try:
        settings = ImportSettings(source=source, fills=dict(filled), **typed)
    except UsageError as error:
        raise typer.BadParameter(str(error)) from None
    with err_console.status("importing") as status, divert_model_output():
        outcome = import_package(settings, status.update)
    for warning in outcome.warnings:
        print_warning(f"warning: {warning}")
    if output is Output.JSON:
        print_json(outcome.to_dict())
        return
    details = [outcome.to_dict()["compilation"]] if verbose else []
    for line in (*details, *outcome.describe()):
        console.print(line, markup=False, emoji=False, soft_wrap=True)


def _split(typed: list[str] | None) -> tuple[str, ...]:
    """Split a single value on commas. A repeated option is not split, so names can have commas."""
    names = typed[0].split(",") if typed and len(typed) == 1 else typed or []
    return tuple(name.strip() for name in names)
