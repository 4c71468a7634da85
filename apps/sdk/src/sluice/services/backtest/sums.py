"""Turns scored rows into the tallies on which the gates judge a backtest."""

from collections.abc import Iterator
from dataclasses import replace

from sluice_components.backtest.scored_rows import ScoredRows
from sluice_core.api.v1alpha1 import Metric, Spec
from sluice_core.backtest import BacktestSums
from sluice_core.tally import TallyQuery
from sluice_judge.segments import list_columns
from sluice_operator.rollout.backtest import find_required_gates, list_backtest_gates
from sluice_operator.rollout.gates import get_gate_state
from sluice_operator.rollout.queries import build_tally_query
from sluice_operator.rollout.status import Status


def sum_rows(spec: Spec, status: Status, rows: ScoredRows) -> Iterator[BacktestSums]:
    """Yield the sums for each gate on labelled pairs. They do not depend on the order of the rows.

    Raises:
        SpecError: A gate does not fit the models.
    """
    wanted: dict[tuple[str, TallyQuery], set[str]] = {}
    for gate in list_backtest_gates(spec):
        if query := build_tally_query(gate, status):
            columns = rows.segments.keys() & list_columns(get_gate_state(gate, status).evidence)
            wanted.setdefault((gate.metric, query), set()).update(columns)
            if gate.metric is Metric.DETECTION:  # an accepted trade-off needs the other variant
                other = replace(query, matches_flags=not query.matches_flags)
                wanted.setdefault((gate.metric, other), set()).update(columns)
    anchored = {gate.metric for gate in find_required_gates(spec)}
    stable, anchor = (
        rows.build_table(rows.stable),
        rows.anchor and rows.build_table(rows.anchor),
    )
    for (metric, query), columns in wanted.items():
        yield BacktestSums(
            metric=metric,
            query=query,
            stable=stable.tally(metric, query, columns),
            anchor=anchor.tally(metric, query) if anchor and metric in anchored else None,
        )
