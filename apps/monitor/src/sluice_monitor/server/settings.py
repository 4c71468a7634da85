"""Settings of the monitor process. Each field is read from the variable `SLUICE_<FIELD>`."""

import socket
from pathlib import Path
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field
from sluice_core.controller.settings import Port, StringList

from sluice_monitor.runbook import RUNBOOK


class Settings(BaseModel):
    """Settings of the monitor process. Names have the same meaning as for the operator."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    ledger: str = ""
    """URL of the ledger that the model servers write to. Required."""
    ledger_token_file: Path | None = None
    """File with the token for a ledger that is accessed over HTTP. The ledger client reads it."""
    namespaces: StringList = ()
    """Comma-separated namespaces to monitor. Empty means all."""
    lease_namespace: str = "sluice"
    """Namespace of the Lease that is used for leader election."""
    lease_name: str = "sluice-monitor"
    """Name of the Lease that is used for leader election."""
    identity: str = Field(default_factory=socket.gethostname)
    """Name of this replica in the Lease."""
    poll_seconds: Annotated[float, Field(ge=0.2, le=300)] = 30.0
    """Seconds between passes. Each pass checks the deployments that are due."""
    max_runs: Annotated[int, Field(ge=1, le=100)] = 2
    """Maximum number of concurrent training runs across all deployments."""
    feature_sources: StringList = ("s3://", "gs://", "abfs://", "hdfs://")
    """Prefixes of the sources of feature views that skew checks may read, or `*` for all."""
    runbook_url: str = RUNBOOK
    """URL of your copy of the runbook, for deployments without `spec.monitor.runbook`."""
    health_port: Port = 8081
    """Port for liveness and readiness probes (`/healthz`, `/readyz`). 0 picks a free port."""
    metrics_port: Port = 8080
    """Port for the metrics that alerts are based on (`/metrics`). 0 picks a free port."""
    bind: str = "::"
    """Address on which the health and metrics ports listen."""
    log_format: Literal["json", "text"] = "json"
    """Format of log lines."""
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """Minimum level that is logged."""
    kubeconfig: Path | None = None
    """Kubeconfig file to use instead of the Pod's ServiceAccount."""
