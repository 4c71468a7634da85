"""With the defaults, is every bad candidate stopped and every good one promoted?

Each candidate goes through the real gateway and model servers, under the policy that
`sluice rollout init` writes. docs/internals/gauntlet.md describes the method.
"""

import argparse
import signal
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from http.client import HTTPException
from pathlib import Path

from candidates import CANDIDATES, Candidate, Truth
from datasets import SCRATCH
from installation import POLL_SECONDS, Installation, serve
from program import CommandError
from results import PROMOTED, REFUSED, UNDECIDED, Result, read_results, write_results
from trial import Pace, measure_responses, run_trial
from truth import check_truth
from workspace import Workspace, add_options


def main() -> int:
    """Run the candidates, and return 1 if a claim does not hold."""
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    chosen = [one for one in CANDIDATES if {one.kind, one.name} & set(options.kinds)]
    workspace = Workspace(options)
    results = read_results(options.output) if options.resume and options.output.exists() else {}
    missing = [one for one in chosen if one.name not in results or not results[one.name].is_final]
    if missing:
        workspace.prepare(missing, predict=not options.rollouts_only)
        print(f"Starting {len(missing)} rollouts", flush=True)
        for result in run_all(workspace, missing, options):
            if (earlier := results.get(result.name)) and earlier.is_latency_noise:
                result.discarded[:0] = [*earlier.discarded, earlier.cause]
            results[result.name] = result
            write_results(options.output, options.seed, results.values())
            print(format_result(result), flush=True)
    return 0 if report([results[one.name] for one in chosen]) else 1


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    names = [one.name for one in CANDIDATES]
    parser = argparse.ArgumentParser(description=__doc__)
    add_options(parser)
    add = parser.add_argument
    choices = sorted({*names, *(one.kind for one in CANDIDATES)})
    add(
        "--kinds",
        nargs="+",
        choices=choices,
        default=names,
        metavar="KIND",
        help="such as equal, or wages-equal",
    )
    add("--quick", action="store_const", dest="kinds", const=names[:1], help="run one candidate")
    add("--output", type=Path, default=SCRATCH.with_suffix(".json"), help="where results are saved")
    add("--jobs", type=int, default=18, help="rollouts at the same time")
    add("--rate", type=float, default=220, help="requests per second of all rollouts together")
    add("--canary-rate", type=float, default=10, help="requests per second that a canary gets")
    add("--minutes", type=float, default=40, help="a longer rollout is recorded as undecided")
    add("--skip-waits", action="store_true", help="skip a step that only waits for time to pass")
    add("--rollouts-only", action="store_true", help="measure neither losses nor threshold rules")
    return parser.parse_args()


def run_all(
    workspace: Workspace, candidates: Sequence[Candidate], options: argparse.Namespace
) -> Iterator[Result]:
    """Yield each result as it arrives. The candidates that reach the canary start first."""
    pace = Pace(
        total_rate=options.rate,
        candidate_rate=options.canary_rate,
        max_seconds=60 * options.minutes,
        skips_waits=options.skip_waits,
    )
    slowest = {Truth.BETTER, Truth.EQUAL, Truth.WORSE_LATER, Truth.WORSE_IN_SEGMENT}
    ordered = sorted(candidates, key=lambda one: not (one.truth in slowest or one.fault_weight))
    with ThreadPoolExecutor(options.jobs) as pool, serve(workspace) as installation:
        pending = {
            pool.submit(_examine, installation, one, pace, rollout_only=options.rollouts_only)
            for one in (candidates if options.skip_waits else ordered)
        }
        while pending:
            done, pending = wait(pending, POLL_SECONDS)
            yield from (trial.result() for trial in done)
            installation.poll()


def _examine(
    installation: Installation, candidate: Candidate, pace: Pace, *, rollout_only: bool
) -> Result:
    result = Result(kind=candidate.kind, dataset=candidate.dataset.name, truth=candidate.truth)
    if refusal := installation.workspace.read_refusal(candidate):
        return replace(result, outcome=REFUSED, cause=refusal)
    try:
        installation.sleep(0)  # ends a waiting trial after an interrupt
        result = run_trial(installation, candidate, pace)
        if not rollout_only:
            result.losses, result.truth_mismatch = check_truth(installation.workspace, candidate)
            result.responses = measure_responses(installation, candidate)
    except (OSError, HTTPException, CommandError) as error:  # it must not end the other trials
        result.cause = f"{result.cause} The benchmark failed: {error!r}".strip()
    return result


def format_result(result: Result) -> str:
    """Describe one trial in two lines."""
    gate = f" by {result.gate}" if result.gate else ""
    flag = " (NOT FOR ITS FAULT)" if result.has_other_cause else ""
    return (
        f"{result.name} ({result.truth}): {result.outcome}{gate}{flag} after {result.requests}"
        f" requests ({result.failed_requests} failed), {result.labels} labels and"
        f" {result.seconds} s, at {result.peak_weight}% of the traffic\n  {result.cause}"
    )


def report(results: Sequence[Result]) -> bool:
    """Print the exceptions to each claim, and return whether there are none."""
    promoted = [one for one in results if one.outcome == PROMOTED]
    exceptions = {
        "bad and promoted": [one for one in promoted if one.is_bad],
        "good and not promoted": [one for one in results if not one.is_bad and one not in promoted],
        "stopped for another reason than its fault": [
            one for one in results if one.has_other_cause
        ],
        "undecided": [one for one in results if one.outcome == UNDECIDED],
        "not what it claims on the live rows": [one for one in results if one.truth_mismatch],
    }
    notes = {"repeated after a latency rollback": [one for one in results if one.discarded]}
    print(f"\n{len(results)} candidates, of which {sum(one.is_bad for one in results)} are bad")
    for title, found in (exceptions | notes).items():
        print(f"{title}: {', '.join(one.name for one in found) or 'none'}")
    return not any(exceptions.values())


if __name__ == "__main__":
    sys.exit(main())
