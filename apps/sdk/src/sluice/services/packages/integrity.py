"""Verifies a package, and repairs that of a registered version."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from sluice_package.digest import MANIFEST
from sluice_package.errors import DifferentContentError
from sluice_package.manifest import Verification, verify

from sluice.services.installation.target import Target

if TYPE_CHECKING:
    from sluice_components.register.repair import Repair

    from sluice.services.installation.registry import Registry


def verify_package(
    model: str, target: Target, workspace: Path, key: Path | None
) -> tuple[Verification, str]:
    """Verify a folder or a version, and any key's signature. Also return how to repair damage."""
    is_version = model.startswith("models:")
    if not is_version:
        found, advice = verify(model), ""
        if key is None or found.difference is not None:
            return found, advice
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import

    with open_registry(target, workspace) as registry:
        if is_version:
            found, advice = _verify_version(model, registry)
        if key is not None and found.difference is None:
            from sluice.services.packages.signing import find_signature_problem  # noqa: PLC0415 - slow to import

            problem = find_signature_problem(model, registry, found.digest, key)
            found = replace(found, difference=problem)
    return found, advice


def _verify_version(model: str, registry: "Registry") -> tuple[Verification, str]:
    from sluice_components.predict.job import ModelChoice  # noqa: PLC0415 - slow to import
    from sluice_components.predict.model import open_model  # noqa: PLC0415 - slow to import
    from sluice_components.register.repair import advise_repair  # noqa: PLC0415 - slow to import

    version = registry.find_version(model)
    choice = ModelChoice(uri=version.source, digest=version.digest)
    try:
        with (
            advise_repair(version, registry.uri),
            open_model(choice, registry.uri) as (_, package),
        ):
            return Verification(digest=package.digest, difference=None), ""
    except DifferentContentError as error:
        # The message names the folder of the download, which no longer exists.
        difference = error.params.get("difference", error.problem)
        return Verification(digest=version.digest, difference=difference), error.hint


def repair_package(
    model: str, target: Target, workspace: Path, registry: str, folders: Sequence[Path]
) -> "Repair":
    """Repair a version with files from the packages in or below these folders and the workspace."""
    from sluice_components.register.repair import repair_version  # noqa: PLC0415 - slow to import
    from sluice_components.registry_address import refuse_catalog  # noqa: PLC0415 - slow to import

    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import

    with open_registry(target, workspace, registry) as opened:
        refuse_catalog(opened.uri)
        if opened.installation:
            opened.installation.allow_repairs()
        version, places = opened.find_version(model), (*folders, workspace)
        copies = [file.parent for folder in places for file in sorted(folder.rglob(MANIFEST))]
        return repair_version(version, opened.uri, copies)
