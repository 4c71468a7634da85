"""A deployment in log-only mode, with the real controller, ledger, HTTP route and client."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
from sluice_client import PredictionLogger
from sluice_core.api.load import parse
from sluice_core.types import Event
from sluice_ledger.records import Label
from sluice_ledger.server.local import serve_labels
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.interfaces import Clients

CLASSES = {"response": {"classes": ["0", "1"]}}
SPLIT = {
    "backend": {"type": "External", "randomAssignment": True},
    "strategy": {"type": "Canary"},
    "gates": [{"name": "quality", "metric": "Accuracy", "labels": {"maturity": "10s"}}],
}


def build_manifest(
    version: str = "2", baseline: str = "1", model: Any = CLASSES, **spec: Any
) -> dict[str, Any]:
    """Return the deployment `fraud`."""
    model = {"version": version, **model} | (
        {"baseline": {"version": baseline}} if baseline else {}
    )
    own = {"backend": {"type": "External"}, "model": model, "strategy": {"type": "Shadow"}}
    head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    return head | {"metadata": {"name": "fraud"}, "spec": own | spec}


class LogSite:
    """Runs passes on demand, on a clock that only `run` and tests advance."""

    logger: PredictionLogger
    url: str

    def __init__(self, folder: Path) -> None:
        self.home, self.now = Home(root=folder), datetime.now(UTC).timestamp()
        self.home.create()
        self.ledger = SqliteLedger(folder / "ledger.db", clock=lambda: self.now)
        self.events: list[Event] = []
        self.random, self._requests = np.random.default_rng(1), 0
        self.restart()

    def restart(self) -> None:
        """Replace the controller. It has no engine, so using one would fail."""
        missing: Any = None
        self.controller = Controller(
            self.home,
            Clients(serving=missing, evidence=missing, clock=self.clock),
            lambda _, event: self.events.append(event),
            lambda: self.now,
            open_ledger=lambda _: self.ledger,
        )

    def clock(self) -> datetime:
        """Return the simulated time."""
        return datetime.fromtimestamp(self.now, UTC)

    def apply(self, *args: Any, **fields: Any) -> Any:
        """Apply `build_manifest`, and return the status."""
        self.home.apply(parse(build_manifest(*args, **fields)))
        return self.run()

    def run(self, seconds: float = 10) -> Any:
        """Send the logs, let time pass, and return the status."""
        assert not self.logger.flush(10).pending
        self.now += seconds
        self.controller.reconcile_due()
        return self.home.rollouts.find("fraud")["status"]

    def draw(self, rows: int, error_rate: float = 0.1) -> tuple[Any, Any]:
        """Label new requests, and return their IDs and a model's predictions."""
        ids = np.arange(self._requests, self._requests + rows)
        truth, self._requests = self.random.integers(2, size=rows), self._requests + rows
        self.label(ids, truth)
        return ids, self.flip(truth, error_rate)

    def label(self, ids: Any, truth: Any) -> None:
        """Store labels."""
        self.ledger.append_labels(
            Label(request_id=str(one), row=0, label=str(label), at=self.now)
            for one, label in zip(ids, truth, strict=True)
        )

    def flip(self, classes: Any, share: float) -> Any:
        """Return the classes with a random share of them changed."""
        return classes ^ (self.random.random(len(classes)) < share)

    def log(self, version: str, ids: Any, predictions: Any, **more: Any) -> None:
        """Log one row per request."""
        self.logger.log("fraud", version=version, request_id=ids, prediction=predictions, **more)

    def shadow(self, flipped: float = 0, stable: str = "1", candidate: str = "2") -> Any:
        """Log labelled pairs, and return the status."""
        ids, predictions = self.draw(2000)
        self.log(stable, ids, predictions)
        self.log(candidate, ids, self.flip(predictions, flipped), mirrored=True)
        return self.run()


@contextmanager
def open_site(folder: Path) -> Iterator[LogSite]:
    """Yield a site without a deployment."""
    site = LogSite(folder)
    with site.ledger, serve_labels(site.ledger, lambda _: None) as port:
        site.url = f"http://127.0.0.1:{port}"
        with PredictionLogger(site.url) as site.logger:
            yield site
