"""The error of keys, signatures and statements."""

from sluice_kube.errors import SluiceError


class SigningError(SluiceError):
    """A key cannot be used, or a signature or statement is refused."""
