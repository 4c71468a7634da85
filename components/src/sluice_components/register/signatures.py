"""Signs packages, and keeps their signatures beside them.

The signatures of `LOCATION` are the files `LOCATION.signatures/KEY_ID.sig`. They are outside the
package, whose digest they would change.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Final

from sluice_base.masking import hide_passwords
from sluice_core.signing.keys import PEM_START, SHORT_ID, PrivateKey, SigningError
from sluice_core.signing.package import parse_signature, sign_files
from sluice_package.atomic_write import write_atomically
from sluice_package.digest import MANIFEST, sha256_of_file
from sluice_package.package import ModelPackage

from sluice_components.credentials import find_secret
from sluice_components.errors import RegistrationError, SecretError
from sluice_components.model_source import REFERENCES, open_store
from sluice_components.registry import RegisteredVersion
from sluice_components.registry_address import find_local_path

SIGNING_KEY: Final = "SLUICE_SIGNING_KEY"
"""The variable that holds the private key in PEM format, or the path of its file."""
_FOLDER_SUFFIX: Final = ".signatures"
_FILE_SUFFIX: Final = ".sig"
_BASE64_KEY: Final = re.compile(r"(LS0tLS1|M)[A-Za-z0-9+/]{40}")
"""A key without its PEM header, which must not appear in an error as a path."""


def find_signing_key() -> PrivateKey | None:
    """Return the key that the environment configures, if any.

    Raises:
        SecretError: The key cannot be used.
    """
    value = find_secret(SIGNING_KEY).strip()
    if not value:
        return None
    is_text = PEM_START in value or _BASE64_KEY.match(value)
    try:
        return PrivateKey.parse(value, SIGNING_KEY) if is_text else PrivateKey.read(Path(value))
    except SigningError as error:
        raise SecretError.wrap(error) from None


def sign_package(package: ModelPackage, key: PrivateKey) -> str:
    """Return the signature of a verified package."""
    files = {**package.manifest.files, MANIFEST: sha256_of_file(package.folder / MANIFEST)}
    return sign_files("package", files, key)


def write_signature(source: str, registry: str, digest: str, signature: str) -> str:
    """Store a signature beside the package at `source`, and return its location.

    It replaces an earlier signature by the same key.

    Raises:
        SigningError: The signature is not one of the package with this digest.
        RegistrationError: The store cannot be written.
    """
    key_id = parse_signature(signature, digest).key_id
    name = "".join(filter(str.isalnum, key_id))[:SHORT_ID] or "unnamed"
    location = _locate(source)
    with _report_store_errors(location, "written"):
        if (folder := find_local_path(location)) is not None:
            write_atomically(folder / f"{name}{_FILE_SUFFIX}", signature.encode())
        else:
            with TemporaryDirectory(prefix="sluice-signature-") as scratch:
                file = Path(scratch, f"{name}{_FILE_SUFFIX}")
                file.write_text(signature, encoding="utf-8")
                open_store(location, registry).log_artifact(str(file))
    return hide_passwords(f"{location}/{name}{_FILE_SUFFIX}")


def read_signatures(source: str, registry: str) -> list[str]:
    """Return the unverified signatures beside the package at `source`.

    Raises:
        RegistrationError: The store cannot be read.
    """
    if source.startswith(REFERENCES):
        return []
    location = _locate(source)
    with _report_store_errors(location, "read"), TemporaryDirectory() as scratch:
        if (folder := find_local_path(location)) is not None:
            files = list(folder.glob(f"*{_FILE_SUFFIX}"))
        else:
            store = open_store(location, registry)
            names = [PurePosixPath(one.path).name for one in store.list_artifacts()]
            files = [
                Path(store.download_artifacts(name, scratch))
                for name in names
                if name.endswith(_FILE_SUFFIX)
            ]
        return [file.read_text(encoding="utf-8", errors="replace") for file in sorted(files)]


def copy_signatures(signatures: Sequence[str], version: RegisteredVersion, registry: str) -> None:
    """Store the signatures that a copy of a package lacks. Those of other packages are omitted."""
    known = read_signatures(version.source, registry) if signatures else []
    for signature in (one for one in signatures if one not in known):
        with suppress(SigningError):
            write_signature(version.source, registry, version.digest, signature)


def _locate(source: str) -> str:
    if source.startswith(REFERENCES):
        raise RegistrationError(
            f"{source}: this registry has no location for signatures",
            hint="register the package in MLflow",
            code="UnsupportedRegistry",
        )
    path = find_local_path(source)
    return f"{source.rstrip('/') if path is None else path.resolve()}{_FOLDER_SUFFIX}"


@contextmanager
def _report_store_errors(location: str, verb: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # each store's client has its own errors
        raise RegistrationError(
            hide_passwords(f"{location}: the package's signatures cannot be {verb}: {error}")
            + "; check the credentials and permissions of the store",
            code="SignatureStoreFailed",
        ) from error
