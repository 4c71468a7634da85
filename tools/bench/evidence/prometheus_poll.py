"""Measure the cost of polling one Prometheus every 5 s for 1,000 rollouts with five gates each.

`python tools/bench/evidence/prometheus_poll.py [--rollouts 1000] [--polls 12] [--quick]`

A separate process simulates Prometheus, with 2,000 Pods that are scraped every 5 s. Like the
operator, eight threads poll all rollouts evenly over 5 s. Each rollout has two ErrorRate gates
against stable, one against a constant, and two LatencyExceedance gates. The benchmark measures the
polling process's CPU time per poll, the number of queries, how long a rollout waits for its
windows, and memory. It checks that each rollout counted every request exactly once.

Prints a table and writes build/bench/prometheus_poll.json. Exits with 1 if a target is missed.
"""

import argparse
import json
import platform
import resource
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field, replace
from datetime import timedelta
from pathlib import Path

from fleet import CODES, INTERVAL_MS, scrape_before
from sluice_core.types import GateQuery
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.increase import Cursor
from sluice_operator.evidence.prometheus.metric_names import SELDON_V2
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence

FOLDER = Path(__file__).resolve().parent
RECORD = FOLDER.parents[2] / "build" / "bench" / "prometheus_poll.json"
POLL_SECONDS = 5.0
THREADS = 8
FAMILIES = 2
TARGET_CORE = 0.3
"""Share of a core. The rest of the one-core budget for 1,000 rollouts is for decisions."""
TARGET_P99_SECONDS = 1.0


@dataclass
class Gates:
    """The gates of one rollout, and the counts that they received."""

    number: int
    questions: tuple[GateQuery, ...]
    told: int = 0
    """Number of candidate requests reported to the first gate."""
    begun: int = 0
    """Time of its first cursor."""
    waits: list[float] = field(default_factory=list)

    def look(self, source: PrometheusEvidence) -> None:
        """Query all gates and store their cursors."""
        begun = time.perf_counter()
        windows = source.windows("bench", self.questions)
        self.waits.append(time.perf_counter() - begun)
        for window in windows:
            if window.error:
                raise RuntimeError(window.error)
        first = windows[0]
        assert first.candidate
        self.told += first.candidate.total
        cursors = zip(self.questions, windows, strict=True)
        self.questions = tuple(replace(q, cursor=w.cursor) for q, w in cursors)
        self.begun = self.begun or self.at

    @property
    def at(self) -> int:
        """The time up to which the first gate has counted."""
        cursor = Cursor.parse(self.questions[0].cursor)
        assert cursor
        return cursor.at

    @property
    def truth(self) -> int:
        """The candidate's true request count between the two cursors, according to the scrapes."""
        pod = 2 * self.number + 1
        first, last = scrape_before(self.begun, pod), scrape_before(self.at, pod)
        return (last // INTERVAL_MS - first // INTERVAL_MS) * sum(CODES.values())


def gates_of(number: int) -> Gates:
    """Return five gates that a cautious team would use."""
    question = GateQuery(
        gate="errors",
        metric="ErrorRate",
        comparison="Relative",
        stable=f"model-{number}-0000000a",
        candidate=f"model-{number}-0000000b",
    )
    slow = replace(question, metric="LatencyExceedance", threshold=timedelta(milliseconds=250))
    return Gates(
        number,
        (
            question,
            replace(question, gate="errors-observed"),
            replace(question, gate="slo", comparison="Absolute"),
            replace(slow, gate="latency"),
            replace(slow, gate="latency-slo", comparison="Absolute"),
        ),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The table row."""

    rollouts: int
    polls: int
    cpu_ms_per_poll: float
    share_of_core: float
    queries_per_poll: float
    wait_ms_median: float
    wait_ms_p99: float
    wait_ms_first: float
    """The longest wait in the first poll, which fetches five minutes of data."""
    mib: float
    wrong_counts: int


def main() -> int:
    """Measure, print and save the results."""
    options = parsed()
    command = [sys.executable, "-c", f"import fleet; fleet.main({options.rollouts})"]
    with subprocess.Popen(command, cwd=FOLDER, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        try:
            row = measured(int(process.stdout.readline()), options.rollouts, options.polls)
        finally:
            process.kill()
    return told(row)


def parsed() -> argparse.Namespace:
    """Parse the command-line options."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rollouts", type=int, default=1000)
    parser.add_argument("--polls", type=int, default=12)
    parser.add_argument("--quick", action="store_true", help="3 polls of 200 rollouts")
    options = parser.parse_args()
    if options.quick:
        options.rollouts, options.polls = 200, 3
    return options


def measured(port: int, rollouts: int, polls: int) -> Row:
    """Poll repeatedly. The first poll is reported separately."""
    api = PrometheusClient(PrometheusConfig(url=f"http://127.0.0.1:{port}", timeout_seconds=30))
    source = PrometheusEvidence(PrometheusCache(api), SELDON_V2)
    every = [gates_of(number) for number in range(rollouts)]
    poll(source, every)
    first = max(gates.waits[0] for gates in every)
    queries, cpu = api.queries, time.process_time()
    for _ in range(polls):
        poll(source, every)
    cpu = (time.process_time() - cpu) / polls
    waits = sorted(wait for gates in every for wait in gates.waits[1:])
    return Row(
        rollouts=rollouts,
        polls=polls,
        cpu_ms_per_poll=cpu * 1000,
        share_of_core=cpu / POLL_SECONDS,
        queries_per_poll=(api.queries - queries) / polls,
        wait_ms_median=waits[len(waits) // 2] * 1000,
        wait_ms_p99=waits[len(waits) * 99 // 100] * 1000,
        wait_ms_first=first * 1000,
        mib=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
        wrong_counts=sum(gates.told != gates.truth for gates in every),
    )


def poll(source: PrometheusEvidence, every: list[Gates]) -> None:
    """Poll all rollouts once, spread over the poll interval."""
    begun = time.monotonic()
    never = threading.Event()

    def look(gates: Gates) -> None:
        due = begun + POLL_SECONDS * gates.number / len(every)
        never.wait(max(0.0, due - time.monotonic()))
        gates.look(source)

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(look, every))
    never.wait(max(0.0, begun + POLL_SECONDS - time.monotonic()))


def told(row: Row) -> int:
    """Print the table, save the results and return the exit status."""
    for name, value in asdict(row).items():
        print(f"{name:20} {value:10.2f}" if isinstance(value, float) else f"{name:20} {value:10}")
    claims = {
        f"at most {TARGET_CORE} of a core": row.share_of_core <= TARGET_CORE,
        f"p99 of a rollout's wait at most {TARGET_P99_SECONDS:g} s": row.wait_ms_p99
        <= TARGET_P99_SECONDS * 1000,
        "every request told once": row.wrong_counts == 0,
    }
    record = {
        "name": "prometheus_poll",
        "machine": {"python": platform.python_version()},
        "rows": [asdict(row)],
        "claims": [{"claim": claim, "holds": holds} for claim, holds in claims.items()],
    }
    RECORD.parent.mkdir(parents=True, exist_ok=True)
    RECORD.write_text(json.dumps(record, indent=2) + "\n")
    for claim, holds in claims.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    return 0 if all(claims.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
