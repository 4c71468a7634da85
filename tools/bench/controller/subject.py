"""The interface of a controller under test, so that all controllers are measured the same way."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from sluice_core.local.process import Process
from sluice_kube.resources import Kind

NAMESPACE = "bench"
HELD_PERCENT = 10
"""Weight of each candidate while its rollout is held."""
BAD_SHARE = 0.5
BURST = 2_000
"""Number of requests that fail at once in a breach. The longer a candidate was healthy, the more
failures its gates need. This many prove harm in the first scrape that shows them, so only the
controller's reaction time is measured."""
Body = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Ground:
    """Paths and addresses that subjects and their simulated dependencies need."""

    folder: Path
    """Folder for logs."""
    kubeconfigs: tuple[Path, ...]
    """Kubeconfigs of the subject's replicas."""
    world_kubeconfig: Path
    """Kubeconfig of the simulated cluster components."""
    metrics_url: str
    world_port: int
    """A free port for the subject's simulated dependencies."""


class Subject(Protocol):
    """A controller, its objects, and its dependencies other than Prometheus."""

    @property
    def name(self) -> str:
        """The name shown in tables."""
        ...

    @property
    def own(self) -> Kind:
        """The resource that users write."""
        ...

    @property
    def traffic(self) -> Kind:
        """The resource that splits traffic."""
        ...

    @property
    def poll_seconds(self) -> float:
        """The interval between metric checks of one rollout."""
        ...

    def definitions(self) -> Sequence[Path]:
        """Return the files and folders with the required CRDs."""
        ...

    def surroundings(self, ground: Ground) -> Sequence[tuple[Kind, Body]]:
        """Return the objects that must exist before the controller starts."""
        ...

    def worlds(self, ground: Ground) -> Sequence[Process]:
        """Start the processes that simulate the rest of the cluster."""
        ...

    def controller(self, ground: Ground, number: int) -> Process:
        """Start one replica."""
        ...

    def objects(self, name: str) -> Sequence[tuple[Kind, Body]]:
        """Return the objects that a user applies for one deployment, in order."""
        ...

    def revision(self, name: str, version: int) -> Body:
        """Return a merge patch that starts a rollout. The stable revision is version 1."""
        ...

    def edit(self, number: int) -> Body:
        """Return a merge patch that moves no traffic. Each number gives a different patch."""
        ...

    def counters(self, name: str, version: int) -> Sequence[Body]:
        """Return the commands that make the fake Prometheus count a healthy version's requests."""
        ...

    def breach(self, name: str, version: int) -> Body:
        """Return the command that makes a candidate fail."""
        ...

    def is_at_rest(self, body: Body) -> bool:
        """Return whether the object reports no rollout in progress."""
        ...

    def is_holding(self, body: Body) -> bool:
        """Return whether the object reports that its candidate is analysed at the held weight."""
        ...

    def weight(self, body: Body) -> int | None:
        """Return the candidate's percentage in a traffic object, or None for an unrelated one."""
        ...
