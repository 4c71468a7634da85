"""Turns a folder with a saved model into a model package."""

from collections.abc import Mapping
from pathlib import Path

from sluice_package.atomic_write import write_atomically
from sluice_package.contract import Contract
from sluice_package.digest import MANIFEST, canonical_json, content_paths, sha256_of_file
from sluice_package.errors import SealError
from sluice_package.layout import (
    CARD,
    CONTRACT,
    LINEAGE,
    METRICS,
    MODEL,
    PROFILE,
    SERVER_SETTINGS,
)
from sluice_package.manifest import manifest_of
from sluice_package.profile import Profile

MLSERVER_SETTINGS = {"implementation": "sluice_serving.runtime.SluiceModel", "parallel_workers": 0}
"""Settings that make MLServer, and thus Seldon, serve with Sluice's runtime in one process."""


def seal(
    folder: Path | str,
    *,
    contract: Contract,
    profile: Profile,
    lineage: Mapping[str, object],
    metrics: Mapping[str, object],
    card: str,
    has_model: bool = True,
) -> str:
    """Write the package's metadata files, ending with the manifest, and return its digest.

    Sealing again replaces the previous files. Equal content gives an equal digest.

    Raises:
        SealError: The folder has no model, the profile lacks a column, a value is not JSON
            serializable, or the folder contains a symbolic link.
    """
    root = Path(folder)
    if has_model:
        _require_model(root)
    _require_complete_profile(contract, profile)
    documents = {
        CONTRACT: contract.model_dump(mode="json"),
        PROFILE: profile.model_dump(mode="json"),
        LINEAGE: dict(lineage),
        METRICS: dict(metrics),
    }
    for path, document in documents.items():
        write_atomically(root / path, _to_json_bytes(path, document))
    write_atomically(root / CARD, card.encode())
    return finish_package(root)


def finish_package(root: Path) -> str:
    """Write the server settings and the manifest for the folder's files, and return the digest."""
    write_atomically(root / SERVER_SETTINGS, canonical_json(MLSERVER_SETTINGS) + b"\n")
    return _write_manifest(root)


def _require_model(root: Path) -> None:
    if not (root / MODEL).is_file():
        raise SealError(
            f"{root}: {MODEL} is missing; first save the model to this directory in MLflow format",
            code="MissingModelFile",
        )


def _require_complete_profile(contract: Contract, profile: Profile) -> None:
    lacking = [c.name for c in contract.profiled.columns if c.name not in profile.columns]
    if lacking:
        raise SealError(
            f"The profile lacks {', '.join(lacking)}",
            hint="profile the training data with `profile_frame(frame, contract.profiled)`, which"
            " covers every input and the output",
            code="IncompleteProfile",
        )


def _to_json_bytes(path: str, document: object) -> bytes:
    try:
        return canonical_json(document) + b"\n"
    except (TypeError, ValueError) as error:
        raise SealError(
            f"{path}: {error}", hint="use plain JSON values, without NaN", code="InvalidJson"
        ) from error


def _write_manifest(root: Path) -> str:
    paths = sorted(content_paths(root))
    links = [path for path in paths if (root / path).is_symlink()]
    if links:
        raise SealError(
            f"{root / links[0]}: a package cannot contain symbolic links",
            hint="replace the link with the file itself",
            code="SymbolicLink",
        )
    manifest = manifest_of({path: sha256_of_file(root / path) for path in paths})
    write_atomically(root / MANIFEST, canonical_json(manifest.model_dump()) + b"\n")
    return manifest.digest
