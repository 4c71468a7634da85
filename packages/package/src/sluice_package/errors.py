"""The errors of model packages.

PackageError
├─ NotAPackageError         the folder has no manifest, or does not exist
├─ DamagedManifestError     the manifest is invalid, so no other file was checked
├─ UnsupportedFormatError   the package was written in a format that this version cannot read
├─ DifferentContentError    a file differs from the manifest, or the digest from the expected one
├─ ContractError            a contract or its schema contradicts itself
├─ SealError                the folder cannot become a package
└─ ProfileError             values cannot be profiled, or two profiles are incompatible
"""

from sluice_base.errors import CodedError


class PackageError(CodedError):
    """Base class of package errors. The message states what failed, where, and how to fix it."""


class NotAPackageError(PackageError):
    """The path does not contain a sealed package."""


class DamagedManifestError(PackageError):
    """The manifest is not as `seal` wrote it, so the package cannot be verified."""


class UnsupportedFormatError(PackageError):
    """Another version of Sluice is needed to read the package."""


class DifferentContentError(PackageError):
    """The content differs from what was sealed or from the expected digest."""


class ContractError(PackageError, ValueError):
    """A contract or a schema is inconsistent. Pydantic wraps it in a `ValidationError`."""


class SealError(PackageError):
    """A required part of the package is missing or cannot be written."""


class ProfileError(PackageError):
    """The values do not match the schema, or the profiles are incompatible."""
