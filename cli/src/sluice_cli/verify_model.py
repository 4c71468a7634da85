"""`sluice verify`: reproduce a registered model from its record."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rich.markup import escape
from sluice.services.registry_access import Registry
from sluice_components.predict.job import LEDGER_URL
from sluice_core.text import hide_passwords
from sluice_core.types import REGISTRY_PREFIX
from sluice_package.package import ModelPackage
from sluice_pipelines.module_runner import PATIENT_THREADS, import_kfp_without_client
from sluice_pipelines.progress import show_progress

from sluice_cli.commands.options import Output
from sluice_cli.output import console, err_console, print_json, print_line

if TYPE_CHECKING:
    from sluice_pipelines.verification import Verification


def verify_model(model: str, folder: Path, registry: Registry, output: Output) -> bool:
    """Reproduce a model, print any differences, and return whether the result matches.

    Raises:
        ModelNotFoundError: The version does not exist.
        RecordError: The record does not describe how the model was trained.
    """
    uri = f"{REGISTRY_PREFIX}{model.removeprefix(REGISTRY_PREFIX)}"
    with registry.open_package(uri) as recorded, _provide_ledger(recorded, registry):
        found = _make_again(recorded, folder, output)
    differences = [hide_passwords(one) for one in found.differences]
    if output is Output.JSON:
        print_json(
            {
                "model": uri,
                "same": not found.step,
                "step": found.step or None,
                "differences": differences,
                "changes": found.changes,
                "unrecorded": found.unrecorded,
                "digest": {"recorded": recorded.digest, "made": found.digest or None},
            }
        )
    elif found.step:
        message = (
            f"{uri}: not reproduced, because the step {found.step} gives a different result:"
            f" {'; '.join(differences)}"
        )
        print_line(f"[red]{escape(message)}[/]")
    else:
        print_line(escape(f"{uri}: {_describe_match(found, recorded)}"))
    if output is Output.TEXT:
        for note in _list_notes(found, folder):
            print_line(escape(note))
    return not found.step


@contextmanager
def _provide_ledger(recorded: ModelPackage, registry: Registry) -> Iterator[None]:
    """Let a model that was trained on reviewed rows read them from the cluster's ledger."""
    reviewed = recorded.lineage.get("parameters", {}).get("values", {}).get("reviewed")
    is_needed = reviewed is not None and not (reviewed.get("ledger") or LEDGER_URL in os.environ)
    if not is_needed or registry.installation is None:
        yield
        return
    os.environ[LEDGER_URL] = registry.installation.open_ledger("training")
    try:
        yield
    finally:
        del os.environ[LEDGER_URL]


def _make_again(recorded: ModelPackage, folder: Path, output: Output) -> "Verification":
    os.environ.setdefault(*PATIENT_THREADS)  # read when the libraries are imported
    import_kfp_without_client()
    from sluice_pipelines.verification import make_again  # noqa: PLC0415 - slow to import

    # With JSON output, progress goes to stderr so that scripts can parse stdout.
    with show_progress(err_console if output is Output.JSON else console) as on_progress:
        return make_again(recorded, base=folder, on_progress=on_progress)


def _describe_match(found: "Verification", recorded: ModelPackage) -> str:
    if found.digest == recorded.digest:
        return f"reproduced byte for byte ({recorded.digest[:19]})"
    return "reproduced with the same rows, predictions and metrics"


def _list_notes(found: "Verification", folder: Path) -> Iterator[str]:
    """Yield possible causes of a difference, and what was not compared."""
    if found.step == "ingest":
        yield f"source paths were resolved against {folder.absolute()}; use --folder to change this"
    if found.changes:
        yield f"changed since training: {'; '.join(found.changes)}"
    if found.unrecorded:
        yield (
            "not compared, because the model's older record lacks them:"
            f" {', '.join(found.unrecorded)}"
        )
