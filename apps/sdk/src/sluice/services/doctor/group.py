"""The groups of checks in `sluice doctor`."""

from enum import StrEnum


class Group(StrEnum):
    """A group of related checks. Members are in dependency order."""

    CLUSTER = "cluster"
    KINDS = "kinds"
    RELEASE = "release"
    VERSIONS = "versions"
    RIGHTS = "rights"
    STORAGE = "storage"
    SELDON = "seldon"
    PROMETHEUS = "prometheus"
    LEDGER = "ledger"
    MLFLOW = "mlflow"
    KFP = "kfp"
    OPERATOR = "operator"
    GOVERNANCE = "governance"
    GATEWAY = "gateway"
    MONITOR = "monitor"
    STREAMS = "streams"
    FRONT = "front"
    MODELS = "models"
    """Runs the code of models, so it must be selected explicitly."""
