"""A gate that reads a real ledger through the operator's queries, without a controller."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from sluice_core.api.defaults import apply_defaults
from sluice_core.tally import ModelObjective
from sluice_judge.gates import build_hypotheses
from sluice_judge.update import update
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Label, Prediction, Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.rollout.doubts import find_doubt
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.status import GateState

from support.rollout.specs import CANDIDATE, NOW, STABLE, spec, status

_CLASSES = ("a", "b", "c")


class LiveGate:
    """One quality gate of a package's shadow, or of its canary if the gate is Relative."""

    def __init__(self, store: Path | Ledger, objective: ModelObjective, **gate: Any) -> None:
        self.now, self._rows = 1.8e9, 0
        self.ledger = (
            SqliteLedger(store / "ledger.db", clock=lambda: self.now)
            if isinstance(store, Path)
            else store
        )
        self._is_split = gate.get("comparison") == "Relative"
        own = {"name": "quality", "role": "Objective", "comparison": "Paired"} | gate
        kind = "Canary" if self._is_split else "Shadow"
        self._spec = apply_defaults(spec(strategy={"type": kind}, gates=[own]))
        traffic = {"weight": 50, "mirror": 0} if self._is_split else {"weight": 0, "mirror": 100}
        self.status = status(step=1, gates={}, objective=objective, steady_since=NOW, **traffic)
        self.state = GateState(test=build_hypotheses(self._spec.gate("quality")))
        classes = () if objective.goal == "amount" else _CLASSES[: 2 if objective.positive else 3]
        self.ledger.declare_targets(
            [
                Target(deployment="churn", revision=one.name, classes=classes, are_texts=True)
                for one in (STABLE, CANDIDATE)
            ]
        )
        self.restart()
        self.poll()

    def restart(self) -> None:
        """Forget what the evidence source keeps in memory."""
        self._source = LedgerEvidence(lambda: self.ledger, lambda: self.now)

    def send(self, stable: Any, candidate: Any, confidences: Any = None) -> range:
        """Record both models' predictions, and return the IDs. A canary gets every second row."""
        ids = range(self._rows, self._rows + len(stable))
        self._rows = ids.stop
        self.ledger.append_predictions(
            Prediction(
                request_id=str(key),
                row=0,
                deployment="churn",
                revision=(STABLE, CANDIDATE)[model].name,
                prediction=str(predictions[row]),
                confidence=None if confidences is None else float(confidences[model][row]),
                mirrored=bool(model) and not self._is_split,
                at=self.now,
            )
            for model, predictions in enumerate((stable, candidate))
            for row, key in enumerate(ids)
            if not self._is_split or row % 2 == model
        )
        return ids

    def label(self, ids: range, labels: Any, *, correction: bool = False) -> None:
        """Store labels."""
        self.ledger.append_labels(
            Label(request_id=str(key), row=0, label=str(one), at=self.now, correction=correction)
            for key, one in zip(ids, labels, strict=True)
        )

    def poll(self, seconds: float = 40) -> tuple[str, str | None]:
        """Count the next window, and return the verdict and the doubt."""
        self.now += seconds
        known = replace(self.status, gates={"quality": self.state})
        query = next(one for one in build_queries(self._spec, known) if one.gate == "quality")
        (window,) = self._source.windows("churn", (query,))
        assert not window.error, window.error
        evidence = update(self.state.test, self.state.evidence, window)
        state = replace(self.state, evidence=evidence, cursor=window.cursor)
        self.state = replace(state, doubt=find_doubt(known, state, window))
        return self.state.deciding.evidence.verdict, self.state.doubt

    def judge(self, labels: Any, *outputs: Any) -> tuple[str, str | None]:
        """Send labelled rows, and return the result of `poll`."""
        self.now += 20
        self.label(self.send(*outputs), labels)
        return self.poll()


@contextmanager
def open_gate(folder: Path, objective: ModelObjective, **gate: Any) -> Iterator[LiveGate]:
    """Yield a gate, and close its ledger."""
    found = LiveGate(folder, objective, **gate)
    with found.ledger:
        yield found
