"""Print the saved results of `rollouts.py` as a Markdown table."""

import argparse
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from candidates import CANDIDATES
from datasets import SCRATCH
from results import PROMOTED, UNDECIDED, Result, read_results
from threshold import passes_argo, passes_flagger

_RULES: Mapping[str, Callable[[Mapping[str, float]], bool]] = {
    "Flagger": passes_flagger,
    "Argo": passes_argo,
}


def main() -> None:
    """Print the table, and the totals below it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--results", type=Path, default=SCRATCH.with_suffix(".json"))
    parser.add_argument("--baseline", type=Path, help="the results of an earlier release")
    parser.add_argument("--baseline-name", default="01d0ac0", help="the title of its column")
    options = parser.parse_args()
    for file in (options.results, options.baseline):
        if file and not file.exists():
            parser.error(f"{file} does not exist. Run rollouts.py first.")
    results = read_results(options.results)
    baseline = read_results(options.baseline) if options.baseline else {}
    rules = (f"{name} rule (modelled)" for name in _RULES)
    head = (
        "kind",
        "dataset",
        "outcome",
        "deciding gate",
        "requests",
        "labels",
        *rules,
        options.baseline_name,
    )
    rows = [
        tuple(format_cells(results[one.name], baseline.get(one.name)))
        for one in CANDIDATES
        if one.name in results
    ]
    for cells in (head, ("---",) * len(head), *rows, *format_totals(results, baseline)):
        print(f"| {' | '.join(cells)} |")
    print("\nBold: a wrong outcome. †: stopped for another reason than its fault.")
    print("‡: repeated after a latency rollback that its fault does not explain.")
    if any(one.skipped_waits for one in baseline.values()):
        print(f"In {options.baseline_name}, steps that only waited for time to pass were skipped.")


def format_cells(result: Result, baseline: Result | None) -> Iterator[str]:
    """Yield the cells of one candidate."""
    yield from (result.kind, result.dataset, _format_outcome(result))
    yield f"{result.gate}, by segment" if result.check == "segment" else result.gate
    yield from (f"{result.requests:,}", f"{result.labels:,}")
    for passes in _RULES.values():
        if not result.responses:
            yield "not measured"
        else:
            yield _emphasize(PROMOTED if passes(result.responses) else "rolled back", result)
    if baseline is None:
        yield "not run"
    else:
        yield _format_outcome(baseline) + (f" ({baseline.gate})" if baseline.gate else "")


def format_totals(
    results: Mapping[str, Result], baseline: Mapping[str, Result]
) -> Iterator[tuple[str, ...]]:
    """Yield a row for the bad candidates and one for the good ones, with the number promoted."""
    for title, is_bad in (("bad", True), ("good", False)):
        ours = [one for one in results.values() if one.is_bad == is_bad]
        columns = (
            [one.outcome == PROMOTED for one in ours],
            *(
                [passes(one.responses) for one in ours if one.responses]
                for passes in _RULES.values()
            ),
            [baseline[one.name].outcome == PROMOTED for one in ours if one.name in baseline],
        )
        first, *others = (f"{sum(column)} of {len(column)}" for column in columns)
        yield (f"{title} candidates promoted", "", first, "", "", "", *others)


def _format_outcome(result: Result) -> str:
    marks = "†" * result.has_other_cause + "‡" * bool(result.discarded)
    return _emphasize(result.outcome, result) + marks


def _emphasize(outcome: str, result: Result) -> str:
    is_wrong = outcome == UNDECIDED or (outcome == PROMOTED) == result.is_bad
    return f"**{outcome}**" if is_wrong else outcome


if __name__ == "__main__":
    main()
