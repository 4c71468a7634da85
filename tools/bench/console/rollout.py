"""Measure how fast the console shows a rollout with a day of records.

The real controller starts a canary with six gates in a simulated world. The rollout rules and the
journal encoder then continue it, with a poll every 5 s and a write every 30 s as in a cluster. The
console is a new process, so its first request finds nothing cached.
"""

import argparse
import importlib
import json
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from statistics import median
from typing import Any

import httpx
from console_process import read_cpu, run_console
from sluice_base.times import format_micro_timestamp
from sluice_core.types import Observation
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_RUN
from sluice_operator.controller import journal
from sluice_operator.controller.reconcile_result import ReconcileResult, pending_writes
from sluice_operator.controller.recorder import journal_page_object
from sluice_operator.controller.restore import dump_checkpoint
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.queries import build_queries

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "console-rollout.json"
sys.path.insert(0, str(ROOT / "tests"))
simulated = importlib.import_module("support.local.simulated")
rollouts = importlib.import_module("support.console.rollouts")
LIMIT_SECONDS, POLL, POLLS_PER_WRITE, REQUESTS = 1.0, timedelta(seconds=5), 6, 12
STEPS = [{"setWeight": 20}, {"pause": {"duration": "1000h"}}]
GATES = [
    {"name": "errors", "metric": "ErrorRate"},
    {"name": "error-budget", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.2"},
    {"name": "latency", "metric": "LatencyExceedance"},
    {"name": "split", "metric": "SampleRatio"},
    {"name": "predictions", "metric": "PredictionShift", "role": "Observe"},
    {"name": "accuracy", "metric": "Accuracy", "labels": {"maturity": "1m"}},
]


def main() -> int:
    """Measure, print and save the times. Return 1 if the screen is too slow."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hours", type=float, default=24, help="length of the rollout")
    parser.add_argument("--quick", action="store_true", help="half an hour")
    given = parser.parse_args()
    hours = 0.5 if given.quick else given.hours
    with tempfile.TemporaryDirectory() as folder:
        laptop = simulated.SimulatedLaptop.at(Path(folder)).wants("1").run(4)
        rollouts.start(laptop, "2", simulated.HEALTHY, STEPS, GATES).run(5)
        row = record(laptop, round(timedelta(hours=hours) / POLL))
        with hold_lock(laptop.home):
            row |= measure(Path(folder))
    claim = (
        f"a rollout of {hours:g} hours with {len(GATES)} gates and {row['pages']} journal pages:"
        f" the first request takes {row['first_cpu_seconds']:.2f} CPU s, at most {LIMIT_SECONDS:g}"
        f" s; later ones {row['cpu_seconds']:.2f} CPU s"
    )
    holds = row["slowest_cpu_seconds"] <= LIMIT_SECONDS
    result = {"name": RESULT.stem, "rows": [row], "claims": [{"claim": claim, "holds": holds}]}
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps(result, indent=2))
    print(f"{'holds' if holds else 'FAILS'}: {claim}")
    return 0 if holds else 1


def simulate(laptop: Any, polls: int) -> Iterator[ReconcileResult]:
    """Continue the rollout without the controller, which would write each pass to a file."""
    *_, last = laptop.home.replay(simulated.NAME, 2)
    spec, status, clients = last.spec, last.decision.status, laptop.world.clients
    for _ in range(polls):
        laptop.pass_time(POLL)
        windows = clients.evidence.windows(simulated.NAME, build_queries(spec, status))
        seen = Observation(now=laptop.now, serving=last.seen.serving, windows=tuple(windows))
        decision = decide(spec, status, seen)
        yield ReconcileResult(spec=spec, before=status, seen=seen, decision=decision)
        status = decision.status
        assert status.on_trial, status.message


def record(laptop: Any, polls: int) -> dict[str, Any]:
    """Store the passes as the recorder does, and return the size of the record."""
    objects, encoder = laptop.home.objects, journal.JournalEncoder()
    run = objects.get(ROLLOUT_RUN, "default", f"{simulated.NAME}-2")
    shown, lines, last_line = run["status"], [], b""
    pages = [{key: shown[key] for key in ("journal", "journalSince", "journalUntil")}]
    for number, one in enumerate(simulate(laptop, polls), start=1):
        at = format_micro_timestamp(one.seen.now)
        entry = encoder.line(one.spec, one.before, one.seen, one.after, at)
        shown["decisions"] += [decision for _, decision in pending_writes(one).decisions]
        if entry.begins:
            pages.append({"journal": "", "journalSince": at})
            last_line = b""
        lines.append(entry.text)
        if number % POLLS_PER_WRITE == 0 or number == polls:
            text = journal.append_block(pages[-1]["journal"], journal.compress(lines, last_line))
            pages[-1] |= {"journal": text, "journalUntil": at}
            lines, last_line, encoder.is_full = [], entry.text, journal.is_full(text)
    kept = list(enumerate(pages[:-1], start=1))[-journal.MOST_PAGES :]
    for number, status in kept:
        page = objects.create(ROLLOUT_RUN, journal_page_object(run, number))
        objects.replace_status(ROLLOUT_RUN, page | {"status": status})
    shown |= pages[-1] | {"checkpoint": dump_checkpoint(one.after)}
    shown["pages"] = [{"number": number, "since": page["journalSince"]} for number, page in kept]
    objects.replace_status(ROLLOUT_RUN, run)
    body = laptop.home.rollouts.find(simulated.NAME)
    objects.replace_status(MODEL_DEPLOYMENT, body | {"status": one.view.to_dict(body)})
    return {"polls": polls, "pages": len(kept) + 1}


def measure(home: Path) -> dict[str, float]:
    """Start `sluice console`, and time several requests for the screen."""
    with run_console(["--home", str(home)]) as (client, pid):
        times = [request(client, rollouts.ADDRESS, pid) for _ in range(REQUESTS)]
    page = times[-1][2]
    assert page.count("Evidence of harm") == len(GATES), "the screen is incomplete"
    return {
        "first_seconds": times[0][0],
        "first_cpu_seconds": times[0][1],
        "seconds": median(one[0] for one in times[1:]),
        "cpu_seconds": median(one[1] for one in times[1:]),
        "slowest_cpu_seconds": max(one[1] for one in times),
        "page_bytes": len(page.encode()),
    }


def request(client: httpx.Client, address: str, pid: int) -> tuple[float, float, str]:
    """Return the seconds and the console's CPU seconds for a page, and its text."""
    began, cpu = time.perf_counter(), read_cpu(pid)
    text = client.get(address).raise_for_status().text
    return time.perf_counter() - began, read_cpu(pid) - cpu, text


if __name__ == "__main__":
    sys.exit(main())
