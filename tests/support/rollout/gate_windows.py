"""Builders of the windows of counts that the judge receives."""

from collections.abc import Sequence
from dataclasses import replace

from hypothesis import strategies as st
from sluice_core.types import Arm, CategoryCounts, Cohort, KpiSums, Pairs, Window

Slow = tuple[tuple[int, ...], int]
"""Slow responses by edge, and the total."""


def arms(*, stable: tuple[int, int], candidate: tuple[int, int]) -> Window:
    """Bad and total counts of both revisions: `arms(stable=(3, 1200), candidate=(4, 133))`."""
    return Window(
        gate="errors",
        stable=Arm(bad=stable[0], total=stable[1]),
        candidate=Arm(bad=candidate[0], total=candidate[1]),
    )


def pairs(worse: int, same: int, better: int, unlabelled: int = 0) -> Window:
    """Labelled pairs of one window."""
    counts = Pairs(worse=worse, same=same, better=better, unlabelled=unlabelled)
    return Window(gate="accuracy", pairs=counts)


def outage() -> Window:
    """A window whose source was down."""
    return Window(gate="errors", error="connection refused")


def some_arm(most: int = 500) -> st.SearchStrategy[Arm]:
    """Any valid counts, including zero."""
    totals = st.integers(0, most)
    return totals.flatmap(
        lambda total: st.integers(0, total).map(lambda bad: Arm(total=total, bad=bad))
    )


def some_arms(most: int = 500) -> st.SearchStrategy[Window]:
    """One window of counts per revision."""
    return st.builds(
        lambda stable, candidate: Window(gate="errors", stable=stable, candidate=candidate),
        some_arm(most),
        some_arm(most),
    )


def some_pairs(most: int = 60) -> st.SearchStrategy[Window]:
    """One window of pairs."""
    count = st.integers(0, most)
    return st.builds(pairs, count, count, count)


def table(names: str, stable: tuple[int, ...], candidate: tuple[int, ...]) -> Window:
    """Predictions by class, with one letter for each class: `table("ab", (90, 10), (8, 2))`."""
    return Window(
        gate="predictions",
        stable=Arm(total=sum(stable), bad=0),
        candidate=Arm(total=sum(candidate), bad=0),
        table=CategoryCounts(names=tuple(names), stable=stable, candidate=candidate),
    )


def edges(names: str, stable: Slow, candidate: Slow) -> Window:
    """Slow responses by edge, and total: `edges("mhl", stable=((3, 1, 9), 100), candidate=...)`."""
    return Window(
        gate="latency",
        stable=Arm(bad=stable[0][0], total=stable[1]),
        candidate=Arm(bad=candidate[0][0], total=candidate[1]),
        table=CategoryCounts(names=tuple(names), stable=stable[0], candidate=candidate[0]),
    )


def bins(counts: dict[str, int], shares: dict[str, float]) -> Window:
    """Rows by `field|bin`, with the shares of the profile."""
    return Window(
        gate="drift",
        table=CategoryCounts(
            names=tuple(shares),
            stable=(0,) * len(shares),
            candidate=tuple(counts.get(name, 0) for name in shares),
            shares=tuple(shares.values()),
        ),
    )


def split(stable: int, candidate: int, share: int | None) -> Window:
    """The requests of both revisions, and the candidate's weight in percent."""
    return Window(
        gate="split",
        stable=Arm(total=stable, bad=0),
        candidate=Arm(total=candidate, bad=0),
        share=share,
    )


def cohorts(*, stable: tuple[int, int], candidate: tuple[int, int], wrong: int = 0) -> Window:
    """Labelled and mature counts of both revisions, each with `wrong` wrong predictions."""
    return Window(
        gate="labels",
        stable=Arm(total=stable[0], bad=wrong),
        candidate=Arm(total=candidate[0], bad=wrong),
        coverage=(
            Cohort(labelled=stable[0], matured=stable[1], wrong=wrong),
            Cohort(labelled=candidate[0], matured=candidate[1], wrong=wrong),
        ),
    )


def worth(stable: Sequence[float], candidate: Sequence[float]) -> Window:
    """The value of each prediction of both revisions."""
    one, other = (
        KpiSums(count=len(each), total=float(sum(each)), squares=float(sum(v * v for v in each)))
        for each in (stable, candidate)
    )
    return Window(gate="kpi", worth=(one, other))


def errors(stable: Sequence[float], candidate: Sequence[float]) -> Window:
    """The errors of both revisions on the same requests."""
    products = float(sum(one * other for one, other in zip(stable, candidate, strict=True)))
    return replace(worth(stable, candidate), gate="error", products=products)


def some_tables(names: str = "abcd", most: int = 60) -> st.SearchStrategy[Window]:
    """One window of classes, some of which have no predictions."""
    column = st.tuples(*(st.integers(0, most) for _ in names))
    return st.builds(lambda stable, mine: table(names, stable, mine), column, column)


def some_edges(most: int = 60) -> st.SearchStrategy[Window]:
    """One window of slow responses at three edges, the main one in the middle."""
    counts = st.tuples(*(st.integers(0, most) for _ in range(4)))

    def built(stable: tuple[int, ...], mine: tuple[int, ...]) -> Window:
        return edges("mhl", _nested(stable), _nested(mine))

    return st.builds(built, counts, counts)


def _nested(kinds: tuple[int, ...]) -> Slow:
    """Convert counts by latency class to counts above three edges."""
    fast, low, main, high = kinds
    return (main + high, high, low + main + high), fast + low + main + high


def some_bins(most: int = 60) -> st.SearchStrategy[Window]:
    """One window of rows in the bins of two fields."""
    shares = {"age|1": 0.7, "age|2": 0.296, "age|3": 0.004, "city|b": 0.4, "city|s": 0.6}
    counts = st.fixed_dictionaries({name: st.integers(0, most) for name in shares})
    return counts.map(lambda counted: bins(counted, shares))


def some_splits(most: int = 500) -> st.SearchStrategy[Window]:
    """One window of requests, at a share that may be unknown."""
    count = st.integers(0, most)
    return st.builds(split, count, count, st.sampled_from([None, 5, 10, 50]))


def some_cohorts(most: int = 200) -> st.SearchStrategy[Window]:
    """One window of mature predictions."""
    arm = some_arm(most).map(lambda one: (one.bad, one.total))
    return st.builds(lambda stable, mine: cohorts(stable=stable, candidate=mine), arm, arm)


def some_worth(most: int = 20) -> st.SearchStrategy[Window]:
    """One window of predictions with a value of up to 10 each."""
    answers = st.lists(st.sampled_from([0.0, 0.0, 0.0, 2.5, 10.0]), max_size=most)
    return st.builds(worth, answers, answers)


def some_errors(most: int = 20) -> st.SearchStrategy[Window]:
    """One window of pairs with errors of up to 10."""
    error = st.sampled_from([0.0, 0.5, 1.0, 10.0])
    pairs = st.lists(st.tuples(error, error), max_size=most)
    return pairs.map(lambda told: errors([a for a, _ in told], [b for _, b in told]))
