"""Describes the sums of a gate on pairs, and what keeps its labels from giving a verdict."""

from datetime import timedelta

from sluice_core.api.metric import Metric
from sluice_core.api.scalars import format_with_days
from sluice_core.message import Message
from sluice_core.rules_version import PROOF_RULES
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.counts import describe_metric
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.label import describe_mismatch
from sluice_judge.pair_evidence import Concern, LabelProblem, PairEvidence
from sluice_judge.pairs import table
from sluice_judge.pairs.measure import Figure
from sluice_judge.pairs.review_sample import list_review_figures
from sluice_judge.pairs.sample import UsableTally
from sluice_judge.pairs.unpaired import UNPAIRED_TEXTS

CLIPPED = ", with outlying labels clipped"
_DECLARE = (
    "if some outcomes arrive later, set labels.maturity on the gate; if one is never reported, also"
    " set labels.default"
)
_FIXED_TEXTS = {
    LabelProblem.UNEVEN_DELAYS: (
        "how soon a positive is reported depends on whether {baseline} flagged it; set"
        " labels.maturity on the gate to the longest delay"
    ),
    LabelProblem.SILENT_FEED: (
        "almost no labels arrived for some periods, so labels.default does not apply to their"
        " predictions; check the label feed, and submit the missing labels"
    ),
    LabelProblem.INVERTED: (
        "{baseline} is worse than chance on these labels, so their classes may be swapped; correct"
        " the labels, or promote the candidate manually if they are right"
    ),
    LabelProblem.INVALID_LOSS: "the loss is invalid for these labels; correct one or the other",
    LabelProblem.NO_WEIGHTS: (
        "the candidate has recorded no valid weight for {lacking}; send the weight column with each"
        " request and retry the rollout, or run a backtest on a table that has the column"
    ),
}


def _read(test: GateHypotheses, evidence: Evidence) -> UsableTally:
    return UsableTally.read(test, evidence.paired or PairEvidence())


def estimate_pair_effect(test: GateHypotheses, evidence: Evidence) -> Effect:
    """Return the estimate and its bounds."""
    usable = _read(test, evidence)
    return usable.measure.find_effect(test, usable.sample) if evidence.samples else Effect()


def list_pair_figures(test: GateHypotheses, evidence: Evidence) -> list[Figure]:
    """Return both models' values, or nothing if the gate has no usable pairs."""
    if evidence.paired is None:
        return []
    if evidence.review.basis:
        return list_review_figures(test, evidence)
    usable = _read(test, evidence)
    measure, sample = usable.measure, usable.sample
    count = (sample.losses if measure.needs_labels else sample.values)[0]
    return measure.list_figures(test, sample) if count else []


def is_clipped(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether a gate's figures are not those of the textbook metric."""
    if evidence.paired and evidence.paired.rules < PROOF_RULES:
        return test.kind == Metric.MEAN_SQUARED_ERROR and evidence.samples > 0
    usable = _read(test, evidence)
    is_limited = usable.tally.plain or any(usable.tally.excess)
    return bool(is_limited) and usable.measure.choose_shown(test, usable.sample) is usable.sample


def summarize_pairs(test: GateHypotheses, evidence: Evidence) -> Message:
    """Give both models' figures."""
    usable = _read(test, evidence)
    measure, sample = usable.measure, usable.sample
    if sample.losses[0]:
        text = measure.describe(test, sample)
        text += CLIPPED * is_clipped(test, evidence)
        is_large = evidence.paired and evidence.paired.concern is Concern.LARGE_ERRORS
        if is_large and sample.corrections is None:
            loss = usable.estimate_whole_loss(test, excess=True)
            text += f"; without a limit on the largest errors, the change is {loss:+.1%}"
    else:
        what = "usable labels" if usable.total[table.RECEIVED] else "labelled predictions"
        values = measure.describe_values(test, sample) if sample.values[0] else ""
        text = "; ".join(filter(None, (f"{describe_metric(test.kind)}: no {what} yet", values)))
        if evidence.verdict is not Verdict.INCONCLUSIVE and measure.needs_labels:
            received = format_count(round(usable.total[table.RECEIVED]), "label")
            text = f"{describe_metric(test.kind)}: no estimate, as the {received} are selective"
    return Message("PairSummary", text, metric=test.metric, samples=evidence.samples)


def describe_label_problem(test: GateHypotheses, evidence: Evidence) -> str:
    """Return why an undecided gate cannot use all of its labels, with the remedy, or ""."""
    if evidence.unpaired and not evidence.review.basis:
        text = UNPAIRED_TEXTS[evidence.unpaired].format(baseline=test.baseline)
        return Message(evidence.unpaired.value, text)
    paired = evidence.paired
    is_open = evidence.verdict is Verdict.INCONCLUSIVE and not evidence.review.basis
    if not (paired and paired.problem and is_open) or describe_mismatch(test, evidence):
        return ""
    usable = _read(test, evidence)
    match paired.problem:
        case LabelProblem.IMMATURE:
            age = format_with_days(timedelta(seconds=test.maturity))
            received = format_count(round(usable.total[table.RECEIVED]), "label")
            text = f"predictions count once they are {age} old ({received} received so far)"
        case LabelProblem.PROVISIONAL:
            age = format_with_days(timedelta(seconds=paired.tally.correction_delay))
            text = (
                f"{format_count(paired.corrections, 'label')} changed up to {age} after the"
                " prediction, so predictions count once they are twice as old; set labels.maturity"
                " on the gate to the age at which labels are final"
            )
        case LabelProblem.ONE_OUTCOME:
            labels = format_count(round(usable.total[table.LABELLED]), "label")
            remedy = "check that all outcomes are submitted" if test.maturity else _DECLARE
            text = f"all or nearly all of the {labels} have the same outcome; {remedy}"
        case (
            LabelProblem.UNEVEN_DELAYS
            | LabelProblem.SILENT_FEED
            | LabelProblem.INVERTED
            | LabelProblem.NO_WEIGHTS
            | LabelProblem.INVALID_LOSS
        ):
            lacking = _describe_unweighted(usable)
            text = _FIXED_TEXTS[paired.problem].format(baseline=test.baseline, lacking=lacking)
            text = usable.loss_problem or usable.unseen_class or text
        case LabelProblem.SELECTIVE:
            text = _describe_selection(usable)
    return Message(paired.problem.value, text)


def _describe_unweighted(usable: UsableTally) -> str:
    known, lacking = usable.tally.weighted
    if usable.selection.problem is LabelProblem.NO_WEIGHTS or not usable.loses_unweighted:
        return f"{lacking / max(known + lacking, 1):.0%} of its predictions"
    return f"{format_count(lacking, 'prediction')}, and is worse on them"


def _describe_selection(usable: UsableTally) -> str:
    pairs, labelled = usable.total[table.STRATA], usable.total[table.LABELLED_STRATA]
    if not pairs.any():  # a checkpoint can lack the sums
        return "the labels are selective"
    coverage = labelled[pairs > 0] / pairs[pairs > 0]
    unknown = round((pairs - labelled)[table.LOWER :].sum())
    return (
        f"the labels are selective: {coverage.min():.0%} to {coverage.max():.0%} of the rows have"
        f" one, depending on the prediction, and the models differ on"
        f" {format_count(unknown, 'unlabelled row')}; {_DECLARE}; if only approved rows get an"
        " outcome, label the others by review"
    )
