"""The settings of the stream process, from `SLUICE_STREAM_*` and a few shared variables."""

from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ConfigDict
from sluice_core.controller.settings import Port, read_settings

_OWN = "SLUICE_STREAM_"
_SHARED = frozenset({"SLUICE_LEDGER", "SLUICE_LEDGER_FILE", "SLUICE_LOG_FORMAT"})


class Settings(BaseModel):
    """Each field is set by the variable `SLUICE_<FIELD>`."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    stream_deployment: str
    """The name of the ModelDeployment."""
    stream_namespace: str = "default"
    stream_home: Path | None = None
    """The state directory in local mode. Without it, the process uses the API server."""
    stream_model_url: str = ""
    """The address of Seldon's Envoy in a cluster."""
    stream_host: str = "127.0.0.1"
    stream_port: Port = 8080
    """Serves `/metrics`, `/status` and `/healthz`."""
    ledger: str = ""
    """The ledger's URL. Without it, no predictions are recorded."""
    log_format: Literal["text", "json"] = "text"


def load_settings(environment: Mapping[str, str]) -> Settings:
    """Read the settings. Other `SLUICE_*` variables belong to the Kafka and ledger clients.

    Raises:
        SpecError: A variable is missing, unknown or invalid.
    """
    own = {k: v for k, v in environment.items() if k.startswith(_OWN) or k in _SHARED}
    return read_settings(Settings, own)
