"""Scales a reviewed sample to all traffic, and checks what its labels cannot show.

In a random order of N pairs, the first n of the D deciding ones come with n (N - D) / (D + 1)
others on average. Those are added without a loss. Wealth is convex in their number, so using the
average can only lower it (Jensen).

The estimates in the findings refer to all traffic.
"""

from collections.abc import Iterator
from dataclasses import replace
from math import sqrt

import numpy as np
from sluice_core.message import Message
from sluice_core.tally import ROW_NOUNS, ReviewedSample, ReviewRows, ReviewTally, Sums
from sluice_core.text import format_count, to_one_line
from sluice_core.types import ColumnCounts, LabelSums, Pairs, SegmentCounts

from sluice_judge.counts import describe_metric
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_effect, format_ratio
from sluice_judge.hypothesis import ACCURACY, DETECTION, GateHypotheses
from sluice_judge.pair_evidence import PairEvidence, ReviewEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.clusters import estimate_design_effect
from sluice_judge.pairs.measure import Figure, Sample
from sluice_judge.pairs.recall import FOUND_SHARE, HALF, SLACK
from sluice_judge.pairs.review_sums import ALL, CLASSES, COLUMN, PLAIN, USERS
from sluice_judge.pairs.sample import MIN_OUTCOMES, UsableTally
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.pairs.unit_limits import FEWEST_DISTINCT
from sluice_judge.pairs.units import Unit, Units
from sluice_judge.registry import choose_test

CAUTIOUS, HOPEFUL = 1.645, -1.645
"""Normal quantiles that count the unlabelled rows of a class against the candidate, or for it."""
_NO_LOSSES = (0.0,) * 6
_NOTHING: Sums = {ALL: {ALL: (*_NO_LOSSES, 0.0)}}
_TWO_CLASSES = 2


class ScaledSample:
    """One sample of a gate, together with the unlabelled pairs that it represents."""

    def __init__(
        self,
        test: GateHypotheses,
        usable: UsableTally,
        rows: ReviewRows,
        *,
        is_label_free: bool = False,
    ) -> None:
        """With `is_label_free`, the sample is all disagreements, and all of them are skipped."""
        review = usable.tally.review or ReviewTally()
        self.test, self.measure, self.rows = test, usable.measure, rows
        self.is_label_free, self._census, self._base = is_label_free, review.census, usable.sample
        units = usable.sample.units
        needed = units.days + units.lacking[Unit.DAY] if Unit.DAY in units.lacking else 0
        self.lacks_days = usable.tally.newest // DAY_SECONDS + 1 < needed
        """Whether the pairs, with or without labels, cover fewer days than the gate needs."""
        self._only_class, self._checks_plain = review.only_class, usable.checks_plain
        self.pairs, deciding = review.census.get(ALL, {}).get(ALL, (0.0, 0.0))
        self.deciding = self.pairs if rows is ReviewRows.RANDOM else deciding
        self._copies = max(usable.tally.repeats - 1, 0) / (
            float(usable.total[table.LABELLED]) or self.pairs or 1
        )
        """How many copies a row has among the other pairs, for each of them."""
        self.drawn = review.samples.get(rows, ReviewedSample(known=_NOTHING))
        if is_label_free:
            bounds = tuple(_assume_wrong(review.census, model) for model in (1, 0))
            self.drawn = ReviewedSample(size=round(deciding), known=_NOTHING, bounds=bounds)
        self.bounds = self.drawn.bounds or (self.drawn.known,)

    def scale(self, sums: Sums) -> Sample:
        """Return the sample of all traffic that these losses stand for."""
        *moments, count = sums[ALL][ALL]
        share = self._find_share(sums)
        others = share * (self.pairs - self.deciding)
        moments[0] += 0.0 if self.measure.only_positives else others
        classes = sums.get(CLASSES, {})
        return replace(
            self._base,
            units=Units(),
            cohorts=np.array([moments]),
            corrections=np.array(sums[PLAIN][ALL])
            if PLAIN in sums and self._checks_plain
            else None,
            rows=count + others,
            classes={name: np.array(classes[name]) for name in sorted(classes) if self._has(name)},
            design_effect=max(
                self.drawn.design_effect,
                1 + share * (self._count_repeats() - 1),
                1 + self._copies * (count + others),
            ),
        )

    @property
    def lacks_distinct(self) -> bool:
        """Whether the pairs are copies of too few rows for any proof of safety."""
        least = min(self.test.min_samples, FEWEST_DISTINCT)
        return self._copies > 0 and self.pairs < least * (1 + self._copies * self.pairs)

    def count_column(self, sums: Sums, column: str) -> ColumnCounts:
        """Return the scaled segments of a column; see `UsableTally.count_column`."""
        share, segments = self._find_share(sums), []
        census, only_positives = self._census.get(COLUMN + column, {}), self.measure.only_positives
        for name, (pairs, deciding) in sorted(census.items()):
            count, old, new, old_squares, *rest = sums.get(COLUMN + column, {}).get(
                name, _NO_LOSSES
            )
            count += 0.0 if only_positives else share * (pairs - deciding)
            labels = LabelSums(count, old, old_squares, count, new, *rest)
            segments.append(
                SegmentCounts(name, round(count if only_positives else pairs), 0, labels)
            )
        total = sums[ALL][ALL][0] if only_positives else self.pairs
        untagged = round(total) - sum(one.predictions for one in segments)
        return ColumnCounts(column=column, segments=tuple(segments), untagged=max(untagged, 0))

    def count_labels(self, column: str, segment: str) -> float:
        """Return the number of reviewed rows in a segment."""
        return self.drawn.known.get(COLUMN + column, {}).get(segment, _NO_LOSSES)[0]

    @property
    def shares_classes(self) -> bool:
        """Whether the models agree on two classes. Otherwise, a rare one may be yet to come."""
        classes = self._census.get(CLASSES, {}).values()
        return sum(both >= MIN_OUTCOMES for both, _, _ in classes) >= _TWO_CLASSES

    def list_weak_classes(self, quantile: float) -> Iterator[str]:
        """Yield the classes that may have lost too much recall, from a sample of disagreements.

        This is no proof: it assumes that at least half of the shared predictions are right.
        """
        margin = self.test.margin if self.measure.by_class else HALF
        classes = self._census.get(CLASSES, {})
        for name, (both, dropped, added) in sorted(classes.items()):
            _, seen_dropped, seen_added = self.drawn.census.get(CLASSES, {}).get(name, (0, 0, 0))
            count, old, new, *_ = self.bounds[0].get(CLASSES, {}).get(name, _NO_LOSSES)
            lost = _extrapolate(count - old, seen_dropped, dropped, quantile)
            won = _extrapolate(count - new, seen_added, added, -quantile)
            found = HALF * both + lost
            is_rare = len(classes) > _TWO_CLASSES and found < FOUND_SHARE * self.pairs
            if self._has(name) and not is_rare and lost - won > (margin + SLACK) * found:
                yield name

    def _has(self, name: str) -> bool:
        """Return whether the gate judges this class."""
        return not self.measure.by_class or self._only_class in {None, name}

    def _find_share(self, sums: Sums) -> float:
        """Return the share of the other pairs that these rows come with."""
        count = sums[ALL][ALL][-1]
        if self.rows is ReviewRows.RANDOM:
            return 0.0
        return 1.0 if count >= self.deciding else count / (self.deciding + 1)

    def _count_repeats(self) -> float:
        """Return the design effect of the share of deciding pairs."""
        if USERS not in self._census:
            return 1.0
        sums = _assume_wrong(self._census, 1)
        buckets = [(self._census[USERS][name][0], *one[1:]) for name, one in sums[USERS].items()]
        total = np.array((self.pairs, *sums[ALL][ALL][1:-1]))
        return estimate_design_effect(np.array(sorted(buckets)), total, Gain(1.0, -1.0, 0.0))


def _assume_wrong(census: Sums, model: int) -> Sums:
    """Return the losses if only this model is wrong in every deciding pair."""
    cell = (1, 1 - model, model, 1 - model, model, 0)
    sums = {
        kind: {name: tuple(one[1] * part for part in cell) for name, one in groups.items()}
        for kind, groups in census.items()
        if kind != CLASSES
    }
    total = sums[ALL][ALL]
    return sums | {ALL: {ALL: (*total, total[0])}}


def _extrapolate(hits: float, seen: float, total: float, quantile: float) -> float:
    """Return a bound on the hits among `total` rows. Source: Wilson 1927."""
    spread = sqrt(hits * max(seen - hits, 0) / max(seen, 1) + quantile**2 / 4)
    share = (hits + quantile**2 / 2 + quantile * spread) / (seen + quantile**2)
    return hits + max(total - seen, 0) * share


def _read(test: GateHypotheses, evidence: Evidence) -> ScaledSample:
    assert evidence.paired
    review, usable = evidence.review, UsableTally(test, evidence.paired.tally)
    assert review.basis
    is_label_free = review.is_label_free and usable.tally.review is not None
    return ScaledSample(test, usable, review.basis, is_label_free=is_label_free)


def estimate_review_effect(test: GateHypotheses, evidence: Evidence) -> Effect:
    """Return the estimate from the labelled rows, with bounds that allow for the skipped ones."""
    sample = _read(test, evidence)
    if sample.rows is ReviewRows.FLAGGED and test.kind != DETECTION:
        return Effect()  # stable's whole cost is unknown
    known, *others = (
        _find_effect(sample, sample.scale(one))
        for one in (sample.drawn.known, *sample.drawn.bounds)
    )
    bounds = others or [known]
    lows = [one.lo for one in bounds if one.lo is not None]
    highs = [one.hi for one in bounds if one.hi is not None]
    return Effect(
        est=known.est,
        lo=min(lows) if len(lows) == len(bounds) else None,
        hi=max(highs) if len(highs) == len(bounds) else None,
    )


def _find_effect(sample: ScaledSample, scaled: Sample) -> Effect:
    count, stable, candidate, _, _, both = map(round, scaled.losses)
    if sample.test.kind != ACCURACY:
        return sample.measure.find_effect(sample.test, scaled) if count else Effect()
    worse, better = candidate - both, stable - both
    pairs = Pairs(worse=worse, same=count - worse - better, better=better)
    counts = Evidence(pairs=pairs, paired=PairEvidence(design_effect=scaled.design_effect))
    return choose_test(sample.test).effect(sample.test, counts)


def list_review_figures(test: GateHypotheses, evidence: Evidence) -> list[Figure]:
    """Return both models' values, as far as the sample shows them."""
    sample = _read(test, evidence)
    known = sample.scale(sample.drawn.known)
    figures = sample.measure.list_figures(test, known) if known.losses[0] else []
    return figures if sample.rows is ReviewRows.RANDOM else figures[1:]


def summarize_review(test: GateHypotheses, evidence: Evidence) -> Message:
    """Give the figures of a sample, and what it was drawn from."""
    sample, what = _read(test, evidence), describe_metric(test.kind)
    known, pairs = sample.scale(sample.drawn.known), evidence.pairs
    source = f"{sample.deciding / max(sample.pairs, 1):.2%} of {sample.pairs:,.0f} predictions"
    rows = format_count(
        round(sample.drawn.known[ALL][ALL][-1]), f"reviewed {ROW_NOUNS[sample.rows]}"
    )
    if sample.is_label_free:
        text = f"no labels were needed, because the models differ on only {source}"
    elif test.kind == ACCURACY:
        gain = format_effect(estimate_review_effect(test, evidence), "{:+.2%}".format)
        text = (
            f"{what}: {pairs.worse:,} only by the candidate vs {pairs.better:,} only by"
            f" {test.baseline} on {rows}, accuracy gain {gain} on all traffic"
        )
        text += "" if sample.rows is ReviewRows.RANDOM else f"; the models differ on {source}"
    elif not known.losses[0]:
        text = f"{what}: no positives among {rows}"
    elif sample.rows is ReviewRows.RANDOM:
        text = f"{sample.measure.describe(test, known)}, from {rows}"
    elif test.kind == DETECTION:
        stable, candidate = known.losses[0] - known.losses[1:3]
        text = (
            f"recall: the candidate finds {candidate:,.0f} positives and {test.baseline}"
            f" {stable:,.0f} among {rows}, ratio"
            f" {format_ratio(estimate_review_effect(test, evidence))};"
            f" {sample.measure.describe_values(test, known)}"
        )
    else:
        change = (known.losses[2] - known.losses[1]) / known.losses[0]
        text = f"{what}: change {change:+.4g} per row of all traffic, from {rows}"
    if skipped := sample.drawn.skipped:
        text += f"; the verdict assumes the worst for {format_count(skipped, 'skipped row')}"
    return Message("PairSummary", text, metric=test.metric, samples=evidence.samples)


def describe_need(review: ReviewEvidence) -> str:
    """Return how many rows to review, or "" if none are needed."""
    if not review.remaining:
        return ""
    noun = f"{'more ' * bool(review.labels)}{ROW_NOUNS[review.rows]}"
    text = f"label about {format_count(review.remaining, noun)} with `sluice review`"
    if review.skipped:
        text += ", starting with the skipped ones"
    if review.weak_class is not None:
        text += f"; the candidate may have lost class {to_one_line(review.weak_class)!r}"
    return text
