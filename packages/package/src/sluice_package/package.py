"""A verified model package. All access to a package's content goes through it."""

import hashlib
import json
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Any, Self, TypeVar

from pydantic import BaseModel, ValidationError

from sluice_package.contract import Contract
from sluice_package.errors import DifferentContentError
from sluice_package.layout import CARD, CODE, CONTRACT, LINEAGE, METRICS, PROFILE, SPELLINGS, VIEWS
from sluice_package.manifest import Manifest, find_first_difference, read_manifest
from sluice_package.model_code import import_text, is_named_by_digest
from sluice_package.profile import Profile
from sluice_package.views import PackagedViews, build_request_contract

Document = TypeVar("Document", bound=BaseModel)
IMPORT = "sluice/import.json"
"""How a model that was trained elsewhere is loaded and called."""


@dataclass(frozen=True, kw_only=True)
class ModelPackage:
    """A package whose content matched its manifest when it was opened."""

    folder: Path
    manifest: Manifest

    @classmethod
    def open(cls, folder: Path | str, expect_digest: str | None = None) -> Self:
        """Open the package in the folder and verify every file against the manifest.

        Raises:
            NotAPackageError: The folder has no manifest.
            UnsupportedFormatError: The package has an unsupported format.
            DamagedManifestError: The manifest itself cannot be trusted.
            DifferentContentError: A file is changed, missing or unexpected, or the digest is not
                the expected one.
        """
        root = Path(folder)
        manifest = read_manifest(root)
        if expect_digest is not None and manifest.digest != expect_digest:
            other = f"the package has digest {manifest.digest}, but {expect_digest} was expected"
            raise DifferentContentError(
                f"{root}: {other}",
                params={"difference": other},
                hint="correct the expected digest, or use the package that has it",
                code="DigestMismatch",
            )
        difference = find_first_difference(root, manifest.files)
        if difference is not None:
            raise DifferentContentError(
                f"{root}: {difference}",
                params={"difference": difference},
                hint="the package is corrupt or was modified, so download or build it again",
                code="ContentMismatch",
            )
        return cls(folder=root, manifest=manifest)

    @property
    def digest(self) -> str:
        """`sha256:` and the digest of all files."""
        return self.manifest.digest

    @property
    def is_imported(self) -> bool:
        """Whether the model was trained elsewhere."""
        return IMPORT in self.manifest.files

    def read(self, path: str) -> bytes:
        """Return the bytes of one file, after verifying them against the manifest again.

        Raises:
            DifferentContentError: The file is not in the package, or changed since it was opened.
        """
        expected = self.manifest.files.get(path)
        if expected is None:
            raise DifferentContentError(
                f"{self.folder}: the package does not contain {path}",
                hint="build it again",
                code="FileNotInPackage",
            )
        content = (self.folder / path).read_bytes()
        if hashlib.sha256(content).hexdigest() != expected:
            raise DifferentContentError(
                f"{self.folder}: {path} changed while the package was in use",
                hint="download it again",
                code="ContentMismatch",
            )
        return content

    @property
    def code(self) -> dict[str, str]:
        """The source of each bundled module, by name. Each name includes the source's digest."""
        texts = {
            PurePosixPath(path).stem: self.read(path).decode(errors="replace")
            for path in self.manifest.files
            if path.startswith(CODE) and path.endswith(".py")
        }
        return {name: text for name, text in texts.items() if is_named_by_digest(name, text)}

    def import_code(self) -> None:
        """Import the bundled modules that the pickled model references.

        Raises:
            Exception: Any exception that a module raises.
        """
        for name, text in self.code.items():
            import_text(name, text)

    @cached_property
    def contract(self) -> Contract:
        """The model's inputs and output."""
        return self.parse(CONTRACT, Contract)

    @cached_property
    def views(self) -> PackagedViews | None:
        """The feature views that supply inputs, or None if clients send all inputs."""
        return self.parse(VIEWS, PackagedViews) if VIEWS in self.manifest.files else None

    @cached_property
    def request_contract(self) -> Contract:
        """The contract with the fields that clients must send as its inputs."""
        return build_request_contract(self.contract, self.views)

    @cached_property
    def spellings(self) -> dict[str, Any] | None:
        """How the training source wrote its values, or None for an older package."""
        return self._json(SPELLINGS) if SPELLINGS in self.manifest.files else None

    @cached_property
    def profile(self) -> Profile:
        """Sketches of the training inputs and target, and of the hold-out predictions."""
        return self.parse(PROFILE, Profile)

    @cached_property
    def lineage(self) -> dict[str, Any]:
        """Digests of data, code, parameters and environment."""
        return self._json(LINEAGE)

    @cached_property
    def metrics(self) -> dict[str, Any]:
        """The evaluation results."""
        return self._json(METRICS)

    @cached_property
    def card(self) -> str:
        """The model card, in Markdown."""
        return self.read(CARD).decode()

    def _json(self, path: str) -> dict[str, Any]:
        document: dict[str, Any] = json.loads(self.read(path))
        return document

    def parse(self, path: str, kind: type[Document]) -> Document:
        """Return one JSON file of the package as a validated document.

        Raises:
            DifferentContentError: The file is absent, has changed, or is not such a document.
        """
        try:
            return kind.model_validate_json(self.read(path))
        except ValidationError as error:
            raise DifferentContentError(
                f"{self.folder}: {path} is not a valid {kind.__name__}: {error}",
                hint="package the model again",
                code="InvalidPackageFile",
            ) from error
