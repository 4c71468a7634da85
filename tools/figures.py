"""Copy the results of benchmarks and the demo from `build/` to docs/internals/figures.md.

Usage: `python tools/figures.py`, after `make demo`, `make bench` or single benchmarks. Rows without
a new result are kept. The exit status is 1 if a result on the page misses its target.
"""

import json
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]
PAGE: Final = ROOT / "docs" / "internals" / "figures.md"
BEGIN: Final = "<!-- rows begin: written by tools/figures.py -->"
END: Final = "<!-- rows end -->"
BROKEN: Final = "**no**"

Row = tuple[str, str]
"""The description of a result, and whether it meets its target."""
Document = Mapping[str, Any]


def main(root: Path = ROOT) -> int:
    """Update the page. Return 1 if a result misses its target."""
    page = root / PAGE.relative_to(ROOT)
    head, rows, tail = parts_of(page.read_text(encoding="utf-8"))
    rows = [row for name in SOURCES for row in fresh(root, name) or kept(rows, name)]
    text = "\n".join([head + BEGIN, "| Command | Result | Target met |", "| --- | --- | --- |"])
    page.write_text("\n".join([text, *rows, END + tail]), encoding="utf-8")
    broken = [row for row in rows if row.endswith(f"{BROKEN} |")]
    print("\n".join(broken) or f"{page.relative_to(root)}: {len(rows)} rows, all targets met")
    return 1 if broken else 0


def parts_of(text: str) -> tuple[str, list[str], str]:
    """Split the page into the text before the table, its rows, and the text after it."""
    head, _, rest = text.partition(BEGIN)
    table, _, tail = rest.partition(END)
    return head, [line for line in table.splitlines() if line.startswith("| `")], tail


def fresh(root: Path, name: str) -> list[str]:
    """Return the rows for a command's result file, or none if the file does not exist."""
    file, rows_of = SOURCES[name]
    if not (root / "build" / file).exists():
        return []
    found = rows_of(json.loads((root / "build" / file).read_text(encoding="utf-8")))
    return [f"| `{name}` | {words} | {held} |" for words, held in found]


def kept(rows: list[str], name: str) -> list[str]:
    """Return the page's existing rows for a command, or a placeholder."""
    old = [row for row in rows if row.startswith(f"| `{name}` |")]
    return old or [f"| `{name}` | not measured yet | |"]


def held(*, holds: bool) -> str:
    """Return the text of the "Target met" column."""
    return "yes" if holds else BROKEN


def claims(document: Document) -> Iterator[Row]:
    """Yield the claims that a benchmark has worded and checked itself."""
    for one in document["claims"]:
        yield one["claim"], held(holds=one["holds"])


def year(document: Document) -> Iterator[Row]:
    """Yield the time to train on all flights, and the overhead of the runner per step."""
    wall, limit = document["wall_seconds"], document["limit_seconds"]
    words = f"{document['rows']:,} flights from raw tables to a registered model: {wall} s"
    yield f"{words}, at most {limit:.0f} s", held(holds=wall <= limit)
    added = ", ".join(f"{one['step']} {one['added_seconds']} s" for one in document["steps"])
    yield f"the runner adds {added}", "no target"


def weight_change(document: Document) -> Iterator[Row]:
    """Yield the time until a weight change takes effect, and the failed requests."""
    most, target = document["effective_max_seconds"], document["target_seconds"]
    words = f"slowest of {document['changes']} weight changes under load: {1000 * most:.0f} ms"
    yield f"{words}, at most {1000 * target:.0f} ms", held(holds=most <= target)
    failed = document["failed_requests"]
    words = f"{failed} of {document['requests']:,} requests failed meanwhile"
    yield f"{words}, at most 0", held(holds=failed == 0)


def seldon(document: Document) -> Iterator[Row]:
    """Yield the results of rollouts and Pod failures on a real Seldon Core 2."""
    first = document["first answer"]["seconds"]
    yield f"from `helm install` to a model's first prediction: {first} s", "no target"
    for name in ("shadow with late labels", "canary"):
        one = document[name]
        words = f"{name}: {one['outcome']} after {one['seconds']} s"
        yield words, held(holds=one["outcome"] == "Promoted")
    bad = document["ten times the errors"]
    words = f"first error to the last response: {bad['seconds_to_last_answer']} s"
    yield (
        f"ten times the errors: {bad['outcome']}, {words}",
        held(holds=bad["outcome"] == "RolledBack"),
    )
    for fate in ("killed", "evicted"):
        one = document[f"server Pods {fate}"]
        failed = sum(one["failed"].values()) if one["failed"] else 0
        words = f"{failed} of {one['requests']:,} requests failed"
        yield f"server Pods {fate}, models of two replicas: {words}", held(holds=not failed)
    outcome = document["candidate meanwhile"]["outcome"]
    yield f"a healthy candidate meanwhile: {outcome}", held(holds=outcome == "Promoted")


def demo(document: Document) -> Iterator[Row]:
    """Yield the duration, failed requests and rollout outcomes of `make demo`."""
    wall, outside = document["wall_seconds"], document["user_errors_outside_candidate"]
    yield f"the whole demo: {wall} s, at most {DEMO_SECONDS} s", held(holds=wall <= DEMO_SECONDS)
    words = f"{outside} of {document['requests']:,} requests failed outside a candidate, at most 0"
    yield words, held(holds=outside == 0)
    for one in document["rollouts"]:
        to_zero = one["first_bad_answer_to_zero_weight_seconds"]
        back = "" if to_zero is None else f", first error to weight 0 in {to_zero} s"
        words = f"{one['name']}: {one['outcome']}, peak weight {one['peak_weight']}%{back}"
        yield words, held(holds=one["outcome"] == one["expected"])


DEMO_SECONDS: Final = 240
SOURCES: Final[Mapping[str, tuple[str, Callable[[Document], Iterator[Row]]]]] = {
    "make demo": ("demo/summary.json", demo),
    "tools/bench/cli/start.py": ("bench/start.json", claims),
    "tools/bench/console/overview.py": ("bench/console-overview.json", claims),
    "tools/bench/console/rollout.py": ("bench/console-rollout.json", claims),
    "tools/bench/client/footprint.py": ("bench/footprint.json", claims),
    "tools/bench/pipeline/changed_parameter.py": ("bench/changed-parameter.json", claims),
    "tools/bench/pipeline/notebook_parameter.py": ("bench/notebook-parameter.json", claims),
    "tools/bench/pipeline/full_year.py": ("bench/pipeline.json", year),
    "tools/bench/pipeline/large_table.py": ("bench/large-table.json", claims),
    "tools/bench/pipeline/spark_engine.py": ("bench/pipeline-spark-engine.json", claims),
    "tools/bench/pipeline/oversized_inputs.py": ("bench/oversized-inputs.json", claims),
    "tools/bench/pipeline/backtest_cost.py": ("bench/backtest_cost.json", claims),
    "tools/bench/gauntlet/backtest_overlap.py": ("bench/gauntlet-backtest-overlap.json", claims),
    "tools/bench/pipeline/search.py": ("bench/search.json", claims),
    "tools/bench/features/history.py": ("bench/features-history.json", claims),
    "tools/bench/features/many_events.py": ("bench/features-many-events.json", claims),
    "tools/bench/features/public_problem.py": ("bench/features-public.json", claims),
    "tools/bench/features/feast_exchange.py": ("bench/features-feast.json", claims),
    "tools/bench/features/online.py": ("bench/features-online.json", claims),
    "tools/bench/features/agreement.py": ("bench/features-agreement.json", claims),
    "tools/bench/streams/features.py": ("bench/streams-features.json", claims),
    "tools/bench/streams/features.py on Spark": ("bench/streams-features-spark.json", claims),
    "tools/bench/streams/scoring.py": ("bench/streams-scoring.json", claims),
    "tools/bench/streams/kills.py": ("bench/streams-kills.json", claims),
    "tools/bench/streams/backlog.py": ("bench/streams-backlog.json", claims),
    "tools/bench/engine/detection.py": ("bench/detection.json", claims),
    "tools/bench/engine/outcomes.py": ("bench/outcomes.json", claims),
    "tools/bench/engine/weight_change.py": ("bench/engine.json", weight_change),
    "tools/bench/serving/recording.py": ("bench/recording.json", claims),
    "tools/bench/serving/peers.py": ("bench/peers.json", claims),
    "tools/bench/serving/relay.py": ("bench/relay.json", claims),
    "tools/bench/serving/large_requests.py": ("bench/large-requests.json", claims),
    "tools/bench/serving/overhead.py": ("bench/serving.json", claims),
    "tools/bench/serving/equality.py": ("bench/equality.json", claims),
    "tools/bench/imported/equality.py": ("bench/imported-equality.json", claims),
    "tools/bench/serving/access.py": ("bench/access.json", claims),
    "tools/bench/serving/faults.py": ("bench/faults.json", claims),
    "tools/bench/judge/guardrail.py": ("bench/judge-guardrail.json", claims),
    "tools/bench/judge/model_checks.py": ("bench/judge-model-checks.json", claims),
    "tools/bench/judge/intervals.py": ("bench/judge-intervals.json", claims),
    "tools/bench/judge/paired.py": ("bench/judge-paired.json", claims),
    "tools/bench/judge/cost.py": ("bench/judge-cost.json", claims),
    "tools/bench/judge/feature_skew.py": ("bench/judge-feature-skew.json", claims),
    "tools/bench/features/skew.py": ("bench/features-skew.json", claims),
    "tools/bench/ledger/throughput.py": ("bench/throughput.json", claims),
    "tools/bench/ledger/batches.py": ("bench/ledger_batches.json", claims),
    "tools/bench/ledger/audit_log.py": ("bench/ledger_audit_log.json", claims),
    "tools/bench/ledger/erasure.py": ("bench/ledger_erasure.json", claims),
    "tools/bench/monitor/speed.py": ("bench/monitor-speed.json", claims),
    "tools/bench/monitor/false_alarms.py": ("bench/monitor-false-alarms.json", claims),
    "tools/bench/monitor/power.py": ("bench/monitor-power.json", claims),
    "tools/bench/monitor/closed_loop.py": ("bench/monitor-closed-loop.json", claims),
    "tools/bench/monitor/fleet.py": ("bench/monitor-fleet.json", claims),
    "tools/bench/stack/rollouts.py": ("bench/rollouts.json", claims),
    "tools/bench/stack/gateway.py on 2.6.0": ("bench/gateway-2.6.0.json", claims),
    "tools/bench/stack/gateway.py on 2.10.2": ("bench/gateway-2.10.2.json", claims),
    "tools/bench/stack/seldon.py on 2.6.0": ("bench/seldon-2.6.0.json", seldon),
    "tools/bench/stack/seldon.py on 2.10.2": ("bench/seldon-2.10.2.json", seldon),
    "tools/bench/stack/seldon_v1.py on 1.17.1": ("bench/seldon-1.17.1.json", claims),
}
"""For each command, its result file under `build/` and the function that reads it."""


if __name__ == "__main__":
    sys.exit(main())
