"""Follows the ModelDeployment, in the state directory or on the API server."""

import json
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from pydantic import ValidationError
from sluice_core.api.serving import Outputs, Stream
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.governance.settings import read_serving_spec
from sluice_kube.errors import SluiceError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, status_of

from sluice_streams.settings import Settings

STALE_SECONDS = 10.0
"""Routes that are older may have missed a rollback."""
_READ_SECONDS = 3.0
_log = logging.getLogger(__name__)

ReadObject = Callable[[], Object | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Deployment:
    """The parts of a ModelDeployment that the workers use."""

    stream: Stream | None
    status: ModelDeploymentStatus
    outputs: Outputs | None = None


class DeploymentWatch:
    """Holds the latest version of the object. One thread refreshes it, and all may read it."""

    def __init__(self, read: ReadObject, clock: Callable[[], float] = time.monotonic) -> None:
        self._read, self._clock = read, clock
        self._read_at = clock()
        self.latest = Deployment(stream=None, status=ModelDeploymentStatus())
        self.problem = ""
        """Why the last refresh failed, if it did."""

    @property
    def is_stale(self) -> bool:
        """Whether the object has been unreadable for so long that its routes may be wrong."""
        return self._clock() - self._read_at > STALE_SECONDS

    def refresh(self) -> None:
        """Read the object. After a failure, `latest` keeps its value."""
        try:
            self.latest = _parse(self._read() or {})
        except (SluiceError, OSError, json.JSONDecodeError, ValidationError) as error:
            if not self.problem:
                _log.warning("Cannot read the ModelDeployment: %s", error)
            self.problem = f"cannot read the ModelDeployment: {error}"
        else:
            self._read_at, self.problem = self._clock(), ""


def _parse(body: Object) -> Deployment:
    spec = read_serving_spec(body)
    return Deployment(
        stream=Stream.model_validate(spec["stream"]) if spec.get("stream") else None,
        status=ModelDeploymentStatus.model_validate(status_of(body)),
        outputs=Outputs.model_validate(spec["outputs"]) if "outputs" in spec else None,
    )


def open_source(settings: Settings) -> ReadObject:
    """Return a function that reads the object, or returns None if it does not exist.

    Raises:
        LoginError: There is no state directory, and no credentials for a cluster.
    """
    namespace, name = settings.stream_namespace, settings.stream_deployment
    if home := settings.stream_home:
        folder = home / "objects" / MODEL_DEPLOYMENT.plural / namespace
        return partial(_read_file, folder / f"{name}.json")
    from sluice_kube.client import ClientOptions, KubernetesClient  # noqa: PLC0415 - slow import
    from sluice_kube.login import login  # noqa: PLC0415 - slow import

    options = ClientOptions(user_agent="sluice-streams", read_seconds=_READ_SECONDS)
    return partial(KubernetesClient(login(), options).get, MODEL_DEPLOYMENT, namespace, name)


def _read_file(file: Path) -> Object | None:
    try:
        body: Object = json.loads(file.read_bytes())
    except FileNotFoundError:
        return None
    return body
