"""Prints the results of `sluice package verify`, `repair` and `export`."""

from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

from rich.markup import escape
from sluice.services.installation.target import Target
from sluice.services.packages.integrity import repair_package, verify_package

from sluice_cli.options import Output
from sluice_cli.output import console, err_console, print_json, print_line

if TYPE_CHECKING:
    from sluice.services.installation.registry import Registry


def verify_and_print(
    model: str, target: Target, workspace: Path, output: Output, key: Path | None = None
) -> bool:
    """Return whether a package folder or a version is intact, and signed with the key if given."""
    found, advice = verify_package(model, target, workspace, key)
    shown = model if model.startswith("models:") else str(Path(model))
    if output is Output.JSON:
        print_json({"digest": found.digest, "difference": found.difference})
    elif found.difference is None:
        console.print(f"{escape(shown)}: intact{' and signed' if key else ''}, {found.digest}")
    else:
        console.print(f"[red]{escape(f'{shown}: {found.difference}')}[/]")
        if advice:
            print_line(escape(advice))
    return found.difference is None


def repair_and_print(
    model: str,
    target: Target,
    workspace: Path,
    registry: str,
    folders: Sequence[Path],
    output: Output,
) -> None:
    """Repair a version with files from the packages in or below these folders and the workspace."""
    done = repair_package(model, target, workspace, registry, folders)
    if output is Output.JSON:
        kept = done.kept or None
        print_json({"digest": done.digest, "repaired": done.was_damaged, "damaged": kept})
        return
    print_line(escape(f"{model}: {'repaired' if done.was_damaged else 'intact'}, {done.digest}"))
    if done.kept:
        print_line(escape(f"the damaged files were moved to {done.kept}; you can delete them"))


def export_and_print(model: str, to: Path | None, registry: "Registry", output: Output) -> None:
    """Write the edge bundle of a package folder or a registered version."""
    from sluice.services.packages import export  # noqa: PLC0415 - slow to import

    with err_console.status("exporting"):
        uri, bundle = export.export_model(model, to, registry)
    if output is Output.JSON:
        print_json({"model": uri, **asdict(bundle)})
        return
    for line in export.describe_bundle(uri, bundle):
        print_line(escape(line))
