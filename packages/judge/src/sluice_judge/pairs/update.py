"""Adds a window to a gate's tally, and judges the gate again from all of its sums.

Harm is final. Safe lasts until labels contradict it, and is then withdrawn.
"""

from dataclasses import replace
from math import exp, log, sqrt
from typing import Any

import numpy as np
from sluice_core.rules_version import CURRENT_RULES, SIXTH_RULES
from sluice_core.tally import Tally
from sluice_core.types import Pairs, Verdict

from sluice_judge.e_values import GREATEST_E
from sluice_judge.error_gain import Gain
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import ACCURACY, GateHypotheses
from sluice_judge.label import is_mismatch
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.pair_evidence import Concern, LabelProblem, PairEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.losses import Accuracy
from sluice_judge.pairs.measure import Proof, split_moments
from sluice_judge.pairs.recent_loss import find_recent_loss
from sluice_judge.pairs.review_update import judge_reviews
from sluice_judge.pairs.sample import UsableTally, are_inverted, are_selective
from sluice_judge.pairs.unit_choice import MOMENT_SECONDS
from sluice_judge.pairs.unit_limits import find_min_samples, limit_proof
from sluice_judge.pairs.wealth import bet_on_errors
from sluice_judge.segments import (
    find_suspected_segment,
    get_overall_test,
    list_columns,
    recount_segments,
)

_LOSS_DIGITS = 6
_CLEAR_EXCESS = 2.33
"""The score of a 1% chance in a sign test, which takes at least six rows."""
_MILD = (Concern.SUSPECTED, Concern.WITHDRAWN)
_UPLOAD_SECONDS = 600
"""How long the upload of a file that is sorted by outcome may take."""
_ONLY_CANDIDATE_WRONG, _ONLY_STABLE_WRONG = (0, 0, 1, 0, 1, 0), (0, 1, 0, 1, 0, 0)


def update_pairs(
    test: GateHypotheses,
    before: Evidence,
    more: Tally,
    earlier_loss: float,
    rules: int = CURRENT_RULES,
) -> Evidence:
    """Return the evidence after one more window."""
    old = before.paired or PairEvidence()
    tally = table.add_tallies(old.tally, table.limit_groups(old.tally, more))
    paired = replace(
        old, tally=replace(tally, is_recount=False), earlier_loss=earlier_loss, rules=rules
    )
    if more.is_partial:
        return replace(before, paired=paired)
    usable = UsableTally.read(test, paired)
    is_running = tally.newest > old.tally.newest or tally.now - tally.newest < MOMENT_SECONDS
    is_refuted = usable.sample.units.varies_by_day and not old.varies_by_day
    if before.verdict is Verdict.SAFE and is_running and is_refuted:
        # The proof assumed that days are alike. A shadow that continues can replace it.
        before = replace(before, verdict=Verdict.INCONCLUSIVE)
    is_reviewed = before.review.basis and before.verdict is Verdict.SAFE
    start = replace(before, verdict=Verdict.INCONCLUSIVE) if is_reviewed else before
    after = _judge_labels(test, start, replace(paired, review=None), usable)
    return judge_reviews(test, before, after, usable) if tally.review else after


def _judge_labels(
    test: GateHypotheses, before: Evidence, paired: PairEvidence, usable: UsableTally
) -> Evidence:
    overall, units = get_overall_test(test, before), usable.sample.units
    proof, samples = _prove(overall, usable)
    safe_samples = samples
    if paired.safe_after is not None:
        rest = table.drop_until(usable.tally, paired.safe_after)
        later = UsableTally.read(test, replace(paired, tally=rest), usable.effects)
        (_, log_safe, _), safe_samples = _prove(overall, later)
        proof = proof._replace(log_safe=log_safe)
    e_harm, e_safe = (exp(min(one, log(GREATEST_E))) for one in proof[:2])
    shown = usable.measure.choose_shown(test, usable.sample)
    paired = replace(
        paired,
        problem=_find_problem(test, paired, usable),
        selective_since=_track_selection(test, paired, usable),
        recent_loss=find_recent_loss(test, paired, usable),
        corrections=round(usable.total[table.CORRECTED]),
        holds_provisionally=_holds_provisionally(overall, paired, usable),
        loss=round(usable.measure.estimate_loss(test, shown), _LOSS_DIGITS),
        design_effect=round(usable.sample.design_effect * units.effect, _LOSS_DIGITS),
        varies_by_day=units.varies_by_day,
        is_tentative=units.is_tentative,
        day_effect=round(units.day_effect, _LOSS_DIGITS),
    )
    after = replace(
        before,
        **_show_counts(test, usable),
        paired=paired,
        windows=before.windows + 1,
        samples=samples,
        safe_samples=safe_samples,
        e_harm=e_harm,
        e_safe=e_safe,
        e_harm_max=max(e_harm, before.e_harm_max),
        e_safe_max=max(e_safe, before.e_safe_max),
        overall_safe=False,
    )
    after = replace(after, verdict=_decide(overall, usable, before, after))
    columns = () if usable.loss_problem else list_columns(before)
    counts = tuple(map(usable.count_column, columns))
    after = recount_segments(test, before, after, counts, is_corrected=_is_corrected(before, after))
    if find_suspected_segment(test, after):
        after = replace(after, verdict=Verdict.INCONCLUSIVE, overall_safe=False)
        proof = proof._replace(concern=proof.concern or Concern.SUSPECTED)
    # A class that has only just received its first labels needs a proof, but contradicts none.
    may_withdraw = not usable.measure.by_class or e_harm > SUSPICIOUS_E
    after = _set_concern(before, after, proof.concern, may_withdraw=may_withdraw)
    return _check_large_errors(test, usable, after)


def _check_large_errors(test: GateHypotheses, usable: UsableTally, after: Evidence) -> Evidence:
    """Raise a concern if more than a few wild rows take the loss beyond the margin."""
    assert after.paired
    stable, candidate = usable.tally.excess[2:]
    is_clear = candidate - stable > _CLEAR_EXCESS * sqrt(max(candidate + stable, 1.0))
    is_mild = usable.sample.corrections is not None and after.paired.concern in _MILD
    if after.verdict is Verdict.HARM or (after.paired.concern and not is_mild) or not is_clear:
        return after
    limited = round(usable.measure.estimate_loss(test, usable.sample), _LOSS_DIGITS)
    if not limited <= test.margin < usable.estimate_whole_loss(test, excess=True):
        return after
    return replace(after, paired=replace(after.paired, concern=Concern.LARGE_ERRORS))


def _find_problem(
    test: GateHypotheses, paired: PairEvidence, usable: UsableTally
) -> LabelProblem | None:
    """A table has its own check, which also covers numbers and many classes."""
    if usable.loss_problem or usable.unseen_class:
        return LabelProblem.INVALID_LOSS
    total = usable.sums[usable.selection.usable].sum(axis=0)
    is_checked = paired.rules >= SIXTH_RULES and not paired.tally.extent
    if is_checked and are_inverted(paired.tally, total, usable.effects[0]):
        return LabelProblem.INVERTED
    if usable.loses_unweighted:
        return LabelProblem.NO_WEIGHTS
    return LabelProblem.SELECTIVE if usable.hides_loss(test) else usable.selection.problem


def _track_selection(test: GateHypotheses, paired: PairEvidence, usable: UsableTally) -> int | None:
    """Return when the labels became selective. Only a brief phase is forgotten once it ends."""
    since, now = paired.selective_since, paired.tally.now
    is_provisional = usable.selection.problem is LabelProblem.PROVISIONAL
    if is_provisional or are_selective(test, usable.sums, usable.effects[0]):
        return now if since is None else since
    return since if since is not None and now - since > _UPLOAD_SECONDS else None


def _holds_provisionally(test: GateHypotheses, paired: PairEvidence, usable: UsableTally) -> bool:
    if usable.selection.problem is not LabelProblem.PROVISIONAL:
        return False
    final = replace(test, maturity=1.0)  # a declared maturity replaces the inferred one
    proof, _ = _prove(test, UsableTally.read(final, paired, usable.effects))
    return proof.log_safe >= -log(test.alpha_safe)


def _prove(test: GateHypotheses, usable: UsableTally) -> tuple[Proof, int]:
    """Return the proof, and the number of rows on which it rests."""
    proof, samples = _prove_on_labels(test, usable)
    return limit_proof(test, usable, proof) if usable.counts_units else proof, samples


def _prove_on_labels(test: GateHypotheses, usable: UsableTally) -> tuple[Proof, int]:
    measure, sample = usable.measure, usable.sample
    proof = measure.prove(test, sample.effective)
    is_doubtful = usable.hides_loss(test) or usable.loses_unweighted or usable.unseen_class
    if is_doubtful or usable.tally.ranking_loss > test.margin:
        proof = proof._replace(log_safe=min(proof.log_safe, 0.0))
    if usable.loss_problem:
        proof = Proof(0.0, -log(2))
    if usable.find_limited_segment(test):
        proof = Proof(
            proof.log_harm, min(proof.log_safe, -log(2)), proof.concern or Concern.SUSPECTED
        )
    samples = round((sample.losses if measure.needs_labels else sample.values)[0])
    if test.kind != ACCURACY or not usable.selection.bounded.any():
        return proof, samples
    total = usable.sums[usable.selection.bounded].sum(axis=0)
    # Whatever the missing labels are, only those of disagreements can change the difference.
    unknown = (total[table.STRATA] - total[table.LABELLED_STRATA])[table.LOWER :].sum()
    compared = total[table.PAIRS] - (total[table.LABELLED] - total[table.LOSSES][0])
    known = np.array([[compared, *total[table.LOSSES][1:]]])
    best, worst = (
        (known + unknown * np.array(cell)) / (usable.effects[0] * sample.units.effect)
        for cell in (_ONLY_STABLE_WRONG, _ONLY_CANDIDATE_WRONG)
    )
    log_harm = float(bet_on_errors(best, Gain(-1.0, 1.0, -test.tolerance))[0]) - log(2)
    log_safe = float(bet_on_errors(worst, Gain(1.0, -1.0, test.margin - sample.earlier_loss))[0])
    if log_safe >= -log(test.alpha_safe):
        proof, samples = proof._replace(log_safe=log_safe), round(total[table.LABELLED])
    return proof._replace(log_harm=max(log_harm, proof.log_harm)), samples


def _show_counts(test: GateHypotheses, usable: UsableTally) -> dict[str, Any]:
    """Return the fields from which records and reports take a gate's counts."""
    losses, total = usable.sample.losses, usable.total
    unlabelled = round(total[table.PAIRS] - total[table.RECEIVED])
    if not isinstance(usable.measure, Accuracy):
        pairs = Pairs(worse=0, same=0, better=0, unlabelled=unlabelled)
        return {"pairs": pairs, "worth": split_moments(losses), "products": float(losses[5])}
    count, stable, candidate, _, _, both = map(round, losses)
    worse, better = candidate - both, stable - both
    pairs = Pairs(worse=worse, same=count - worse - better, better=better, unlabelled=unlabelled)
    compared, *_, unmatched = map(round, total[table.LOSSES])
    labels = (
        (round(total[table.LABELLED]), compared - unmatched) if test.kind == ACCURACY else (0, 0)
    )
    return {"pairs": pairs, "labels": labels}


def _decide(
    test: GateHypotheses, usable: UsableTally, before: Evidence, after: Evidence
) -> Verdict:
    if before.verdict is Verdict.HARM or after.e_harm * test.alpha_harm >= 1:
        return Verdict.HARM
    if before.verdict is Verdict.SAFE:
        return Verdict.INCONCLUSIVE if _is_overturned(test, before, after) else Verdict.SAFE
    least = find_min_samples(test, usable, after.e_safe)
    is_proven = after.safe_samples >= least and after.e_safe * test.alpha_safe >= 1
    is_withheld = test.detects_late_harm and after.e_harm > SUSPICIOUS_E and not after.looks_once
    is_inverted = after.paired and after.paired.problem is LabelProblem.INVERTED
    is_safe = is_proven and not (is_withheld or is_inverted or is_mismatch(after.labels))
    return Verdict.SAFE if is_safe else Verdict.INCONCLUSIVE


def _is_corrected(before: Evidence, after: Evidence) -> bool:
    assert after.paired
    return before.paired is not None and after.paired.corrections > before.paired.corrections


def _is_overturned(test: GateHypotheses, before: Evidence, after: Evidence) -> bool:
    """Return whether a correction has removed the proof, or further labels have reversed it.

    An e-value also falls at random as labels arrive, which leaves an earlier proof valid.
    """
    assert after.paired
    is_weaker = after.e_safe < min(before.e_safe, 1 / test.alpha_safe)
    if _is_corrected(before, after) and is_weaker:
        return True
    return after.samples >= after.paired.proven_samples and after.e_safe < 1


def _set_concern(
    before: Evidence, after: Evidence, found: Concern | None, *, may_withdraw: bool
) -> Evidence:
    paired = after.paired
    assert paired
    if after.verdict is Verdict.SAFE and before.verdict is not Verdict.SAFE:
        paired = replace(paired, proven_samples=after.samples)
    is_withdrawn = before.verdict is Verdict.SAFE or paired.concern is Concern.WITHDRAWN
    if may_withdraw and is_withdrawn and found in {None, Concern.SUSPECTED}:
        found = Concern.WITHDRAWN
    concern = found if after.verdict is Verdict.INCONCLUSIVE else None
    if found is Concern.PERIOD_LOSS and after.verdict is Verdict.SAFE:
        concern = found
    of_stable, of_candidate = paired.tally.outliers
    if of_candidate > 2 * of_stable and after.verdict is not Verdict.HARM:
        is_mild = concern is None or (paired.tally.plain and concern in _MILD)
        concern = Concern.OUTLIERS if is_mild else concern
    return replace(after, paired=replace(paired, concern=concern))
