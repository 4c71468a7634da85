"""Judges a gate on reviewed rows, as a second proof beside the one on ordinary labels."""

from dataclasses import replace
from math import ceil, exp, log

from sluice_core.api.metric import Metric
from sluice_core.tally import ReviewRows
from sluice_core.types import LabelSums, Pairs, Verdict

from sluice_judge.e_values import GREATEST_E
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import ACCURACY, DETECTION, GateHypotheses
from sluice_judge.label import is_mismatch
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.pair_evidence import LIMIT_CONCERNS, Concern, ReviewEvidence
from sluice_judge.pairs.measure import SMALLEST_MARGIN, Proof
from sluice_judge.pairs.review_sample import CAUTIOUS, HOPEFUL, ScaledSample
from sluice_judge.pairs.review_sums import ALL, SIMILARITY, find_deciding_rows
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.segment_evidence import ColumnEvidence
from sluice_judge.segments import blocks_safety, bound_column, get_overall_test

ENOUGH_ROWS = 2_000
"""The fewest pairs for a verdict without labels, and the most labels that a guardrail waits for."""
_QUIET_SECONDS, _BATCH_SECONDS = 60, 600
"""A batch may be sorted, so its first rows prove nothing while more are arriving."""
_MOST_FLAGGED = 0.1
"""With more flagged rows, Cost needs fewer labels from a random sample."""
_NEGLIGIBLE = 0.01
_DIGITS = 6

_MIXTURE_COST = 1.3
"""A mixture of bets needs about this many times the rows of the best single bet."""
_PRECISION = 0.5
"""The assumed share of positives among flagged rows, until labels show it."""
_FEWEST, _FIRST_GUESS, _MOST = 5, 300, 2_000
"""Limits on the rows that are requested at once, and their number if nothing is known."""


def judge_reviews(
    test: GateHypotheses, before: Evidence, ordinary: Evidence, usable: UsableTally
) -> Evidence:
    """Return the evidence that decides, or else the fullest, with the rows to review next.

    Args:
        test: The gate's test.
        before: The result of the previous window.
        ordinary: The result on the labels that did not come from the review queue.
        usable: The gate's tally.
    """
    rows = find_deciding_rows(usable.measure, matches_flags=usable.tally.matches_flags)
    narrow, random = (ScaledSample(test, usable, one) for one in (rows, ReviewRows.RANDOM))
    samples = [random] if rows is ReviewRows.RANDOM or usable.measure.by_class else [random, narrow]
    samples = [one for one in samples if one.drawn.size]
    is_free = _needs_no_labels(
        test, narrow.deciding / max(narrow.pairs, 1), usable.sample.earlier_loss
    )
    is_early = _is_early(test, usable, narrow.pairs)
    if narrow.pairs and (before.review.is_label_free or (is_free and not is_early)):
        samples.append(ScaledSample(test, usable, rows, is_label_free=True))
    results = [_judge(one, before, ordinary) for one in samples]
    results = [
        one for one in results if not one.review.is_label_free or one.verdict is Verdict.SAFE
    ]
    after = max((ordinary, *results), key=lambda one: _rank(test, before, one))
    review = _plan(narrow, random, results, usable, after)
    assert after.paired
    can_wait = narrow.lacks_days or (is_free and is_early and review.weak_class is None)
    if after.verdict is not Verdict.INCONCLUSIVE or can_wait or after.paired.safe_after is not None:
        review = replace(review, needed=0, offered=0)
    review = replace(review, basis=after.review.basis, is_label_free=after.review.is_label_free)
    concern = after.paired.concern
    is_lost = before.verdict is Verdict.SAFE and after.verdict is Verdict.INCONCLUSIVE
    if is_lost and before.review.basis and concern in {None, Concern.SUSPECTED}:
        concern = Concern.WITHDRAWN
    return replace(after, paired=replace(after.paired, review=review, concern=concern))


def _is_early(test: GateHypotheses, usable: UsableTally, pairs: float) -> bool:
    tally = usable.tally
    is_arriving = tally.newest < _BATCH_SECONDS and tally.now - tally.newest < _QUIET_SECONDS
    return is_arriving or pairs < max(test.min_samples, ENOUGH_ROWS)


def _rank(test: GateHypotheses, before: Evidence, one: Evidence) -> tuple[float, ...]:
    if one.verdict is Verdict.HARM:
        return 2, one.review.basis is before.review.basis, one.e_harm
    if one.verdict is Verdict.SAFE:
        # A worst-case proof on selective labels gives the other gates nothing to go by.
        is_full = not one.review.basis and (
            test.kind != ACCURACY or one.pairs.total >= test.min_samples
        )
        return 1, is_full, bool(one.review.basis)
    return 0, one.e_harm > SUSPICIOUS_E, one.samples, bool(one.review.basis)


def _judge(sample: ScaledSample, before: Evidence, ordinary: Evidence) -> Evidence:
    """Return the evidence of one sample."""
    assert ordinary.paired
    test = replace(get_overall_test(sample.test, before), detects_late_harm=False)
    proof, worst = _prove(test, sample), sample.scale(sample.bounds[0])
    known = worst if sample.is_label_free else sample.scale(sample.drawn.known)
    e_harm, e_safe = (exp(min(one, log(GREATEST_E))) for one in proof[:2])
    labels, stable, candidate, _, _, both, _ = map(round, sample.drawn.known[ALL][ALL])
    worse, better = (candidate - both, stable - both) if test.counts_errors else (0, 0)
    paired = replace(
        ordinary.paired,
        review=ReviewEvidence(basis=sample.rows, is_label_free=sample.is_label_free),
        loss=round(sample.measure.estimate_loss(test, worst), _DIGITS),
        design_effect=round(worst.design_effect, _DIGITS),
        day_effect=1.0,
    )
    after = replace(
        ordinary,
        paired=paired,
        pairs=Pairs(worse=worse, same=labels - worse - better, better=better),
        labels=(labels, labels - both) if test.kind == ACCURACY else (0, 0),
        samples=round(known.losses[0]),
        safe_samples=round(known.losses[0]),
        e_harm=e_harm,
        e_safe=e_safe,
        e_harm_max=max(e_harm, ordinary.e_harm_max),
        e_safe_max=max(e_safe, ordinary.e_safe_max),
    )
    columns = tuple(
        _judge_column(sample, replace(before, paired=paired), one) for one in before.segments
    )
    after = _decide(test, sample, before, ordinary, replace(after, segments=columns))
    is_lasting = paired.concern in LIMIT_CONCERNS
    concern = paired.concern if is_lasting else None
    if after.verdict is Verdict.INCONCLUSIVE:
        is_mild = paired.concern in {None, Concern.SUSPECTED}
        concern = (proof.concern or paired.concern) if is_mild else paired.concern
    return replace(after, paired=replace(paired, concern=concern))


def _prove(test: GateHypotheses, sample: ScaledSample) -> Proof:
    """Return what holds whatever the labels of the skipped rows are."""
    proofs = [sample.measure.prove(test, sample.scale(one).effective) for one in sample.bounds]
    harms, safeties, concerns = zip(*proofs, strict=True)
    if test.kind == Metric.COST and sample.rows is ReviewRows.FLAGGED:
        # The limits are shares of stable's cost, which lacks the positives that both models miss.
        is_suspected = min(harms) > log(SUSPICIOUS_E)
        return Proof(0.0, min(safeties), Concern.SUSPECTED if is_suspected else None)
    return Proof(
        min(harms) - log(2), min(safeties), concerns[0] if len(set(concerns)) == 1 else None
    )


def _judge_column(sample: ScaledSample, before: Evidence, column: ColumnEvidence) -> ColumnEvidence:
    """Judge segments. Flagged rows overstate a segment's loss, so they prove no harm."""
    if column.is_skipped:
        return column
    worst, best, known = (
        sample.count_column(one, column.column)
        for one in (sample.bounds[0], sample.bounds[-1], sample.drawn.known)
    )
    judged = bound_column(
        sample.test, before, column, worst, None if sample.rows is ReviewRows.FLAGGED else best
    )
    totals = {
        one.value: one.sums
        if sample.rows is ReviewRows.RANDOM
        else LabelSums(labels=sample.count_labels(column.column, one.value))
        for one in known.segments
    }
    shown = (one._replace(total=totals.get(one.value, LabelSums())) for one in judged.segments)
    return replace(judged, segments=tuple(shown))


def _decide(
    test: GateHypotheses,
    sample: ScaledSample,
    before: Evidence,
    ordinary: Evidence,
    after: Evidence,
) -> Evidence:
    assert ordinary.paired
    verdicts = {before.verdict, *(one.verdict for by in after.segments for one in by.segments)}
    if Verdict.HARM in verdicts or after.e_harm * test.alpha_harm >= 1:
        return replace(after, verdict=Verdict.HARM)
    is_proven = (
        after.samples >= test.min_samples
        and after.e_safe * test.alpha_safe >= 1
        and max(after.e_harm, ordinary.e_harm) <= SUSPICIOUS_E
        and ordinary.paired.concern not in {Concern.FLAGS_MOVED, Concern.CUMULATIVE_LOSS}
        and ordinary.paired.safe_after is None
        and not sample.lacks_days
        and not is_mismatch(ordinary.labels if sample.is_label_free else after.labels)
        and (sample.rows is not ReviewRows.DISAGREEMENTS or _keeps_classes(sample, CAUTIOUS))
    )
    is_safe = is_proven and not any(map(blocks_safety, after.segments))
    is_safe = is_safe or _stays_safe(sample, before, after)
    is_contradicted = ordinary.samples >= after.samples and ordinary.paired.loss > test.margin
    if is_contradicted or sample.lacks_distinct:
        is_proven = is_safe = False
    verdict = Verdict.SAFE if is_safe else Verdict.INCONCLUSIVE
    return replace(after, verdict=verdict, overall_safe=is_proven and not is_safe)


def _stays_safe(sample: ScaledSample, before: Evidence, after: Evidence) -> bool:
    """Return whether an earlier proof on this sample survives corrections and further rows."""
    basis = before.review.basis, before.review.is_label_free
    if before.verdict is not Verdict.SAFE or basis != (sample.rows, sample.is_label_free):
        return False
    assert before.paired
    if sample.is_label_free:
        return after.e_safe >= 1
    review, known = before.paired.tally.review, sample.drawn.known
    old = review.samples.get(sample.rows, sample.drawn) if review else sample.drawn
    squares = zip(known[ALL][ALL][3:5], old.known[ALL][ALL][3:5], strict=True)
    is_corrected = any(now < then for now, then in squares)
    if is_corrected or (known != old.known and sample.drawn.labels == old.labels):
        return after.e_safe >= before.e_safe
    return sample.measure.estimate_loss(sample.test, sample.scale(known)) <= sample.test.margin


def _keeps_classes(sample: ScaledSample, quantile: float) -> bool:
    return sample.shares_classes and next(sample.list_weak_classes(quantile), None) is None


def _plan(
    narrow: ScaledSample,
    random: ScaledSample,
    results: list[Evidence],
    usable: UsableTally,
    after: Evidence,
) -> ReviewEvidence:
    """Request the deciding rows while they can give a verdict, and a random sample otherwise."""
    test, found = narrow.test, {one.review.basis: one for one in results}
    sample = narrow if _can_decide(narrow, found.get(narrow.rows)) else random
    if after.review.basis and after.verdict is not Verdict.INCONCLUSIVE:
        sample = narrow if after.review.basis is narrow.rows else random
    log_safe = log(max(found[sample.rows].e_safe, 1.0)) if sample.rows in found else 0.0
    needed = _estimate_sample_size(sample, log_safe) if sample.pairs else 0
    is_complete = random.drawn.skipped <= _NEGLIGIBLE * random.drawn.labels
    return ReviewEvidence(
        is_similar=_is_similar(narrow, usable),
        weak_class=next(narrow.list_weak_classes(CAUTIOUS), None),
        random_labels=max(round(usable.sample.rows), random.drawn.labels * is_complete),
        rows=sample.rows,
        labels=sample.drawn.labels,
        skipped=sample.drawn.skipped,
        needed=needed,
        offered=ceil(needed * min(sample.pairs / max(test.min_samples, 1), 1.0)),
    )


def _can_decide(sample: ScaledSample, found: Evidence | None) -> bool:
    if sample.measure.by_class and _keeps_classes(sample, CAUTIOUS):
        return False  # a step that still waits for the gate needs its proof
    if sample.rows is ReviewRows.DISAGREEMENTS:
        is_harm_open = found is None or found.e_safe * sample.test.alpha_safe < 1
        is_harm_open = is_harm_open and bool(sample.deciding) and not sample.measure.by_class
        return (
            is_harm_open
            or sample.pairs < sample.test.min_samples
            or _keeps_classes(sample, HOPEFUL)
        )
    if sample.test.kind != Metric.COST:
        return True
    is_suspected = found and found.paired and found.paired.concern is Concern.SUSPECTED
    return not is_suspected and sample.deciding <= _MOST_FLAGGED * sample.pairs


def _is_similar(sample: ScaledSample, usable: UsableTally) -> bool:
    if sample.measure.by_class:
        return _keeps_classes(sample, CAUTIOUS)
    assert usable.tally.review
    if not (sums := usable.tally.review.census.get(SIMILARITY)):
        return False
    loss, scale = sums[ALL]
    return loss <= (sample.test.margin - usable.sample.earlier_loss) * scale


def _needs_no_labels(test: GateHypotheses, disagreement: float, earlier_loss: float = 0.0) -> bool:
    """Return whether the worst case leaves half of the margin for later releases."""
    return (
        test.kind == ACCURACY
        and test.margin > 0
        and 2 * (earlier_loss + disagreement) <= test.margin
    )


def estimate_review_labels(
    test: GateHypotheses, disagreement: float, flagged: float = 0.0
) -> int | None:
    """Return the labels for an equally good candidate, or None if no saving can be estimated.

    Args:
        test: The gate's test.
        disagreement: The share of the rows on which the predictions differ.
        flagged: For Detection, the share of the rows that either model flags.
    """
    if _needs_no_labels(test, disagreement):
        return 0
    if test.kind == ACCURACY and test.margin:
        rows = _count_bets(disagreement**2, test.margin, -log(test.alpha_safe))
        return ceil(max(rows, test.min_samples * disagreement))
    if test.kind == DETECTION and test.margin and flagged:
        positives = _count_bets(disagreement / flagged, test.margin, -log(test.alpha_safe))
        return ceil(max(positives, test.min_samples) / _PRECISION)
    return None


def _estimate_sample_size(sample: ScaledSample, log_safe: float) -> int:
    """Return the size at which an undecided sample is expected to decide."""
    test, size, scaled = sample.test, sample.drawn.size, sample.scale(sample.drawn.known)
    lacking = max(-log(test.alpha_safe) - max(log_safe, 0.0), 0.0)
    share = (sample.deciding + 1) / (sample.pairs + 1)
    least = test.min_samples * share
    if sample.measure.only_positives:
        least = test.min_samples * (size + 1) / (scaled.losses[0] + _PRECISION)
    if sample.rows is not ReviewRows.DISAGREEMENTS or not test.margin:
        more = max(size, _FIRST_GUESS) * lacking / -log(test.alpha_safe)
    elif sample.measure.by_class:
        more = size / 4
    else:
        margin = max(test.margin - scaled.earlier_loss, SMALLEST_MARGIN * test.margin)
        more = _count_bets(scaled.design_effect * share**2, margin, lacking)
    if least > size:
        return ceil(min(max(least, size + more), size + _MOST))
    return size + ceil(min(max(more, size / 20, _FEWEST), _MOST))


def _count_bets(variance: float, mean: float, log_wealth: float) -> float:
    """Return the bets that reach a wealth. Source: Kelly 1956, to second order."""
    return _MIXTURE_COST * log_wealth * 2 * variance / mean**2
