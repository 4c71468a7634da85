"""Runs a rollout through the real rules, with Paired gates that judge given rows."""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.metric import TALLY_METRICS, VS_ANCHOR
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest
from sluice_core.tally import ModelObjective
from sluice_core.types import Action, ActionVerb, GateQuery, ModelComparison, Revision, Window
from sluice_judge.e_values import BoolArray
from sluice_judge.policy import AMOUNT

from sluice_operator.rollout.acceptance import list_keys
from sluice_operator.rollout.anchor_gates import ANCHOR_REVISION
from sluice_operator.rollout.builtin_gates import CLASSIFICATION, REGRESSION
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.reconcile import DesiredState, Memory, Reconciliation, reconcile
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.pair_log import SimulatedPairLog, SimulatedPairs
from sluice_operator.simulation.world import World

_READY_AT_ONCE = Behaviour(startup=timedelta(0))


class ShadowRollout:
    """One deployment whose candidates are given as rows. Only gates on a tally get data."""

    def __init__(self, spec: Spec, objective: ModelObjective) -> None:
        """Deploy the spec's model as stable."""
        self.spec = spec
        self.memory = Memory(status=Status(deployment="model"))
        self.passes: list[Reconciliation] = []
        self.seconds = 0
        """The time since the latest candidate started."""
        self.backtest: Backtest | None = None
        """The latest candidate's backtest."""
        self.barred: tuple[str, ...] = ()
        """See `Observation.barred`."""
        self.has_later_pairs = False
        """Whether the pairs continue after a promotion, until the next candidate starts."""
        self.world = World()
        self.logs: dict[str, tuple[SimulatedPairLog, datetime]] = {}
        """The pairs of each candidate, and when it started."""
        self._log: SimulatedPairLog | None = None
        self._anchor: SimulatedPairLog | None = None
        task = REGRESSION if objective.goal == AMOUNT else CLASSIFICATION
        self.comparison = ModelComparison(task=task, objective=objective)
        self._clients = replace(
            self.world.clients,
            evidence=self,
            compare_models=lambda *_: self.comparison,
            read_backtest=lambda *_: self.backtest,
            builtin_metrics=frozenset(TALLY_METRICS),
        )
        self._settle()

    @property
    def status(self) -> Status:
        """The current status."""
        return self.memory.status

    def start(self, pairs: SimulatedPairs, anchor: SimulatedPairs | None = None) -> None:
        """Start the rollout of a new candidate. Batches also have its pairs with the anchor."""
        self._anchor = SimulatedPairLog(anchor) if anchor else None
        model = self.spec.model.model_copy(update={"uri": f"sim://{self.status.attempt + 1}"})
        self.spec = self.spec.model_copy(update={"model": model})
        self._log, self.seconds, self.backtest = SimulatedPairLog(pairs), 0, None
        self.logs[build_revision("model", self.spec).name] = self._log, self.world.now
        self._settle()

    def advance(self, seconds: int) -> None:
        """Let time pass, and then reconcile until nothing changes."""
        is_scoring = self.has_later_pairs and self.status.is_following
        if self._log and seconds and not (self.status.mirror or is_scoring):
            self._log.stop(self.seconds)
        self.seconds += seconds
        self.world.now += timedelta(seconds=seconds)
        self._settle()

    def review(self, most: int, skips: BoolArray | None = None) -> int:
        """Label up to `most` rows of the review queue, and return how many were looked at."""
        queries = build_queries(self.passes[-1].spec, self.status)
        logs = (
            (self._anchor if one.gate.endswith(VS_ANCHOR) else self._log, one) for one in queries
        )
        return sum(log.review(one, self.seconds, most, skips) for log, one in logs if log)

    def act(self, verb: ActionVerb, revision: Revision | None = None) -> None:
        """Execute a user's action, by default on the judged revision or else on stable."""
        revision = revision or self.status.judged_revision or self.status.stable
        assert revision is not None
        name, keys = revision.name, list_keys(self.status, verb, revision.name) or None
        self._pass(Action(id=f"{len(self.passes):09}", verb=verb, revision=name, holds=keys))
        self._settle()

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        """See `EvidenceSource.windows`."""
        return tuple(map(self._read, (one for one in questions if one.tally)))

    def _read(self, query: GateQuery) -> Window:
        if query.stable.endswith(ANCHOR_REVISION):
            return (
                self._anchor.window(query, self.seconds)
                if self._anchor
                else Window(gate=query.gate)
            )
        if query.candidate not in self.logs:
            return query.no_data("the revision has no pairs")
        log, start = self.logs[query.candidate]
        return log.window(query, int((self.world.now - start).total_seconds()))

    def format_query(self, question: GateQuery) -> str:
        """Return "", because there is no query language."""
        return ""

    def _settle(self) -> None:
        while self._pass().decision.requeue_after == timedelta(0) or self.status.drift_since:
            pass

    def _pass(self, *actions: Action) -> Reconciliation:
        self.world.behaviours[self.spec.model.uri] = _READY_AT_ONCE
        desired = DesiredState(spec=self.spec, actions=actions, barred=self.barred)
        self.passes.append(reconcile(desired, self.memory, self._clients))
        return self.passes[-1]
