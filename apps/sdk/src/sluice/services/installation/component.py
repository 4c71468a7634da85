"""The parts of a cluster installation that can be reached through a forwarded port."""

from enum import StrEnum
from typing import Final


class Component(StrEnum):
    """A component with a port that can be forwarded."""

    KUBEFLOW = "kubeflow"
    MLFLOW = "mlflow"
    PROMETHEUS = "prometheus"
    GATEWAY = "gateway"
    LEDGER = "ledger"


PORTS: Final = {
    Component.KUBEFLOW: 8080,
    Component.MLFLOW: 5000,
    Component.PROMETHEUS: 9090,
    Component.GATEWAY: 9000,
    Component.LEDGER: 8081,
}
"""The default local ports."""
