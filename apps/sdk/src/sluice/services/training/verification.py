"""Reproduces a registered model from its record."""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sluice_base.environment import set_defaults
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_components.predict.job import LEDGER_URL
from sluice_core.types import REGISTRY_PREFIX
from sluice_package.package import ModelPackage
from sluice_pipelines.module_runner import PATIENT_THREADS

from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import show_steps

if TYPE_CHECKING:
    from sluice_pipelines.verification import Verification


@dataclass(frozen=True, slots=True, kw_only=True)
class Reproduction:
    """The result of training a model again from its record."""

    verdict: str
    """One sentence that says whether the model was reproduced."""
    notes: list[str]
    """Possible causes of a difference, and what was not compared."""
    data: dict[str, Any]
    """The result in a form that JSON can represent."""


def verify_model(
    model: str, folder: Path | None, target: Target, workspace: Path, named: str | None = ""
) -> Reproduction:
    """Reproduce a model, and compare each step with its record.

    Paths are relative to `folder`. It defaults to `workspace` if the model's table is stored there,
    and else to the working directory. See `open_registry` for `named`.

    Raises:
        ModelNotFoundError: The version does not exist.
        RecordError: The record does not describe how the model was trained.
    """
    uri = f"{REGISTRY_PREFIX}{model.removeprefix(REGISTRY_PREFIX)}"
    with (
        open_registry(target, workspace, named) as registry,
        registry.open_package(uri) as recorded,
    ):
        source = recorded.lineage.get("parameters", {}).get("values", {}).get("source", {})
        path = source.get("path", "")
        is_stored = path.startswith("data/") and (workspace / path).is_file()
        folder = folder or (workspace if is_stored else Path())
        found = _make_again(recorded, folder, registry)
    differences = [hide_passwords(one) for one in found.differences]
    verdict = (
        f"not reproduced, because the step {found.step} gives a different result:"
        f" {'; '.join(differences)}"
        if found.step
        else _describe_match(found, recorded)
    )
    data = {
        "model": uri,
        "same": not found.step,
        "step": found.step or None,
        "differences": differences,
        "changes": found.changes,
        "unrecorded": found.unrecorded,
        "digest": {"recorded": recorded.digest, "made": found.digest or None},
    }
    notes = list(_list_notes(found, folder))
    return Reproduction(verdict=f"{uri}: {verdict}", notes=notes, data=data)


def _open_cluster_ledger(recorded: ModelPackage, registry: Registry) -> tuple[str, str]:
    """Return the URL and token of the cluster's ledger, if the steps need reviews or erasures."""
    reviewed = recorded.lineage.get("parameters", {}).get("values", {}).get("reviewed")
    is_needed = (reviewed is not None and not reviewed.get("ledger")) or _has_subjects(recorded)
    if not is_needed or LEDGER_URL in os.environ or registry.installation is None:
        return "", ""
    return registry.installation.open_records("training")


def _has_subjects(recorded: ModelPackage) -> bool:
    values = recorded.lineage.get("parameters", {}).get("values", {})
    tables = (values, *values.get("joins", ()), *values.get("views", ()))
    return any("subject" in table for table in tables)


def _list_ledgers(recorded: ModelPackage, folder: Path, registry: Registry) -> tuple[str, ...]:
    if not _has_subjects(recorded):
        return ()
    from sluice_components.privacy.ledgers import list_ledgers  # noqa: PLC0415 - slow to import

    return list_ledgers(folder, registry.workspace, registry.target.home)


def _make_again(recorded: ModelPackage, folder: Path, registry: Registry) -> "Verification":
    set_defaults(dict([PATIENT_THREADS]))  # read when the libraries are imported
    from sluice_pipelines.verification import make_again  # noqa: PLC0415 - slow to import

    ledger, token = _open_cluster_ledger(recorded, registry)
    ledgers = _list_ledgers(recorded, folder, registry)
    with show_steps() as on_progress:
        return make_again(
            recorded,
            base=folder,
            on_progress=on_progress,
            ledgers=ledgers,
            ledger=ledger,
            ledger_token=token,
        )


def _describe_match(found: "Verification", recorded: ModelPackage) -> str:
    if found.digest == recorded.digest:
        return f"reproduced byte for byte ({recorded.digest[:19]})"
    return "reproduced with the same rows, predictions and metrics"


def _list_notes(found: "Verification", folder: Path) -> Iterator[str]:
    """Yield possible causes of a difference, and what was not compared."""
    if found.step == "ingest":
        yield Text(
            "source paths were resolved against {}; use {--folder} to change this",
            folder.absolute(),
        )
    if found.changes:
        yield f"changed since training: {'; '.join(found.changes)}"
    if found.unrecorded:
        yield (
            "not compared, because the model's older record lacks them:"
            f" {', '.join(found.unrecorded)}"
        )
