"""The choices that the options of `sluice backup` offer."""

from enum import StrEnum


class Part(StrEnum):
    """The parts of a backup, in backup order. A restore uses the reverse order.

    Each part refers only to data that later parts already held: a status refers to a version in
    MLflow, and a version is registered after its package is uploaded. A backup therefore has no
    dangling references, although no service is stopped for it.
    """

    KUBERNETES = "kubernetes"
    MLFLOW = "mlflow"
    LEDGER = "ledger"
    BUCKETS = "buckets"


class Method(StrEnum):
    """How thoroughly a backup is verified."""

    AUTO = "auto"
    """`restore` if this machine can run a temporary PostgreSQL server, or else `checksum`."""
    RESTORE = "restore"
    """Also restore each database into a temporary server, and compare its row counts."""
    CHECKSUM = "checksum"
    """Read every file, and compare its checksum."""
