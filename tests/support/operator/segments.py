"""Builders of labels by segment."""

from sluice_core.types import ColumnCounts, LabelSums, Pairs, SegmentCounts, Window


def pairs(
    value: str, labels: int, worse: int = 0, better: int = 0, waiting: int = 0
) -> SegmentCounts:
    """Return the pairs of one segment, of which none is wrong for both revisions."""
    sums = LabelSums(*map(float, (labels, better, better, labels, worse, worse)))
    return SegmentCounts(value, labels, waiting, sums)


def paired_window(*segments: SegmentCounts, untagged: int = 0, column: str = "group") -> Window:
    """Return a window of Paired Accuracy whose total is that of the segments."""
    worse = round(sum(one.sums.errors for one in segments))
    better = round(sum(one.sums.stable_errors for one in segments))
    same = untagged + sum(one.predictions for one in segments) - worse - better
    return Window(
        gate="quality",
        cursor="1",
        pairs=Pairs(worse=worse, same=same, better=better),
        segments=(ColumnCounts(column=column, segments=segments, untagged=untagged),),
    )
