"""Runs a rollout through the real rules, with Paired gates that judge given rows."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial

import numpy as np
from sluice_core.api.metric import TALLY_METRICS, VS_ANCHOR
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest
from sluice_core.errors import SpecError
from sluice_core.tally import ModelObjective, ReviewRows
from sluice_core.types import Action, ActionVerb, GateQuery, ModelComparison, Revision, Window
from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.pairs.reader import read_window
from sluice_judge.pairs.review_sums import select_rows
from sluice_judge.pairs.rows import PairPage, Places, Values
from sluice_judge.policy import AMOUNT
from sluice_operator.rollout.anchor import ANCHOR_REVISION
from sluice_operator.rollout.builtin_gates import CLASSIFICATION, REGRESSION
from sluice_operator.rollout.findings import list_keys
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.reconcile import DesiredState, Memory, Reconciliation, reconcile
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.world import World

_READY_AT_ONCE = Behaviour(startup=timedelta(0))


@dataclass(frozen=True, slots=True, kw_only=True)
class SimulatedPairs:
    """Rows that both revisions predict. Types and shapes are those of `PairPage`."""

    times: Places
    """When each row is predicted, in ascending seconds."""
    predictions: Values
    confidences: FloatArray
    labels: Values
    delays: FloatArray
    """Seconds until each label arrives. Infinite if it never does."""
    provisional: Values | None = None
    """Labels that arrive with the prediction, until `labels` correct them."""
    segments: Mapping[str, Values] = field(default_factory=dict)
    users: Places | None = None
    weights: FloatArray | None = None


class SimulatedPairLog:
    """Reveals pairs and their labels as time passes. A position is a time in seconds."""

    def __init__(self, pairs: SimulatedPairs) -> None:
        self._pairs = pairs
        self._missing: str | float = np.nan if pairs.labels.dtype.kind == "f" else ""
        first = self._missing if pairs.provisional is None else pairs.provisional
        self._first = np.where(pairs.delays == 0, pairs.labels, first)
        late = np.flatnonzero(np.isfinite(pairs.delays) & (self._first != pairs.labels))
        arrivals = pairs.times[late] + pairs.delays[late]
        order = np.argsort(arrivals, kind="stable")
        self._late, self._arrivals = late[order], arrivals[order]
        self._count = len(pairs.times)
        self._reviewed: dict[int, str | float] = {}
        """The reviewers' label for each row that they have seen. That of a skipped one is empty."""
        self._drawn: dict[ReviewRows, Places] = {}

    def review(self, query: GateQuery, now: int, most: int, skips: BoolArray | None) -> int:
        """Draw rows like the ledger, label up to `most`, and return how many were looked at."""
        if not (query.review and query.review.offered and query.tally):
            return 0
        pairs, wanted = self._pairs, query.review
        drawn = self._drawn.get(wanted.rows, np.zeros(0, dtype=np.intp))
        known = pairs.predictions[:, : self.count_pairs(now)]
        is_free = select_rows(wanted.rows, known, query.tally)
        is_free[drawn] = False
        more = np.random.default_rng(len(drawn)).permutation(np.flatnonzero(is_free))
        drawn = np.append(drawn, more[: max(wanted.offered - len(drawn), 0)])
        self._drawn[wanted.rows] = drawn
        rows = [row for row in drawn[: wanted.offered].tolist() if row not in self._reviewed][:most]
        for row in rows:
            is_skipped = skips is not None and skips[row]
            self._reviewed[row] = self._missing if is_skipped else pairs.labels[row]
        return len(rows)

    def stop(self, now: int) -> None:
        """End the shadow. Labels for its pairs continue to arrive."""
        self._count = self.count_pairs(now)

    def count_pairs(self, now: int) -> int:
        """Return the number of pairs before a time."""
        return min(int(self._pairs.times.searchsorted(now)), self._count)

    def window(self, query: GateQuery, now: int) -> Window:
        """Return the window of a gate that is judged on a tally."""
        read = partial(self._read, now=now, columns=query.by)
        try:
            return read_window(read, now, query, read_drawn=partial(self._read_drawn, query.by))
        except SpecError as error:
            return query.no_data(str(error))

    def _read_drawn(self, columns: tuple[str, ...], kind: ReviewRows, _: int) -> PairPage | None:
        if (rows := self._drawn.get(kind)) is None:
            return None
        labels = np.array([self._reviewed.get(row, self._missing) for row in rows.tolist()])
        return replace(self._build_page(rows, rows[:0], 0, columns), labels=labels)

    def _read(self, cursor: int, since: int, now: int, columns: tuple[str, ...]) -> PairPage:
        new = np.arange(self.count_pairs(cursor), self.count_pairs(now))
        late = self._late[slice(*self._arrivals.searchsorted((cursor, now)))]
        late = late[(late >= self.count_pairs(since)) & (late < self._count)]
        return self._build_page(new, late, now, columns)

    def _build_page(
        self, new: Places, late: Places, now: int, columns: tuple[str, ...]
    ) -> PairPage:
        pairs, rows = self._pairs, np.concatenate((new, late))
        is_new = np.arange(len(rows)) < len(new)
        return PairPage(
            cursor=now,
            now=now,
            times=pairs.times[rows],
            delays=np.where(is_new, 0, pairs.delays[rows]).astype(np.intp),
            is_new=is_new,
            predictions=pairs.predictions.take(rows, axis=1),
            confidences=pairs.confidences.take(rows, axis=1),
            previous_labels=np.where(is_new, self._missing, self._first[rows]),
            labels=np.where(is_new, self._first[rows], pairs.labels[rows]),
            segments={name: one[rows] for name, one in pairs.segments.items() if name in columns},
            users=None if pairs.users is None else pairs.users[rows],
            weights=None if pairs.weights is None else pairs.weights[rows],
        )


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
