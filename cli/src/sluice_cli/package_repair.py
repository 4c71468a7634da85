"""`sluice package repair`: restores the damaged package of a registered version."""

from collections.abc import Sequence
from pathlib import Path

from rich.markup import escape
from sluice.services.registry_access import Registry
from sluice_components.register.repair import repair_version
from sluice_components.registry_address import refuse_catalog
from sluice_package.digest import MANIFEST

from sluice_cli.commands.options import Output
from sluice_cli.output import print_json, print_line


def repair_and_print(
    model: str, registry: Registry, folders: Sequence[Path], output: Output
) -> None:
    """Repair a version with files from the packages in or below these folders."""
    refuse_catalog(registry.uri)
    version = registry.find_version(model)
    copies = [file.parent for folder in folders for file in sorted(folder.rglob(MANIFEST))]
    done = repair_version(version, registry.uri, copies)
    if output is Output.JSON:
        kept = done.kept or None
        print_json({"digest": done.digest, "repaired": done.was_damaged, "damaged": kept})
        return
    print_line(escape(f"{model}: {'repaired' if done.was_damaged else 'intact'}, {done.digest}"))
    if done.kept:
        print_line(escape(f"the damaged files were moved to {done.kept}; you can delete them"))
