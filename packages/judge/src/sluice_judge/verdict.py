"""Describe what the evidence proves, or why a gate has learned nothing from its requests."""

from sluice_core.api.metric import BURST_METRICS, PAIRED_ONLY
from sluice_core.message import Message
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.types import Verdict

from sluice_judge.assumptions import (
    describe_bursts,
    describe_change,
    describe_hidden_loss,
    describe_scope,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.feedback import describe_range_problem
from sluice_judge.formatting import format_progress, format_proof
from sluice_judge.hypothesis import RELATIVE, SPLIT, GateHypotheses
from sluice_judge.label import describe_mismatch
from sluice_judge.pairs.assessment import assess
from sluice_judge.pairs.findings import (
    describe_label_problem,
    estimate_pair_effect,
    summarize_pairs,
)
from sluice_judge.pairs.review_sample import estimate_review_effect, summarize_review
from sluice_judge.registry import choose_test
from sluice_judge.segment_findings import describe_gaps, explain_harm
from sluice_judge.segments import get_overall_test
from sluice_judge.sources import describe_sources

_NOTABLE_DESIGN_EFFECT = 2.0
"""Independent rows rarely give an estimate above this."""


def estimate_effect(test: GateHypotheses, evidence: Evidence) -> Effect:
    """Return the estimate and bounds. They need a search and are for display, not for verdicts."""
    find = estimate_pair_effect if _needs_tally(test, evidence) else choose_test(test).effect
    find = estimate_review_effect if evidence.review.basis else find
    return find(get_overall_test(test, evidence), evidence)


def _needs_tally(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether the counts alone do not give the gate's bounds."""
    paired = evidence.paired
    if test.kind in PAIRED_ONLY or paired is None or paired.rules < SIXTH_RULES:
        return test.kind in PAIRED_ONLY
    return (
        evidence.looks_once
        or paired.varies_by_day
        or paired.is_tentative
        or paired.design_effect > 1
        or bool(test.min_days or paired.tally.plain)
    )


def summarize(test: GateHypotheses, evidence: Evidence) -> str:
    """Describe the counts and the effect."""
    has_no_counts = not (evidence.pairs.total or (evidence.worth and evidence.worth[0].count))
    is_tally = _needs_tally(test, evidence) or (evidence.paired and has_no_counts)
    describe = summarize_pairs if is_tally else choose_test(test).summary
    describe = summarize_review if evidence.review.basis else describe
    return describe(get_overall_test(test, evidence), evidence)


def explain(test: GateHypotheses, evidence: Evidence) -> str:
    """Describe the verdict, the counts and the effect with its bounds in one line."""
    overall = get_overall_test(test, evidence)
    summary = summarize(test, evidence)
    if harm := explain_harm(test, evidence, summary):
        return harm
    proof = _proof(overall, evidence)
    gaps = "" if evidence.verdict is Verdict.HARM else describe_gaps(test, evidence)
    text = f"{proof}; {summary}; {gaps}" if gaps else f"{proof}; {summary}"
    if evidence.design_effect >= _NOTABLE_DESIGN_EFFECT:
        cause = _name_cause(evidence)
        text += f"; {evidence.design_effect:.1f} rows count as one, because they {cause}"
    found = assess(test, evidence)
    coverage = found.coverage or describe_scope(test, evidence)
    coverage = coverage or _describe_no_failures(test, evidence)
    text = "; ".join(filter(None, (text, found.need, found.period, coverage)))
    if evidence.paired and (lost := evidence.paired.earlier_loss):
        text += f"; earlier releases have used {lost:.3g} of the margin of {test.margin:g}"
    if warning := find_warning(test, evidence):
        text = f"{text}; {warning}"
        return Message("FindingsWithWarning", text, summary=summary, proof=proof, warning=warning)
    return Message("Findings", text, summary=summary, proof=proof)


def _name_cause(evidence: Evidence) -> str:
    assert evidence.paired
    if evidence.paired.tally.repeats > 1:
        return "are copies"
    if not evidence.paired.tally.users:
        return "share their day"
    group = "group" if evidence.looks_once else "user"
    return f"share their {group}" + " or day" * evidence.paired.varies_by_day


def find_warning(test: GateHypotheses, evidence: Evidence) -> str:
    """Return the assumption that the gate's counts contradict, or an empty string."""
    if any(one.verdict is Verdict.HARM for column in evidence.segments for one in column.segments):
        return ""  # the totals need not show harm to one segment
    return (
        describe_sources(evidence)
        or describe_label_problem(test, evidence)
        or describe_range_problem(evidence)
        or describe_unused_counts(test, evidence)
        or describe_bursts(test, evidence)
        or describe_hidden_loss(test, evidence)
        or describe_change(test, evidence)
    )


def _describe_one_look(test: GateHypotheses, evidence: Evidence) -> str:
    harm = f"p = {1 / max(evidence.e_harm, 1):.2g}, limit {test.alpha_harm:.2g}"
    safe = f"p = {1 / max(evidence.e_safe, 1):.2g}, limit {test.alpha_safe:.2g}"
    texts = {Verdict.HARM: f"harm proven ({harm})", Verdict.SAFE: f"safety proven ({safe})"}
    return Message("JudgedOnce", texts.get(evidence.verdict, "inconclusive"))


def _proof(test: GateHypotheses, evidence: Evidence) -> str:
    if evidence.looks_once:
        return _describe_one_look(test, evidence)
    needed_harm, needed_safe = 1 / test.alpha_harm, 1 / test.alpha_safe
    if evidence.verdict is Verdict.HARM:
        text = f"harm proven ({format_proof(evidence.e_harm_max, needed_harm)})"
        return Message("HarmProven", text, e=evidence.e_harm_max, needed=needed_harm)
    if evidence.verdict is Verdict.SAFE:
        text = f"safety proven ({format_proof(evidence.e_safe_max, needed_safe)})"
        return Message("SafetyProven", text, e=evidence.e_safe_max, needed=needed_safe)
    if mismatch := describe_mismatch(test, evidence):
        return Message("UnusableLabels", f"inconclusive: {mismatch}", detail=mismatch)
    harm = f"harm {format_progress(evidence.e_harm, needed_harm)}"
    if evidence.safe_samples < test.min_samples:
        few = f"{evidence.safe_samples:,} of {test.min_samples:,} required samples"
        if evidence.safe_samples < evidence.samples:  # the summary counts the whole attempt
            few += " in this step"
        text = f"inconclusive so far, with {few} (e-value for {harm})"
        return Message(
            "TooFewSamples",
            text,
            samples=evidence.safe_samples,
            minimum=test.min_samples,
            harm=(evidence.e_harm, needed_harm),
        )
    text = (
        f"inconclusive so far (e-value for {harm}, for safety"
        f" {format_progress(evidence.e_safe, needed_safe)})"
    )
    return Message(
        "Undecided", text, harm=(evidence.e_harm, needed_harm), safe=(evidence.e_safe, needed_safe)
    )


def describe_unused_counts(test: GateHypotheses, evidence: Evidence) -> str:
    """Return a warning if the counts would be evidence, had they been comparable."""
    if not (_is_blank(test, evidence) and (test.kind == SPLIT or _has_bad(evidence))):
        return ""
    cause = (
        "Pods were replaced or missed scrapes in every window"
        if test.kind == SPLIT
        else "no window with a bad request had requests of both revisions"
    )
    return Message("NoCommonPeriod", f"the counts are no evidence so far, because {cause}")


def _describe_no_failures(test: GateHypotheses, evidence: Evidence) -> str:
    """Return why a healthy gate has no ratio. This needs no remedy, so it is not a warning."""
    is_clean = test.kind != SPLIT and _is_blank(test, evidence) and not _has_bad(evidence)
    return "there is nothing to compare until a request is bad" if is_clean else ""


def _is_blank(test: GateHypotheses, evidence: Evidence) -> bool:
    compares = test.kind == SPLIT or (test.kind in BURST_METRICS and test.comparison == RELATIVE)
    is_open = evidence.verdict is Verdict.INCONCLUSIVE and evidence.candidate.total > 0
    return compares and is_open and not any(evidence.harm) and not _has_other_edges(evidence)


def _has_bad(evidence: Evidence) -> bool:
    return bool(evidence.stable.bad or evidence.candidate.bad)


def _has_other_edges(evidence: Evidence) -> bool:
    """Return whether a latency gate has slow requests, but none at its main boundary."""
    table = evidence.table
    return bool(table and any(table.stable + table.candidate) and not _has_bad(evidence))
