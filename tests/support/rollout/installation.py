"""One deployment under the real controller, with a simulated engine, evidence and clock."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from sluice_core.types import ActionVerb
from sluice_kube.interface import KubernetesApi
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.controller import Controller
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.findings import list_keys
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.users import format_rollout_id
from sluice_operator.simulation.world import START, World

from support.operator.world import OperatorWorld
from support.rollout.machine.evidence import CLASSIFIERS, METRICS, BatchEvidence
from support.rollout.machine.manifests import NAME


class Installation:
    """Call `start_local` or `start_operator` first."""

    def __init__(self) -> None:
        self.world, self.evidence = World(), BatchEvidence()
        self._clients = replace(
            self.world.clients,
            evidence=self.evidence,
            compare_models=lambda *_: CLASSIFIERS,
            builtin_metrics=METRICS,
            pending_work=lambda wanted: "" if wanted.routes == self.world.routes else "routes",
        )

    def start_local(self, folder: Path) -> None:
        home = Home(root=folder)
        home.create()
        local = Controller(home, self._clients, clock=self._read_seconds)
        self.rollouts, self._tasks = home.rollouts, [local.reconcile_due]
        self._tick = timedelta(seconds=1)

    def start_operator(self, cluster: KubernetesApi, namespace: str) -> None:
        clients = self._clients

        class Operator(OperatorWorld):
            def _connect(self, body, spec):
                return clients

        operator = Operator(world=self.world, memory=cluster)
        self.rollouts = Rollouts(cluster=cluster, namespace=namespace, place="the cluster")
        self._tasks, self._tick = [operator.watch, operator.work], timedelta(seconds=5)

    def _read_seconds(self) -> float:
        return (self.world.now - START).total_seconds()

    @property
    def status(self) -> Status:
        return self.rollouts.status(NAME)

    def run(self, ticks: int = 1) -> None:
        for _ in range(ticks):
            self.world.now += self._tick
            for task in self._tasks:
                task()

    def ask(self, verb: ActionVerb) -> None:
        """Request an action. Only `accept` has the keys of holds, because it needs them."""
        status = self.status
        revision = (status.candidate or status.stable).name
        revision = status.rejected[-1] if verb is ActionVerb.RETRY else revision
        keys = list_keys(status, verb, revision) if verb is ActionVerb.ACCEPT else None
        self.rollouts.ask(NAME, verb, revision, "test", "jo", holds=keys)

    def send_traffic(self, rows: str | None = "better") -> None:
        """Send successful requests, and add labelled pairs during a shadow."""
        status = self.status
        if status.candidate and (status.weight or status.mirror):
            rollout = format_rollout_id(status.candidate.name, status.attempt)
            self.evidence.add_requests(rollout)
            if status.mirror and rows:
                self.evidence.add_pairs(rollout, "labelled", rows)
