"""The ways to verify a backup."""

from enum import StrEnum


class Method(StrEnum):
    """How thoroughly a backup is verified."""

    AUTO = "auto"
    """`restore` if this machine can run a temporary PostgreSQL server, or else `checksum`."""
    RESTORE = "restore"
    """Also restore each database into a temporary server, and compare its row counts."""
    CHECKSUM = "checksum"
    """Read every file, and compare its checksum."""
