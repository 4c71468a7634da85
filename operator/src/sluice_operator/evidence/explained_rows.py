"""Reads the rows of an attempt from the ledger, and finds where the candidate is worse."""

import json
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import numpy as np
from sluice_base.tags import name_weight_tag
from sluice_core.api.metric import Metric
from sluice_core.tally import TallyQuery
from sluice_core.text import format_count, to_one_line
from sluice_core.types import GateQuery
from sluice_judge.explain.conditions import is_id_name
from sluice_judge.explain.losses import explain_table
from sluice_judge.explain.result import Explanation
from sluice_judge.pairs.rows import PairPage, Values, is_present
from sluice_judge.pairs.table import fill_labels
from sluice_judge.tables import PairTable
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import PAGE_ROWS, LabelledAnswer, name_failure_revision
from sluice_ledger.pair_spelling import PairSpelling
from sluice_ledger.prediction_log import LoggedPrediction, PredictionPage
from sluice_ledger.segments import build_segment_key

from sluice_operator.evidence.ledger_pairs import PairLog, to_numbers, to_texts

_MAX_ROWS, _MAX_ENTRIES = 20_000, 200_000
"""The search uses an attempt's first labels, among its first predictions."""
_NOT_RECORDED: Final = (
    "No inputs were recorded for these rows. Set spec.recording, and the next explanation also"
    " searches the inputs. To search them now, pass a table with these rows and their labels to"
    " `sluice rollout backtest`."
)
_NOT_SEARCHED: Final = (
    "To search the recorded inputs too, run `sluice rollout backtest {} --recorded`."
)
_NOT_ALLOWED: Final = (
    "To see where a candidate is worse, give the operator's ledger token the scope `explain`."
)
_ENOUGH_RECORDED, _PERIODS, _SHOWN_CAUSES = 500, 8, 3
_Key = tuple[str, int]
_Cells = list[dict[str, Any]]


def explain_failures(ledger: Ledger, deployment: str, revision: str) -> Explanation | None:
    """Return the input values on which a model fails, if its server has traced most errors to them.

    Raises:
        LedgerError: The summaries cannot be read.
    """
    causes = Counter[str]()
    for body in ledger.read_summaries(deployment, name_failure_revision(revision), 0).bodies:
        causes.update(json.loads(body)["failures"])
    examined, others = causes.total(), causes.pop("", 0)
    if examined <= 2 * others:
        return None
    shown = causes.most_common(_SHOWN_CAUSES)
    where, count = " or ".join(to_one_line(one) for one, _ in shown), sum(one for _, one in shown)
    summary = (
        f"The candidate fails where {where}, which does not occur in its training data"
        f" ({count:,} of {format_count(examined, 'examined error')})."
    )
    return Explanation(summary=summary, rows=examined)


class _Row(NamedTuple):
    """A labelled row, with stable's prediction first."""

    answer: LabelledAnswer
    label: str
    predictions: tuple[str, ...]
    confidences: tuple[float | None, ...]
    tags: Mapping[str, str]
    is_candidate: bool = False
    """In split traffic, whether the candidate has served the row."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AttemptRows:
    """Explains one gate. Without a tally in its query, the gate judges split traffic."""

    ledger: Ledger
    deployment: str
    gate: GateQuery
    is_numeric: bool

    def explain(self) -> Explanation:
        """Return the explanation. Without the scope `explain`, only the pair log is available.

        Raises:
            LedgerError: The rows cannot be read.
        """
        recording, tally = self.ledger.read_recording(self.deployment), self.gate.tally
        if {*self.gate.by} & {*recording.withheld}:
            public = tuple(one for one in self.gate.by if one not in recording.withheld)
            return replace(self, gate=replace(self.gate, by=public)).explain()
        note = _NOT_SEARCHED.format(self.deployment) if recording.rows else _NOT_RECORDED
        # Only the pair log has the rows that a default label stands for.
        if tally is None or (recording.rows and tally.default_label is None):
            try:
                return self._explain_requests()
            except LedgerError as error:
                if error.code != "Forbidden":
                    raise
        if tally is None:
            return Explanation(summary=_NOT_ALLOWED)
        found = explain_table(self._read_pair_log(tally), self.gate.metric, tally, ())
        return replace(found, notes=(note,))

    def _read_pair_log(self, tally: TallyQuery) -> PairTable:
        """Return the mature pairs with their latest labels. An entry has no ID, only its values."""
        read = PairLog().open(self.ledger, self.deployment, self.gate, {})
        counts, entries, since = Counter[tuple[Any, ...]](), 0, self.gate.since or 0
        age = self.gate.maturity.total_seconds() if self.gate.maturity else 0.0
        page = read(since, since)
        while True:
            entries += len(page.times)
            mature = page.select(page.times <= page.now - age)
            counts.update(_list_entries(mature, fill_labels(tally, mature.labels)))
            changed = mature.select(~mature.is_new)
            counts.subtract(_list_entries(changed, fill_labels(tally, changed.previous_labels)))
            if not page.has_more or entries >= _MAX_ENTRIES:
                break
            page = read(page.cursor, since)
        rows = np.array([*counts.elements()], dtype=object).reshape(-1, 8 + len(page.segments)).T
        kind = float if tally.is_numeric else object
        return PairTable(
            labels=rows[0].astype(kind),
            predictions=rows[1:3].astype(kind),
            confidences=rows[3:5].astype(float),
            hashes=np.zeros(rows.shape[1], dtype=np.uint64),
            weights=rows[5].astype(float),
            times=rows[6].astype(float),
            groups=rows[7].astype(np.uint64),
            segments=dict(zip(page.segments, rows[8:], strict=True)),
        )

    def _explain_requests(self) -> Explanation:
        gate, query = self.gate, self.gate.tally or TallyQuery(is_numeric=self.is_numeric)
        rows = list(self._iter_pairs() if gate.tally else self._iter_arms())
        recorded = self._read_inputs([one.answer.key for one in rows])
        # Recording may keep only a sample, and a row outside it has no missing values.
        sample = [one for one in rows if one.answer.key in recorded]
        rows = sample if len(sample) >= min(len(rows) / 2, _ENOUGH_RECORDED) else rows
        cells = [recorded[one.answer.key] for one in rows] if rows is sample else []
        rows, cells = (rows, cells) if gate.tally else _balance(rows, cells)
        convert = to_numbers if query.is_numeric else to_texts

        def read_tags(column: str) -> list[str | None]:
            return [one.tags.get(build_segment_key(gate.candidate, column)) for one in rows]

        table = PairTable(
            labels=convert([one.label for one in rows]),
            predictions=np.stack([convert([one.predictions[at] for one in rows]) for at in (0, 1)]),
            confidences=np.array([one.confidences for one in rows], dtype=float).reshape(-1, 2).T,
            hashes=np.zeros(len(rows), dtype=np.uint64),
            weights=to_numbers(read_tags(name_weight_tag(query.weight))) if query.weight else None,
            times=np.array([one.answer.at for one in rows]),
            groups=np.array([one.answer.group for one in rows], dtype=np.uint64),
            segments={column: to_texts(read_tags(column)) for column in gate.by},
        )
        unpaired = Metric.MEAN_ABSOLUTE_ERROR if query.is_numeric else Metric.ACCURACY
        found = explain_table(
            table,
            gate.metric if gate.tally else unpaired,
            query,
            _list_inputs(cells),
            None if gate.tally else np.array([one.is_candidate for one in rows], dtype=bool),
        )
        return found if cells else replace(found, notes=(_NOT_RECORDED,))

    def _iter_pairs(self) -> Iterator[_Row]:
        gate, mirrored = self.gate, dict[_Key, LoggedPrediction]()
        order = -1 if gate.mirrors_stable else 1
        serving, copying = (gate.stable, gate.candidate)[::order]
        page = PredictionPage(predictions=(), cursor=gate.since or 0, has_more=True)
        for _ in range(_MAX_ENTRIES // PAGE_ROWS):
            page = self.ledger.read_predictions(self.deployment, page.cursor)
            own = (one for one in page.predictions if one.revision == copying)
            mirrored |= {(one.request_id, one.row): one for one in own}
            if not page.has_more:
                break
        answers, spelling = self._read_labelled(serving, gate.since or 0), PairSpelling(None, None)
        names = {one.prediction.casefold(): one.prediction for one in answers}
        names |= {new.casefold(): old for new, old in (one[::order] for one in gate.classes)}
        for one in answers:
            if other := mirrored.get(one.key):
                predicted = names.get(other.prediction.casefold(), other.prediction)
                yield _Row(
                    one,
                    spelling.spell_label(one.prediction, predicted, one.label) or "",
                    (one.prediction, spelling.spell_candidate(one.prediction, predicted))[::order],
                    (one.confidence, other.confidence)[::order],
                    {**(one.segments or {}), **(other.segments or {})},
                )

    def _iter_arms(self) -> Iterator[_Row]:
        """Yield the rows that each model has served, since the candidate's first label."""
        gate, ledger = self.gate, self.ledger
        own = self._read_labelled(gate.candidate, 0)
        if not own:
            return

        def is_past_first(cursor: int) -> bool:
            later = ledger.read_labelled(self.deployment, gate.candidate, cursor).answers
            return not later or later[0].key != own[0].key

        steps = bisect_left(range(0, ledger.last_arrival(), PAGE_ROWS), True, key=is_past_first)  # noqa: FBT003 - the value to find
        others = self._read_labelled(gate.stable, max(steps - 1, 0) * PAGE_ROWS)
        for is_candidate, answers in ((True, own), (False, others)):
            for one in answers:
                both = (one.prediction, one.prediction), (one.confidence, one.confidence)
                yield _Row(one, one.label, *both, one.segments or {}, is_candidate)

    def _read_labelled(self, revision: str, cursor: int) -> list[LabelledAnswer]:
        answers: list[LabelledAnswer] = []
        while len(answers) < _MAX_ROWS:
            page = self.ledger.read_labelled(self.deployment, revision, cursor)
            answers, cursor = [*answers, *page.answers], page.cursor
            if not page.has_more:
                break
        return answers

    def _read_inputs(self, keys: Sequence[_Key]) -> dict[_Key, dict[str, Any]]:
        """Return the inputs of the recorded rows, without those that can identify a person."""
        blocks = self.ledger.find_inputs(self.deployment, keys) if keys else ()
        personal = {name for block in blocks for name in block.withheld}
        return {
            key: {
                name: str(bool(cells[at]))
                if kind == "boolean" and cells[at] is not None
                else cells[at]
                for name, cells in block.columns.items()
                if (kind := block.types[name]) != "timestamp"
                and not (name in personal or is_id_name(name))
            }
            for block in blocks
            for at, key in enumerate(zip(block.request_ids, block.rows, strict=True))
        }


def _list_entries(page: PairPage, labels: Values) -> Iterator[tuple[Any, ...]]:
    """Yield the values of each labelled entry. NaN becomes None, which equals itself."""
    absent = np.zeros(len(labels), dtype=np.intp)
    others = (absent if page.weights is None else page.weights, page.times)
    columns = (labels, *page.predictions, *page.confidences, *others)
    columns += (absent if page.users is None else page.users, *page.segments.values())
    is_labelled = is_present(labels)
    missing = np.array(None)
    parts = (np.where(one == one, one, missing)[is_labelled].tolist() for one in columns)  # noqa: PLR0124 - finds NaN
    return zip(*parts, strict=True)


def _balance(rows: list[_Row], cells: _Cells) -> tuple[list[_Row], _Cells]:
    """Keep equally many rows of each model in each period, because traffic changes over time."""
    times, kept = sorted(one.answer.at for one in rows), list[int]()
    edges = times[:: len(times) // _PERIODS + 1]
    periods = [bisect_right(edges, one.answer.at) for one in rows]
    for number in sorted(set(periods)):
        period = [at for at, one in enumerate(periods) if one == number]
        arms = ([at for at in period if rows[at].is_candidate is arm] for arm in (True, False))
        fewer, more = sorted(arms, key=len)
        kept += (*fewer, *(more[at * len(more) // len(fewer)] for at in range(len(fewer))))
    return [rows[at] for at in kept], [cells[at] for at in kept] if cells else []


def _list_inputs(cells: _Cells) -> Iterator[tuple[str, Values]]:
    """Yield the inputs that all rows have. Those of only one model would mark its rows."""
    for name in (name for name in (cells[0] if cells else ()) if all(name in one for one in cells)):
        values = [one[name] for one in cells]
        is_text = any(isinstance(one, str) for one in values)
        yield name, to_texts(values) if is_text else np.array(values, dtype=float)
