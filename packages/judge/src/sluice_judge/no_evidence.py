"""Report why a gate that compares requests has counted some and learned nothing from them."""

from sluice_core.api.metric import BURST_METRICS
from sluice_core.message import Message
from sluice_core.types import Verdict

from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import RELATIVE, SPLIT, GateHypotheses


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


def describe_no_failures(test: GateHypotheses, evidence: Evidence) -> str:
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
