"""Compare label-free accuracy estimates with NannyML's CBPE, and test when labels refute them.

Both get the same predictions and hold-out set, from NannyML's census data and from flights, and no
later labels. Each chunk of 5,000 rows is compared with its true accuracy. CBPE's 90% interval is
1.645 sampling errors on each side, whereas the band in its plots uses 3.

Usage: `python tools/bench/monitor/estimate.py [--quick]`; writes build/bench/estimate.json.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Final

import numpy as np
import pandas as pd
from late_flights import Answered, answer_flights
from results import FOLDER, ROOT, Row, build_parser, publish
from sluice_core.api.monitor import Monitor
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.figure import list_estimated
from sluice_monitor.performance.history import INTERVAL_ERRORS, History
from sluice_monitor.performance.scores import find_calibration
from sluice_package.reference import Reference
from sluice_package.shares import Floats
from sluice_package.variation import DAY

sys.path.insert(0, str(ROOT / "tests"))

from support.monitor.labelled_traffic import (  # type: ignore[import-not-found]
    START,
    Watch,
    build_reference,
    classify,
    draw_classes,
)

SCRATCH: Final = FOLDER / "estimate"
CHUNK: Final = 5000
LABELS: Final = 300
MIN_COVERAGE: Final = 0.88


def main() -> int:
    """Measure, print and save the results. `--quick` omits NannyML and its data."""
    given = build_parser(__doc__).parse_args()
    rng, runs = np.random.default_rng(given.seed), 3 if given.quick else 100
    flights = answer_flights(given.seed)
    tables = {"flights": flights} | ({} if given.quick else {"census": run_nannyml(flights)})
    rows, claims = [], {}
    for name, table in tables.items():
        found = list(compare(name, table, has_peer=not given.quick))
        rows += found
        ours, other = found[:2]
        said = f"{name}: mean error {ours['error']}, by {other['way']} {other['error']}; less"
        claims[said] = ours["error"] < other["error"]
        said = f"{name}: 90 % intervals cover {ours['coverage']:.0%}, at least {MIN_COVERAGE:.0%}"
        claims[said] = ours["coverage"] >= MIN_COVERAGE
    claims |= halve_base_rate(rng, runs) | label_months(rng, flights, runs)
    return publish("estimate", given, rows, claims)


def run_nannyml(flights: Answered) -> Answered:
    """Run NannyML on both tables, and return its census data."""
    SCRATCH.mkdir(parents=True, exist_ok=True)
    columns = {"holdout": flights.is_holdout, "stated": flights.stated, "truth": flights.truth}
    frame = pd.DataFrame(columns).assign(prediction=flights.stated.round().astype(int))
    frame.to_csv(SCRATCH / "flights.csv", index=False)
    uv, script = (
        ROOT / ".uv" / "bin" / "uv",
        ROOT / "tools" / "bench" / "monitor" / "nannyml_script.py",
    )
    command = [str(uv), "run", "--quiet", "--python", sys.executable, "--script", str(script)]
    subprocess.run([*command, str(SCRATCH), str(CHUNK)], check=True)
    census = pd.read_csv(SCRATCH / "census.csv")
    assert (census["prediction"] == census["stated"].round()).all(), "both judge the same answers"
    stated, truth, is_holdout = (census[name].to_numpy() for name in ("stated", "truth", "holdout"))
    return Answered(stated=stated, truth=truth, is_holdout=is_holdout)


def fit_reference(table: Answered) -> Reference:
    """Fit the reference on the table's hold-out set."""
    times = None if table.times is None else table.times[table.is_holdout]
    holdout = classify(table.stated, table.truth).at(table.is_holdout)
    reference: Reference = build_reference(holdout, times)
    return reference


def compare(name: str, table: Answered, *, has_peer: bool) -> Iterator[Row]:
    """Compare Sluice, CBPE, and a baseline that uses the hold-out accuracy as the estimate."""
    said, later = classify(table.stated, table.truth), np.flatnonzero(~table.is_holdout)
    chunks = later[: len(later) // CHUNK * CHUNK].reshape(-1, CHUNK)
    is_right = said.truth == said.predicted
    truth = is_right[chunks].mean(axis=1)

    def judge(way: str, points: Floats, seconds: float) -> Row:
        values, lower, upper = points
        return {
            "data": name,
            "way": way,
            "chunks": len(chunks),
            "error": round(float(np.abs(values - truth).mean()), 5),
            "coverage": round(float(np.mean((lower <= truth) & (truth <= upper))), 3),
            "width": round(float(np.mean(upper - lower)), 4),
            "CPU s": round(seconds, 2),
        }

    began = time.process_time()
    yield judge("Sluice", estimate_chunks(table, chunks), time.process_time() - began)
    sides = np.array([[0], [-INTERVAL_ERRORS], [INTERVAL_ERRORS]])
    if has_peer:
        peer = json.loads((SCRATCH / f"{name}.json").read_text(encoding="utf-8"))
        yield judge("CBPE", peer["values"] + sides * peer["errors"], peer["seconds"])
    known = is_right[table.is_holdout]
    yield judge("hold-out", known.mean() + sides * known.std() / np.sqrt(CHUNK), 0)


def estimate_chunks(table: Answered, chunks: np.ndarray) -> Floats:
    """Return each chunk's estimate and bounds. A multi-day chunk is merged into one window."""
    reference, said, found = fit_reference(table), classify(table.stated, table.truth), []
    holdout = reference.performance
    assert holdout is not None
    evidence = Evidence(
        history=History(),
        holdout=holdout,
        calibration=find_calibration(reference),
        spec=Monitor(),
        uncertainty=0,
    )
    for chunk in chunks:
        watch = Watch(reference)
        watch.answer_at(
            said.at(chunk), np.full(CHUNK, START) if table.times is None else table.times[chunk]
        )
        whole = watch.state.answers.select_estimates().merge(np.array([0]))
        (point,) = list_estimated(whole, evidence)
        found.append((point.value, point.lower, point.upper))
    return np.array(found).T


def halve_base_rate(rng: np.random.Generator, runs: int) -> dict[str, bool]:
    """Count labels until the alarm, at 50 per hour after a healthy day with a base rate of 25%."""
    needed = []
    for _ in range(runs):
        watch, doubted, labels = Watch(build_reference(draw_classes(rng, 10_000))), 0, 0
        watch.play(draw_classes(rng, 1200), DAY)
        while not watch.state.shift.alarm and labels < 10_000:
            watch.play(draw_classes(rng, 50, rate=0.5))
            labels += 50
            doubted = doubted or labels * is_doubted(watch)
        needed.append((doubted or labels, labels))
    (doubt, alarm), (most_doubt, most_alarm) = np.quantile(needed, [0.5, 0.95], axis=0)
    said = (
        f"a halved base rate: the estimate is called unreliable after {doubt:.0f} labels (median; "
        f"{most_doubt:.0f} in 95 % of {runs} runs), at most {LABELS}; the alarm follows after "
        f"{alarm:.0f} ({most_alarm:.0f})"
    )
    return {said: bool(doubt <= LABELS)}


def label_months(rng: np.random.Generator, flights: Answered, runs: int) -> dict[str, bool]:
    """Label random flights of September, and of the month whose rate is closest to March's."""
    assert flights.times is not None
    reference, said = fit_reference(flights), classify(flights.stated, flights.truth)
    months = pd.to_datetime(flights.times, unit="s").month_name()
    rates, claims = pd.Series(flights.truth).groupby(months).mean(), {}
    for month in ("September", (rates.drop("March") - rates["March"]).abs().idxmin()):
        answered, found = Watch(reference), []
        labels = answered.answer_at(said.at(months == month), flights.times[months == month])
        for _ in range(runs):
            watch = Watch(reference, state=answered.state)
            alarms = watch.label(
                [labels[k] for k in rng.choice(len(labels), LABELS, replace=False)]
            )
            found.append((is_doubted(watch), any(alarms)))
        doubted, alarmed = np.mean(found, axis=0)
        words = (
            f"{LABELS} labels of {month} ({rates[month]:.1%} late, hold-out {rates['March']:.1%}): "
            f"estimate called unreliable in {doubted:.0%} of {runs} runs, an alarm in {alarmed:.0%}"
        )
        claims[words] = bool(doubted > 1 / 2 if month == "September" else alarmed == 0)
    return claims


def is_doubted(watch: Watch) -> bool:
    """Return whether the report marks the estimate as unreliable."""
    figure = watch.report().figure
    return figure is not None and "unreliable" in figure.message


if __name__ == "__main__":
    sys.exit(main())
