"""Errors raised while creating or restoring a backup."""

from sluice_base.text import Option, Text
from sluice_kube.errors import SluiceError


class BackupError(SluiceError):
    """A backup or restore failed. The message gives the cause and the next step."""


class MissingError(BackupError):
    """A file or object does not exist."""


class RefusedError(BackupError):
    """An object store rejected a request, for example because of a retention policy."""


class UnverifiableError(BackupError):
    """A test restore cannot run on this machine. The backup itself may be intact."""


class DamagedError(BackupError):
    """A backup does not match its manifest."""

    def __init__(self, name: str, cause: str, *, code: str = "") -> None:
        super().__init__(
            Text(
                "Backup {} is damaged: {}. Choose another one from {sluice backup list}",
                name,
                cause,
            ),
            code=code,
        )


class LiveDataError(BackupError):
    """A restore would overwrite existing data."""

    def __init__(self, found: str, part: str, *, code: str = "") -> None:
        super().__init__(
            Text(
                "Cannot restore over live data: {}. Restore into a new installation, or keep the"
                " existing data with {}",
                found,
                Option("--skip", str(part)),
            ),
            code=code,
        )
