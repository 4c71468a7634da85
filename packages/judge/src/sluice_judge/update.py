"""Update a gate's evidence with one window of counts."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

import numpy as np
from sluice_core.api.metric import PAIRED_ONLY
from sluice_core.message import Message
from sluice_core.rules_version import CURRENT_RULES, SIXTH_RULES
from sluice_core.types import Verdict, Window

from sluice_judge.assumptions import describe_hidden_loss, is_safety_withheld
from sluice_judge.counts import add_kpi_sums
from sluice_judge.e_values import GREATEST_E, POINTS
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.label import are_compared, count_matches, is_mismatch
from sluice_judge.pairs.split_days import count_days
from sluice_judge.pairs.unpaired import note_unpaired
from sluice_judge.pairs.update import update_pairs
from sluice_judge.registry import choose_test
from sluice_judge.segment_evidence import reset_segment_safety
from sluice_judge.segments import get_overall_test, judge_segments
from sluice_judge.sources import add_sources, is_source_suspected

Judged = tuple[GateHypotheses, Evidence, Window]
"""One gate and its next window."""


def problem_of(test: GateHypotheses, window: Window) -> str:
    """Return why the window cannot be counted, or "".

    A window with a problem is missing data: `update` leaves the evidence as it is.
    """
    if window.error:
        params = {"idle": True} if window.idle else {}
        return Message("SourceError", window.error, detail=window.error, **params)
    if window.tally is not None:
        return ""
    if test.kind in PAIRED_ONLY:
        return Message("MissingPairs", "the data source returned no paired counts")
    return choose_test(test).problem(test, window)


def update(
    test: GateHypotheses,
    evidence: Evidence,
    window: Window,
    earlier_loss: float = 0.0,
    rules: int = CURRENT_RULES,
    *,
    now: float | None = None,
) -> Evidence:
    """Return the evidence after one more window. The result is bit-for-bit deterministic.

    Missing data neither passes nor fails the gate. Such a window returns the same object.
    `earlier_loss` reduces the margin of a gate that is judged on a tally. With `now`, in seconds
    since 1970, a quality gate on split traffic counts days.
    """
    if window.tally is not None:
        judged = update_pairs(test, evidence, window.tally, earlier_loss, rules)
        return note_unpaired(test, judged, window)
    later = update_all([(get_overall_test(test, evidence), evidence, window)])[0]
    if later is evidence:
        return later
    if now is not None and rules >= SIXTH_RULES:
        later = count_days(get_overall_test(test, evidence), evidence, later, window, now)
    later = judge_segments(test, evidence, later, window)
    if window.unclipped:
        later = replace(later, unclipped=add_kpi_sums(evidence.unclipped, window.unclipped))
        if later.verdict is Verdict.SAFE and describe_hidden_loss(test, later):
            later = replace(later, verdict=Verdict.INCONCLUSIVE)
    return note_unpaired(test, later, window)


def update_all(gates: Sequence[Judged]) -> list[Evidence]:
    """Apply `update` to many gates without segments, batching those with equal tests."""
    later = [evidence for _, evidence, _ in gates]
    for test, places in _by_test(gates).items():
        problem = choose_test(test).problem
        sound = [p for p in places if not (gates[p][2].error or problem(test, gates[p][2]))]
        windows = [gates[place][2] for place in sound]
        judged = _all_judged(test, [later[place] for place in sound], windows)
        for place, one in zip(sound, judged, strict=True):
            later[place] = one
    return later


def reset_safety(evidence: Evidence) -> Evidence:
    """Reset the evidence of safety, keeping the wealth and the verdict of harm.

    Each step must prove safety under its own traffic, while harm is tracked over the whole attempt.
    """
    harmful = evidence.verdict is Verdict.HARM
    return replace(
        evidence,
        verdict=Verdict.HARM if harmful else Verdict.INCONCLUSIVE,
        safe=(0.0,) * POINTS,
        e_safe=1.0,
        e_safe_max=1.0,
        safe_samples=0,
        labels=(0, 0),
        overall_safe=False,
        segments=tuple(
            replace(column, segments=tuple(map(reset_segment_safety, column.segments)))
            for column in evidence.segments
        ),
        safe_layers=(),
        safe_spread=(0.0,) * 4,
        table_then=evidence.table.candidate if evidence.table else (),
    )


def _by_test(gates: Iterable[Judged]) -> dict[GateHypotheses, list[int]]:
    """Return the indexes of the gates, grouped by test."""
    places: dict[GateHypotheses, list[int]] = {}
    for place, (test, _, _) in enumerate(gates):
        places.setdefault(test, []).append(place)
    return places


def _all_judged(
    test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
) -> Iterator[Evidence]:
    """Yield each gate's evidence with updated counts, e-values and verdict."""
    if not windows:
        return
    chosen = choose_test(test)
    pooled = chosen.changes(test, evidence, windows)
    changes = list(map(partial(add_sources, test), evidence, windows, pooled))
    samples = map(chosen.samples, windows)
    e_harm = _e_values(change.log_harm for change in changes)
    e_safe = _e_values(change.log_safe for change in changes)
    limits = (-float(np.log(test.alpha_harm)), -float(np.log(test.alpha_safe)))
    labels = _labels(test, evidence, windows)
    for one, change, added, known, *e_values in zip(
        evidence, changes, samples, labels, e_harm, e_safe, strict=True
    ):
        safe_samples = one.safe_samples + added
        is_harmful = change.log_harm >= limits[0]
        is_safe = safe_samples >= test.min_samples and change.log_safe >= limits[1]
        is_safe = is_safe and not is_safety_withheld(test, e_values[0])
        is_safe = is_safe and not is_source_suspected(change.fields.get("sources", ()))
        yield replace(
            one,
            **change.fields,
            windows=one.windows + 1,
            samples=one.samples + added,
            safe_samples=safe_samples,
            labels=known,
            e_harm=e_values[0],
            e_safe=e_values[1],
            e_harm_max=max(e_values[0], one.e_harm_max),
            e_safe_max=max(e_values[1], one.e_safe_max),
            verdict=_verdict(
                one.verdict,
                is_harmful=is_harmful,
                is_safe=is_safe and not is_mismatch(known),
            ),
        )


def _labels(
    test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
) -> list[tuple[int, int]]:
    if not are_compared(test):
        return [one.labels for one in evidence]
    return [count_matches(one, window) for one, window in zip(evidence, windows, strict=True)]


def _verdict(before: Verdict, *, is_harmful: bool, is_safe: bool) -> Verdict:
    """Return the next verdict. Harm takes precedence over Safe, and both are latched."""
    if before is Verdict.HARM or is_harmful:
        return Verdict.HARM
    return Verdict.SAFE if before is Verdict.SAFE or is_safe else Verdict.INCONCLUSIVE


def _e_values(logs: Iterable[float]) -> list[float]:
    values: list[float] = np.exp(np.minimum(list(logs), np.log(GREATEST_E))).tolist()
    return values
