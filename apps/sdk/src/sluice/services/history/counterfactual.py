"""Finds the smallest change to one count that would have changed a decision.

The search reruns the decision core and has no knowledge of the rules. A change moves some of the
candidate's responses and keeps their total: from good to bad, from fast to slow, or from one class
or bin to the others.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate
from math import sqrt

from sluice_core.api.metric import Metric, get_baseline
from sluice_core.api.v1alpha1 import Gate
from sluice_core.phase import Phase
from sluice_core.types import Arm, CategoryCounts, Window
from sluice_judge.pairs.table import LOSSES
from sluice_operator.rollout.decide import Decision, decide
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import Status

MAX_CHANGE = 1_000_000
"""The search limit. Larger changes to a count are not reported."""
MAX_ROWS_TRIED = 3
"""The number of classes or bins to try, starting with those that deviate most."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CountChange:
    """An increase or decrease of one count, by a variable amount."""

    apply: Callable[[int], Window | None]
    """Returns the window changed by an amount, or None if its counts do not allow that."""
    describe: Callable[[int], str]
    """Describes the change by an amount, such as `3 fewer bad responses`."""


def possible_changes(
    gate: Gate, window: Window, sums: CategoryCounts | None
) -> Iterator[Sequence[CountChange]]:
    """Yield all possible decreases, then all possible increases.

    Args:
        gate: The gate that was evaluated.
        window: The counts that the gate received.
        sums: The totals of all windows so far, if the gate keeps a table.
    """
    rows = _movable_counts(gate, window, sums)
    for sign, word in ((-1, "fewer"), (1, "more")):
        yield [
            CountChange(
                apply=partial(move, window, sign), describe=partial(_format_change, word, nouns)
            )
            for move, nouns in rows
        ]


_Move = Callable[[Window, int, int], Window | None]
"""Takes a window, a sign and an amount, and returns the changed window."""
_Nouns = tuple[str, str]
"""The singular and plural name of what is moved."""


def _movable_counts(
    gate: Gate, window: Window, sums: CategoryCounts | None
) -> list[tuple[_Move, _Nouns]]:
    """Return the counts that can be changed, each with its names."""
    if window.tally is not None:
        return [(_move_tally, _lost_nouns(gate))] if gate.metric is Metric.ACCURACY else []
    if window.pairs is not None:
        shift = gate.metric is Metric.PREDICTION_SHIFT
        return [(_move_pairs, _DIFFERENT if shift else _lost_nouns(gate))]
    table = window.table
    if table is None:
        return [(_move_bad_answers, ("bad response", "bad responses"))]
    if gate.metric is Metric.LATENCY_EXCEEDANCE:
        places = range(len(table.names))
        return [
            (partial(_move_slow_answers, place), _slow_answer_nouns(table.names[place]))
            for place in places
        ]
    return [
        (partial(_move_between_rows, place), _row_nouns(gate, table.names[place]))
        for place in _most_deviating_rows(table, sums)
    ]


_DIFFERENT = (
    "request on which the candidate and stable disagreed",
    "requests on which the candidate and stable disagreed",
)


def _lost_nouns(gate: Gate) -> _Nouns:
    clause = f"that only {get_baseline(gate.name)} predicted correctly"
    return (f"request {clause}", f"requests {clause}")


def _slow_answer_nouns(edge: str) -> _Nouns:
    return (f"response over {edge} s", f"responses over {edge} s")


def _row_nouns(gate: Gate, name: str) -> _Nouns:
    if gate.metric is Metric.FEATURE_DRIFT:
        return (f"row in bin {name}", f"rows in bin {name}")
    return (f"prediction of '{name}'", f"predictions of '{name}'")


def _format_change(word: str, nouns: _Nouns, count: int) -> str:
    return f"{count:,} {word} {nouns[0] if count == 1 else nouns[1]}"


def _move_pairs(window: Window, sign: int, count: int) -> Window | None:
    pairs = window.pairs
    assert pairs is not None
    worse, same = pairs.worse + sign * count, pairs.same - sign * count
    if min(worse, same) < 0:
        return None
    return replace(window, pairs=replace(pairs, worse=worse, same=same))


def _move_tally(window: Window, sign: int, count: int) -> Window | None:
    """Change the candidate's result on rows that stable predicted correctly."""
    assert window.tally is not None
    cohorts = {}
    for cohort, sums in window.tally.cohorts.items():
        labels, stable, errors, stable_squares, _, both = sums[LOSSES]
        room = errors - both if sign < 0 else labels - stable - errors + both
        moved = min(count, max(round(room), 0))
        count, errors = count - moved, errors + sign * moved
        losses = labels, stable, errors, stable_squares, errors, both
        cohorts[cohort] = (*sums[: LOSSES.start], *losses, *sums[LOSSES.stop :])
    return None if count else replace(window, tally=replace(window.tally, cohorts=cohorts))


def _move_bad_answers(window: Window, sign: int, count: int) -> Window | None:
    arm = window.candidate
    if arm is None or not 0 <= arm.bad + sign * count <= arm.total:
        return None
    return replace(window, candidate=Arm(total=arm.total, bad=arm.bad + sign * count))


def _move_slow_answers(place: int, window: Window, sign: int, count: int) -> Window | None:
    """Move responses across a latency edge, keeping the counts monotonic across the edges.

    The first edge is the main threshold, which the arm also counts.
    """
    table, arm = window.table, window.candidate
    assert table is not None
    wanted = table.candidate[place] + sign * count
    if arm is None or not 0 <= wanted <= arm.total:
        return None
    edge = float(table.names[place])
    column = list(table.candidate)
    column[place] = wanted
    for row, name in enumerate(table.names):
        if float(name) != edge:
            bound = max if float(name) < edge else min
            column[row] = bound(column[row], wanted)
    moved = replace(table, candidate=tuple(column))
    return replace(window, table=moved, candidate=Arm(total=arm.total, bad=column[0]))


def _move_between_rows(place: int, window: Window, sign: int, count: int) -> Window | None:
    """Move responses into one class or bin from the others, or out of it to the others.

    Responses moved out are distributed like stable's responses or the training rows. Responses
    moved in are taken in proportion to the candidate's counts.
    """
    table = window.table
    assert table is not None
    others = [row for row in _same_field_rows(table, place) if row != place]
    column = list(table.candidate)
    room = sum(column[row] for row in others) if sign > 0 else column[place]
    if not others or count > room:
        return None
    known = column if sign > 0 else table.shares or table.stable
    parts = apportion(count, [known[row] for row in others])
    for row, part in zip(others, parts, strict=True):
        column[row] -= sign * part
    column[place] += sign * count
    return replace(window, table=replace(table, candidate=tuple(column)))


def apportion(count: int, weights: Sequence[float]) -> list[int]:
    """Split `count` into integers proportional to the weights, or evenly if all weights are 0.

    No part exceeds its weight if the weights are integers and `count` is at most their sum.
    """
    known = weights if sum(weights) else [1] * len(weights)
    ends = [int(count * end / sum(known)) for end in accumulate(known)]
    ends[-1] = count
    return [end - begin for begin, end in zip([0, *ends], ends, strict=False)]


def _most_deviating_rows(table: CategoryCounts, sums: CategoryCounts | None) -> list[int]:
    """Return the rows that deviate most from their expected counts in the attempt so far."""
    known = _counts_by_name(table) | (_counts_by_name(sums) if sums else {})
    expected = _expected_counts(table, known)
    scores = [
        abs(known[name][1] - mean) / sqrt(mean) if mean else float(known[name][1])
        for name, mean in zip(table.names, expected, strict=True)
    ]
    return sorted(range(len(scores)), key=lambda row: scores[row], reverse=True)[:MAX_ROWS_TRIED]


_Counts = Mapping[str, tuple[int, int]]


def _counts_by_name(table: CategoryCounts) -> dict[str, tuple[int, int]]:
    """Map each row name to the counts of stable and candidate."""
    return dict(zip(table.names, zip(table.stable, table.candidate, strict=True), strict=True))


def _expected_counts(table: CategoryCounts, known: _Counts) -> Iterator[float]:
    """Yield each row's expected count, based on stable or on the training distribution."""
    for place, name in enumerate(table.names):
        alike = [known[table.names[row]] for row in _same_field_rows(table, place)]
        stable, candidate = sum(one for one, _ in alike), sum(other for _, other in alike)
        share = table.shares[place] if table.shares else known[name][0] / max(stable, 1)
        yield share * candidate


def _same_field_rows(table: CategoryCounts, place: int) -> list[int]:
    """Return the rows of one distribution: all classes, or the bins of one field."""
    if not table.shares:
        return list(range(len(table.names)))
    field = table.names[place].partition("|")[0]
    return [row for row, name in enumerate(table.names) if name.partition("|")[0] == field]


def changed_anything(replayed: ReplayedDecision) -> bool:
    """Return whether the pass emitted an event or changed the rollout state."""
    before, after = _rollout_state(replayed.before), _rollout_state(replayed.decision.status)
    return bool(replayed.decision.events) or before != after


def _rollout_state(status: Status) -> tuple[object, ...]:
    return (status.phase, status.step, status.pause, status.live_weight, status.mirror)


def find_counterfactuals(replayed: ReplayedDecision) -> Iterator[str]:
    """Describe the changes to a single count that would have changed the pass's decision."""
    if replayed.recorded is not None:  # only the rules that decided it can tell
        return
    gates = {gate.name: gate for gate in replayed.spec.gates}
    for window in replayed.seen.windows:
        state = replayed.decision.status.gates.get(window.gate)
        if state is None or window.error or window.gate not in gates:
            continue
        for tried in possible_changes(gates[window.gate], window, state.evidence.table):
            least = _smallest_of(replayed, tried)
            if least is not None:
                yield _format_counterfactual(replayed, window, *least)


def _format_counterfactual(
    replayed: ReplayedDecision, window: Window, change: CountChange, count: int
) -> str:
    other = decide_with_window(replayed, change.apply(count))
    assert other is not None
    outcome = _format_outcome(replayed, other)
    return f"if gate {window.gate} had counted {change.describe(count)} in this poll, {outcome}"


def _smallest_of(
    replayed: ReplayedDecision, tried: Sequence[CountChange]
) -> tuple[CountChange, int] | None:
    """Return the change that needs the smallest amount, and that amount."""
    found = ((change, smallest_change(replayed, change)) for change in tried)
    enough = [(change, count) for change, count in found if count is not None]
    return min(enough, key=lambda one: one[1], default=None)


def smallest_change(replayed: ReplayedDecision, change: CountChange) -> int | None:
    """Return the smallest amount that changes the decision, or None if there is none."""
    low, high = 0, 1
    while not _changes_decision(replayed, change.apply(high)):
        low, high = high, 2 * high
        if high > MAX_CHANGE or change.apply(high) is None:
            high = _largest_possible(change, low, high)
            if high == low or not _changes_decision(replayed, change.apply(high)):
                return None
            break
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (
            (low, middle) if _changes_decision(replayed, change.apply(middle)) else (middle, high)
        )
    return high


def _largest_possible(change: CountChange, low: int, high: int) -> int:
    """Return the largest amount that the counts allow."""
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if change.apply(middle) is None else (middle, high)
    return low


def _changes_decision(replayed: ReplayedDecision, window: Window | None) -> bool:
    return window is not None and decide_with_window(replayed, window) is not None


def decide_with_window(replayed: ReplayedDecision, window: Window | None) -> Decision | None:
    """Return the decision for a different window, or None if it would be the same."""
    if window is None:
        return None
    windows = tuple(window if one.gate == window.gate else one for one in replayed.seen.windows)
    other = decide(replayed.spec, replayed.before, replace(replayed.seen, windows=windows))
    same = _rollout_state(other.status) == _rollout_state(replayed.decision.status)
    return None if same else other


def _format_outcome(replayed: ReplayedDecision, other: Decision) -> str:
    """Describe the outcome of the alternative decision."""
    status = other.status
    if _rollout_state(status) == _rollout_state(replayed.before):
        if replayed.spec.is_external:
            return "the evaluation would have stayed at its step"
        return "the rollout would have kept its previous phase, step and traffic"
    if replayed.spec.is_external and status.phase in {Phase.PROMOTING, Phase.ROLLING_BACK}:
        return f"the version would {'not ' if status.retreat else ''}have been recommended"
    event = other.events[-1] if other.events else None
    return f"the result would have been {event.reason if event else status.phase.value}"
