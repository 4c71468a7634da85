"""Measure gates on a real Prometheus whose Pods are scraped at different moments.

The samples of many simulated canaries are backfilled with exact timestamps. The operator's source
then polls them on a simulated clock, and the production judge counts each window.
"""

import sys
import tempfile
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from math import inf, isfinite
from pathlib import Path
from statistics import median
from urllib.parse import parse_qsl

import httpx
from record import Claim, Options, Report, kept, options, show
from sluice_core.types import Verdict
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import RUNTIME
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from typing_extensions import override

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests"))
from support.prometheus.server import prometheus  # type: ignore[import-not-found]
from support.prometheus.staggered import (  # type: ignore[import-not-found]
    Canary,
    Run,
    judge_canaries,
)

Rows = Iterator[tuple[dict[str, object], Claim]]
POLL_SECONDS = {5: 3, 15: 5, 60: 5}
"""By scrape interval. The operator polls every 5 s, and sooner if a revision fails requests."""
LAYOUTS: Mapping[str, Mapping[str, object]] = {
    "aligned": {"offset": 0.0},
    "half an interval": {"offset": 0.5},
    "random": {},
    "3 + 2 Pods": {"pods": (3, 2)},
}
CHURN = {"missed": 0.05, "churns": True}
BAD: Mapping[str, Mapping[str, object]] = {
    "2 req/s": {"rate": 2.0, "seconds": 600},
    "20 req/s": {},
    "200 req/s": {"rate": 200.0},
    "latency": {"metric": "LatencyExceedance"},
    "Counters": {"metric": "Counters"},
    "lost Pods and scrapes": CHURN,
}
BURSTS = {"bursts of 10, 3x load": {"burst": 10, "surge": (30, 3.0), "seconds": 600}}
HEALTHY: Mapping[str, Mapping[str, object]] = {
    "10x errors for 2 min": {"incident": (120, 10.0)},
    "outage for 10 s": {"incident": (10, 200.0)},
    "incident, step, lost Pods": {"incident": (120, 10.0), "step": 50, **CHURN},
    "bursts of 10": {"burst": 10, "rate": 20.0},
    "SampleRatio, 3x load": {"metric": "SampleRatio", "surge": (100, 3.0)},
}
SAFE: Mapping[str, Mapping[str, object]] = {
    "equal": {"bad": 0.02},
    "equal, bursts of 10": {"bad": 0.02, "burst": 10},
    "at the margin, bursts of 10": {"burst": 10, "factor": 2.0},
    "at the margin, incident": {"incident": (40, 50.0), "factor": 2.0},
}


class PastPrometheus(httpx.HTTPTransport):
    """Ends each query at a simulated time, so that later samples are not yet visible."""

    now = 0.0

    @override
    def handle_request(self, request: httpx.Request) -> httpx.Response:
        form = dict(parse_qsl(request.read().decode()))
        asked = float(form.get("time", self.now))
        if asked > self.now and form["query"].endswith("ms]"):
            selector, _, span = form["query"][:-3].rpartition("[")
            form["query"] = f"{selector}[{int(span) - round((asked - self.now) * 1000)}ms]"
        form["time"] = f"{min(asked, self.now):.3f}"
        response = super().handle_request(httpx.Request("POST", request.url, data=form))
        del response.headers["date"]
        return response


def judge(cases: list[Canary], runs: int, given: Options) -> Generator[list[Run]]:
    """Backfill the runs of all cases into one Prometheus, and yield the rollouts of each case."""
    begin = (int(time.time()) // 7200 - 1) * 7200  # one block of the database
    names, lines = [f"run{number}" for number in range(runs)], []
    for case, canary in enumerate(cases):
        for number, name in enumerate(names):
            for metric, labels, samples in canary.simulate(name, given.rng(number)):
                series = ",".join(f'{k}="{v}"' for k, v in {**labels, "case": case}.items())
                lines += [f"{metric}{{{series}}} {value} {begin + at}" for at, value in samples]
    history = "\n".join([*lines, "# EOF", ""])
    with (
        tempfile.TemporaryDirectory() as folder,
        prometheus(Path(folder), history=history) as server,
    ):
        past = PastPrometheus()

        def set_clock(second: int) -> None:
            past.now = begin + second + 0.5

        for case, canary in enumerate(cases):
            api = PrometheusClient(PrometheusConfig(url=server.url), past, lambda: past.now)
            source = PrometheusEvidence(PrometheusCache(api, labels={"case": str(case)}), RUNTIME)
            yield judge_canaries(source, set_clock, canary, names, POLL_SECONDS[canary.interval])


def judge_layouts(
    canaries: Mapping[str, Canary], layouts: Sequence[str], given: Options
) -> Iterator[tuple[str, Canary, dict[str, list[Run]]]]:
    """Yield each canary's rollouts by layout."""
    cases = [replace(one, **LAYOUTS[name]) for one in canaries.values() for name in layouts]
    with closing(judge(cases, given.runs, given)) as results:
        for name, canary in canaries.items():
            yield name, canary, {layout: next(results) for layout in layouts}


def build_canaries(
    edits: Mapping[str, Mapping[str, object]], intervals: Iterable[int], rate: float, seconds: int
) -> dict[str, Canary]:
    """Return each kind of traffic at each interval. A run lasts four more intervals."""
    return {
        f"{one} s, {name}": replace(
            Canary(interval=one, seconds=seconds + 4 * one, rate=rate), **to
        )
        for one in intervals
        for name, to in edits.items()
    }


def measure_detection(given: Options, bad: Mapping[str, Mapping[str, object]] = BAD) -> Rows:
    """Yield the candidate's median requests until a tenfold error rate is proven."""
    edits = {name: {**edit, "factor": 10.0} for name, edit in bad.items()}
    canaries = build_canaries(edits, POLL_SECONDS, 20.0, 160)
    for name, canary, found in judge_layouts(canaries, tuple(LAYOUTS), given):
        needed = {
            layout: canary.rate * median(one.seconds if _is_harm(one) else inf for one in runs)
            for layout, runs in found.items()
        }
        ratio = max(needed.values()) / needed["aligned"]
        cells = {key: f"{one:,.0f}".replace("inf", "not found") for key, one in needed.items()}
        claim = Claim(claim=f"{name}: {ratio:.2f} times the aligned requests", holds=ratio <= 2)
        yield {"traffic": name, **cells}, claim


def measure_bursts(given: Options) -> Rows:
    """Measure detection with five times the runs, because bursts make the median noisy."""
    return measure_detection(replace(given, runs=5 * given.runs), BURSTS)


def measure_false_rollbacks(given: Options) -> Rows:
    """Yield how many equal candidates are rolled back, by default at 200 requests per second."""
    canaries = build_canaries(HEALTHY, POLL_SECONDS, 200.0, 200)
    for name, _, found in judge_layouts(canaries, ("aligned", "random", "3 + 2 Pods"), given):
        counts = {layout: sum(map(_is_harm, runs)) for layout, runs in found.items()}
        share = max(counts["random"], counts["3 + 2 Pods"]) / given.runs
        yield {"traffic": name, **counts}, kept(name, share, 0.01, given.runs)


def measure_safety(given: Options) -> Rows:
    """Yield how many candidates are Safe within ten minutes, and after what median time."""
    canaries = build_canaries(SAFE, (15,), 200.0, 540)
    for name, canary, found in judge_layouts(canaries, ("aligned", "random"), given):
        times = {layout: [one.safe_after for one in runs] for layout, runs in found.items()}
        counts = {layout: sum(map(isfinite, one)) for layout, one in times.items()}
        cells = {key: f"{counts[key]} ({median(one):.0f} s)" for key, one in times.items()}
        ratio = median(times["random"]) / median(times["aligned"])
        claim = Claim(claim=f"{name}: {ratio:.2f} times the aligned time", holds=ratio <= 2)
        if canary.factor > 1:
            claim = kept(name, counts["random"] / given.runs, 0.05, given.runs)
        yield {"traffic": name, **cells}, claim


def _is_harm(run: Run) -> bool:
    return run.evidence.verdict is Verdict.HARM


def main() -> int:
    """Print one table for each part."""
    parts: dict[str, tuple[str, Callable[[Options], Rows]]] = {
        "detection": ("Median requests until tenfold errors are proven", measure_detection),
        "bursts": ("Median requests if errors come in bursts", measure_bursts),
        "healthy": ("Runs with a false rollback", measure_false_rollbacks),
        "safety": ("Safe verdicts (median time)", measure_safety),
    }
    given = options(__doc__, runs=20, quick=1, parts=tuple(parts))
    report = Report(name="judge-scrape-offsets", options=given)
    rows: list[dict[str, object]] = []
    claims: list[Claim] = []
    for title, measure in map(parts.__getitem__, given.parts):
        found, more = zip(*measure(given), strict=True)
        cells = [list(map(str, row.values())) for row in found]
        show(title, list(found[0]), cells)
        rows, claims = [*rows, *found], [*claims, *more]
    return report.write(rows, claims)


if __name__ == "__main__":
    sys.exit(main())
