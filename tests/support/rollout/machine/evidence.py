"""An evidence source that a test fills in batches. The real reader and judge evaluate them."""

from dataclasses import dataclass, field, replace
from functools import cache, lru_cache, partial

import numpy as np
from sluice_core.api.v1alpha1 import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import Arm, GateQuery, ModelComparison, Window
from sluice_judge.pairs.reader import read_window
from sluice_judge.pairs.rows import PairPage

CLASSIFIERS = ModelComparison(
    task="Classification", objective=ModelObjective(goal="classify", positive="1")
)
METRICS = frozenset(
    {Metric.ERROR_RATE, Metric.REJECTION_RATE, Metric.ACCURACY, Metric.CLASS_RECALL}
)
BATCHES = {
    "better": ("000 111 " * 6 + "100 011 " * 4, 20),
    "worse": ("000 111 " * 6 + "101 010 " * 4, 60),
    "unclear": ("000 111 " * 6 + "100 011 101 010 " * 2, 4),
    "suspicious": ("000 111 " * 9 + "101 010 " * 5 + "101", 1),
    "trade-off": ("000 111 " * 4 + "100 " * 7 + "101 " * 5, 150),
}
"""Rows and their repetitions. A row is stable's class, the candidate's class and the label."""
REQUESTS = {"succeeding": (2000, 0), "failing": (2000, 2000), "a burst": (20, 20)}
"""The candidate's requests and failures."""
RELABELLINGS = ("true", "tied", "stable")
"""New labels for all rows: the true ones, or ones that favour neither model, or stable."""
Log = tuple[tuple[str, str], ...]
"""Each entry adds a batch that is `labelled` or `unlabelled`, or is a `relabelled` of all rows."""
_RATES = frozenset({Metric.ERROR_RATE, Metric.REJECTION_RATE})


@dataclass
class BatchEvidence:
    """The requests and pairs of each attempt, by its rollout ID. Later pairs are by revision."""

    requests: dict[str, tuple[int, int]] = field(default_factory=dict)
    pairs: dict[str, Log] = field(default_factory=dict)
    is_down: bool = False
    skips_empty: bool = False
    """Whether to omit the windows without news, which are most of the cost of a pass."""

    def add_requests(self, rollout: str, outcome: str = "succeeding") -> None:
        total, bad = self.requests.get(rollout, (0, 0))
        more, failed = REQUESTS[outcome]
        self.requests[rollout] = total + more, bad + failed

    def add_pairs(self, rollout: str, change: str, rows: str) -> None:
        self.pairs[rollout] = (*self.pairs.get(rollout, ()), (change, rows))

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        if self.is_down:
            return tuple(one.no_data("the source is unavailable", away=True) for one in questions)
        found = ((one.cursor, self._read(one)) for one in questions)
        return tuple(one for cursor, one in found if not self.skips_empty or one.cursor != cursor)

    def format_query(self, question: GateQuery) -> str:
        return ""

    def _read(self, query: GateQuery) -> Window:
        if query.gate.endswith("-vs-anchor"):  # only batches have pairs with the anchor
            return Window(gate=query.gate)
        if query.tally:
            fields = query.gate, query.metric, query.cursor, query.tally, query.since
            key = query.candidate if query.mirrors_stable else query.rollout
            return _read_pairs(self.pairs.get(key, ()), *fields)
        if query.metric not in _RATES:
            return query.no_data("the metric has no counts")
        total, bad = self.requests.get(query.rollout, (0, 0))
        counted, failed = map(int, query.cursor.split()) if query.cursor else (total, bad)
        arm = Arm(total=total - counted, bad=0)
        errors = bad - failed if query.metric == Metric.ERROR_RATE else 0
        cursor = f"{total} {bad}"
        return Window(
            gate=query.gate, cursor=cursor, stable=arm, candidate=replace(arm, bad=errors)
        )


@cache
def build_batch(name: str) -> np.ndarray:
    """Return the classes of stable, of the candidate and of the labels."""
    rows, times = BATCHES[name]
    return np.array([list(row) for row in rows.split()] * times).T


@lru_cache(maxsize=20_000)
def _read_pairs(log: Log, *fields) -> Window:
    named = dict(zip(("gate", "metric", "cursor", "tally", "since"), fields, strict=True))
    query = GateQuery(comparison="Paired", stable="", candidate="", **named)
    return read_window(partial(_read_page, log), len(log), query)


def _build_rows(log: Log) -> tuple[np.ndarray, np.ndarray]:
    rows, labels = np.empty((3, 0), dtype="U1"), np.empty(0, dtype="U1")
    for change, name in log:
        if change == "relabelled":
            tied = np.where(np.arange(len(labels)) // 2 % 2, rows[0], rows[1])
            labels = {"true": rows[2], "tied": tied, "stable": rows[0]}[name]
        else:
            batch = build_batch(name)
            rows = np.hstack((rows, batch))
            labels = np.append(labels, np.where(change == "labelled", batch[2], ""))
    return rows[:2], labels


def _read_page(log: Log, position: int, since: int) -> PairPage:
    (predictions, labels), (_, known) = _build_rows(log[since:]), _build_rows(log[since:position])
    is_new = np.arange(len(labels)) >= len(known)
    previous = np.append(known, np.full(is_new.sum(), ""))
    changed = np.flatnonzero(is_new | (previous != labels))
    return PairPage(
        cursor=len(log),
        now=60,
        times=np.zeros_like(changed),
        delays=np.zeros_like(changed),
        is_new=is_new[changed],
        predictions=predictions[:, changed],
        confidences=np.full((2, len(changed)), np.nan),
        previous_labels=previous[changed],
        labels=labels[changed],
    )
