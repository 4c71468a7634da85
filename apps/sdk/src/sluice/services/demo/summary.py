"""The numeric results of a demo, written to `summary.json`."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from sluice_operator.rollout.replay import ReplayedDecision

from sluice.services.demo.load_generator import ResponseSeen
from sluice.services.demo.rollout import FinishedRollout

SHOWN_FAILURES = 20
"""The number of failures that are listed individually."""


def build_summary(
    wall_seconds: float, responses: Sequence[ResponseSeen], finished: Sequence[FinishedRollout]
) -> dict[str, Any]:
    """Return the summary as JSON-compatible values."""
    bad = [response for response in responses if not response.ok]
    candidates = {one.attempt.revision.name: one for one in finished}
    outside = [response for response in bad if not _is_from_candidate(response, candidates)]
    return {
        "wall_seconds": round(wall_seconds, 1),
        "requests": len(responses),
        "user_errors_outside_candidate": len(outside),
        "failures_outside_candidate": [asdict(response) for response in outside[:SHOWN_FAILURES]],
        "latency_ms": {"p50": _quantile(responses, 0.5), "p99": _quantile(responses, 0.99)},
        "rollouts": [_rollout_to_dict(one, responses) for one in finished],
    }


def _is_from_candidate(response: ResponseSeen, candidates: dict[str, FinishedRollout]) -> bool:
    """Return whether a candidate served a request that was sent before its rollout ended."""
    one = candidates.get(response.route)
    return one is not None and one.began <= response.at <= one.ended + response.seconds


def _rollout_to_dict(one: FinishedRollout, responses: Sequence[ResponseSeen]) -> dict[str, Any]:
    replay = one.replay
    mine = [a for a in responses if one.began <= a.at <= one.ended]
    bad = [a for a in mine if not a.ok]
    last = replay[-1].decision.status
    return {
        "name": one.act.name,
        "candidate": one.attempt.revision.name,
        "model": one.attempt.revision.uri,
        "outcome": one.attempt.outcome.value,
        "expected": one.act.outcome,
        "cause": one.attempt.cause,
        "peak_weight": one.attempt.peak_weight,
        "seconds": round(one.ended - one.began, 1),
        "requests": len(mine),
        "user_errors": len(bad),
        "answered_by_candidate": sum(a.route == one.attempt.revision.name for a in mine),
        "first_bad_answer_to_zero_weight_seconds": _seconds_to_zero_weight(one, bad, replay),
        "samples": {name: state.evidence.samples for name, state in last.gates.items()},
        "gates": {name: state.evidence.verdict.value for name, state in last.gates.items()},
        "replays_identically": all(replayed.equal for replayed in replay),
    }


def _seconds_to_zero_weight(
    one: FinishedRollout, bad: Sequence[ResponseSeen], replay: Sequence[ReplayedDecision]
) -> float | None:
    """Return the time from the candidate's first failure until the router reports its removal.

    Return None if the candidate had no failures or kept its traffic. A single failure does not
    prevent promotion.
    """
    candidate = one.attempt.revision.name
    mine = [response.at for response in bad if response.route == candidate]
    if not mine:
        return None
    first = min(mine)
    reports = (
        replayed.seen.now.timestamp()
        for replayed in replay
        if replayed.seen.serving.routes is not None
        and replayed.seen.now.timestamp() > first
        and candidate not in replayed.seen.serving.routes.weights
    )
    gone = next(reports, None)
    return None if gone is None else round(gone - first, 2)


def _quantile(responses: Sequence[ResponseSeen], share: float) -> float | None:
    times = sorted(response.seconds for response in responses if response.ok)
    return round(times[int(share * (len(times) - 1))] * 1000, 1) if times else None
