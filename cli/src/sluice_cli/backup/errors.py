"""Why a backup is not made, or not restored."""

from sluice_kube.errors import SluiceError


class BackupError(SluiceError):
    """The message names the cause and the next step."""


class MissingError(BackupError):
    """A file or an object is not there."""


class DamagedError(BackupError):
    """A backup is not what its manifest says."""

    def __init__(self, name: str, cause: str, *, code: str = "") -> None:
        super().__init__(
            f"Backup {name} is damaged: {cause}. Choose another: sluice backup list", code=code
        )


class LiveDataError(BackupError):
    """A restore would replace data."""

    def __init__(self, found: str, part: str, *, code: str = "") -> None:
        super().__init__(
            f"Cannot restore over live data: {found}. Restore into a new installation,"
            f" or keep these data with --skip {part}",
            code=code,
        )
