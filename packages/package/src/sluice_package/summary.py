"""A model's inputs and predictions over a period, counted in the bins of its reference."""

from collections import Counter
from collections.abc import Mapping, Sequence
from operator import not_
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import numpy as np
from pydantic import BaseModel, ConfigDict, Field

from sluice_package.arrays import Values, factorize
from sluice_package.bins import Bins, NumberBins, format_category
from sluice_package.event_times import EventTimes, measure_event_times, merge_event_times
from sluice_package.reference import CONFIDENCE, PREDICTION, Reference

if TYPE_CHECKING:
    import pandas as pd

CONFIDENCE_BINS: Final = 50
MAX_NEW_CATEGORIES: Final = 5
MAX_CATEGORY_LENGTH: Final = 64
MIN_SENDERS: Final = 5
"""A new category that fewer people sent is not named, because no erasure could find the name."""
BinCounts: TypeAlias = dict[str, tuple[int, ...]]
People: TypeAlias = Sequence[Sequence[Any]]
"""Columns that identify whom each row is about, such as its user. None identifies no one."""


class Summary(BaseModel):
    """Aggregated row counts. They contain no individual rows and no personal values."""

    model_config = ConfigDict(frozen=True)

    start: float = 0
    """Arrival time of the first row, in seconds since the epoch."""
    end: float = 0
    rows: int = 0
    """Number of rows that received a prediction."""
    event_times: EventTimes = ()
    """Event times of the predicted rows, if the project's time column is a model input."""
    inputs: BinCounts = Field(default_factory=dict)
    answers: BinCounts = Field(default_factory=dict)
    confidences: BinCounts = Field(default_factory=dict)
    """Counts by predicted class, in `CONFIDENCE_BINS` bins of equal width from 0 to 1."""
    new_categories: dict[str, dict[str, int]] = Field(default_factory=dict)
    """Examples of new categories by column, each with a lower bound on its row count."""
    refused: int = 0
    """Number of rows rejected because they violated the contract."""
    refused_columns: dict[str, int] = Field(default_factory=dict)
    """Number of rejected rows, by the contract column that caused the rejection."""
    failures: dict[str, int] = Field(default_factory=dict, exclude_if=not_)
    """A sample of the failed requests, by the condition that caused them. "" is any other cause."""

    def merge(self, other: "Summary") -> "Summary":
        """Return the combined summary. All counts are exact except examples and event times.

        Raises:
            ValueError: The summaries use different bins.
        """
        mine, theirs = self.new_categories, other.new_categories
        return Summary(
            start=min(self.start or other.start, other.start or self.start),
            end=max(self.end, other.end),
            rows=self.rows + other.rows,
            event_times=merge_event_times(
                (self.event_times, self.rows), (other.event_times, other.rows)
            ),
            inputs=_add_counts(self.inputs, other.inputs),
            answers=_add_counts(self.answers, other.answers),
            confidences=_add_counts(self.confidences, other.confidences),
            new_categories={
                name: _pick_examples(Counter(mine.get(name, {})) + Counter(theirs.get(name, {})))
                for name in mine | theirs
            },
            refused=self.refused + other.refused,
            refused_columns=Counter(self.refused_columns) + Counter(other.refused_columns),
            failures=Counter(self.failures) + Counter(other.failures),
        )


def summarize(
    reference: Reference,
    inputs: "Mapping[str, Values] | pd.DataFrame",
    predictions: Values,
    confidences: "Values | None" = None,
    period: tuple[float, float] = (0, 0),
    people: People = (),
) -> Summary:
    """Summarize the rows that a model has predicted.

    Args:
        reference: The reference, which must be built from the model's package.
        inputs: The input columns as they were passed to the model.
        predictions: Classes or numbers, one for each row.
        confidences: Probabilities of the predicted classes.
        period: Arrival times of the first and the last row.
        people: See `People`. A summary that is stored needs them.
    """
    counted = {name: _count(bins, inputs[name]) for name, bins in reference.inputs.items()}
    personal = {column.name for column in reference.contract.input.columns if column.personal}
    shared = {
        name: _drop_private(new, inputs[name], people)
        for name, (_, new) in counted.items()
        if new and name not in personal
    }
    said = {PREDICTION: predictions, CONFIDENCE: confidences}
    return Summary(
        start=period[0],
        end=period[1],
        rows=len(predictions),
        event_times=measure_event_times(inputs[reference.time]) if reference.time else (),
        inputs={name: counts for name, (counts, _) in counted.items()},
        answers={
            name: _count(bins, values)[0]
            for name, bins in reference.answers.items()
            if (values := said[name]) is not None
        },
        confidences={} if confidences is None else count_confidences(predictions, confidences),
        new_categories={name: _pick_examples(new) for name, new in shared.items() if new},
    )


def count_confidences(predictions: Values, confidences: Values) -> BinCounts:
    """Count the rows by predicted class and confidence bin."""
    codes, classes = factorize(predictions)
    scaled = np.nan_to_num(np.asarray(confidences, dtype=np.float64)) * CONFIDENCE_BINS
    places = np.clip(scaled, 0, CONFIDENCE_BINS - 1).astype(np.intp)
    cells = np.bincount(codes * CONFIDENCE_BINS + places, minlength=len(classes) * CONFIDENCE_BINS)
    by_class = zip(classes, cells.reshape(-1, CONFIDENCE_BINS).tolist(), strict=True)
    return {format_category(name): tuple(counts) for name, counts in by_class}


def _count(bins: Bins, values: Values) -> tuple[tuple[int, ...], Counter[str]]:
    if isinstance(bins, NumberBins):
        return tuple(bins.count(values).tolist()), Counter()
    counts, new = bins.count(values)
    return tuple(counts.tolist()), new


def _drop_private(new: Counter[str], values: Values, people: People) -> Counter[str]:
    """Return the categories that no known person sent, or at least `MIN_SENDERS` of each kind."""
    private = set[str]()
    for column in people:
        (codes, texts), (ids, _) = factorize(values), factorize(np.array(column, object))
        pairs = np.unique((codes * len(ids) + ids)[(codes >= 0) & (ids >= 0)])
        sent, senders = np.unique(pairs // len(ids), return_counts=True)
        private.update(format_category(texts[code]) for code in sent[senders < MIN_SENDERS])
    return Counter({name: count for name, count in new.items() if name not in private})


def _pick_examples(new: Counter[str]) -> dict[str, int]:
    """Return the most common new categories as JSON-safe strings."""
    return {
        name[:MAX_CATEGORY_LENGTH].encode(errors="replace").decode(): count
        for name, count in new.most_common(MAX_NEW_CATEGORIES)
    }


def _add_counts(left: BinCounts, right: BinCounts) -> BinCounts:
    both = {
        name: tuple(map(sum, zip(left[name], right[name], strict=True)))
        for name in left.keys() & right.keys()
    }
    return left | right | both
