"""Check that killing leaders causes no wrong weight: `tools/bench/controller/kill.py [--quick]`.

Real operator processes run against a real API server. Each lease has its own namespace, where
simulated users keep changing their deployments: good and bad versions, aborts, and new versions or
reverts in mid-rollout. Each run sends SIGKILL to a leader at a random time, in half of the runs
just after it wrote a status that moves traffic. A new process or a standby takes over. In a quarter
of the runs, the leader is frozen until a standby leads, and is then resumed.

The API server's log of ModelDeployments, Models and Experiments is then checked in version order:
no revision has more weight than the preceding status allows, no step is taken without its verdict,
no bad version is promoted, and every rollout finishes.

Prints the seed, runs and violations, and writes build/bench/kill.json. Exits with 1 if there is a
violation.
"""

import argparse
import json
import random
import statistics
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from child import SUPPORT
from rest import client_of
from rig import Rig, rig
from sluice_subject import Sluice
from support.kube.control_plane_namespace import make  # type: ignore[import-not-found]
from support.operator.rig_judgement import JUDGED, Journal  # type: ignore[import-not-found]
from user import User
from victim import Victim
from watcher import Watcher

RESULTS = SUPPORT.parents[1] / "build" / "bench"
STEPS = tuple(
    step
    for weight in (10, 50)
    for step in (
        {"setWeight": weight},
        {"analysis": {"gates": ["slo"], "minDuration": "1s", "maxDuration": "10m"}},
    )
)
GATES = (
    {"name": "errors", "metric": "ErrorRate", "comparison": "Relative", "margin": "2"},
    {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.02"},
)


def main() -> int:
    """Kill leaders, then check, print and save the results. Return 1 if there is a violation."""
    options = parsed()
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="sluice-kill-") as scratch:
        folder = options.keep or Path(scratch)
        with rig(_subject("bench", options.version), folder, scrape_seconds=1.0) as made:
            result = killed(made, options)
    record = {"name": "kill", "seed": options.seed, "version": options.version} | result
    record["seconds"] = round(time.monotonic() - began)
    RESULTS.mkdir(parents=True, exist_ok=True)
    target = RESULTS / "kill.json"
    target.write_text(json.dumps(record, indent=2) + "\n")
    show(record)
    print(f"written to {target.relative_to(RESULTS.parents[1])}")
    return 1 if record["wrong"] or record["restless"] or record["troubles"] else 0


def parsed() -> argparse.Namespace:
    """Parse the command-line options."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, help="number of runs (default: 200; quick: 8)")
    parser.add_argument("--leases", type=int, help="concurrent leases (default: 8; quick: 2)")
    parser.add_argument("--deployments", type=int, default=4, help="deployments per lease")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--version", choices=("2.6.0", "2.10.2"), default="2.6.0", help="simulated Seldon version"
    )
    parser.add_argument("--quick", action="store_true", help="smoke test with few runs")
    parser.add_argument("--keep", type=Path, help="keep the logs in this folder")
    given = parser.parse_args()
    given.runs = given.runs or (8 if given.quick else 200)
    given.leases = given.leases or (2 if given.quick else 8)
    return given


def killed(made: Rig, options: argparse.Namespace) -> dict[str, object]:
    """Perform all runs and check them against the API server's log."""
    journal = Journal()
    watchers = [Watcher(client_of(made.plane.kubeconfig), kind, journal.hear) for kind in JUDGED]
    victims = [_victim(made, journal, options, number) for number in range(options.leases)]
    each = -(-options.runs // options.leases)
    try:
        troubles = _all_go(victims, each)
    finally:
        for watcher in watchers:
            watcher.close()
    troubles += [str(watcher.broken) for watcher in watchers if watcher.broken]
    return judged(victims, journal) | {"troubles": troubles}


def _subject(namespace: str, version: str) -> Sluice:
    return Sluice(
        namespace=namespace,
        poll_seconds=1.0,
        load_seconds=0.2,
        steps=STEPS,
        gates=GATES,
        bake="3s",
        version=version,
    )


def _victim(made: Rig, journal: Journal, options: argparse.Namespace, number: int) -> Victim:
    subject = _subject(f"kill-{number}", options.version)
    make(made.client, subject.namespace)
    seeds = random.Random(f"{options.seed}-{number}")
    users = [
        User(
            subject=subject,
            name=f"m{number}-{one}",
            client=made.client,
            order=made.order,
            chance=random.Random(seeds.random()),
        )
        for one in range(options.deployments)
    ]
    return Victim(
        rig=made,
        subject=replace(subject, log=f"{subject.namespace}-"),
        journal=journal,
        users=users,
        chance=seeds,
    )


def _all_go(victims: Sequence[Victim], runs: int) -> list[str]:
    """Run each lease in its own thread, which lives as long as its processes."""
    troubles: list[str] = []

    def go(victim: Victim) -> None:
        try:
            victim.go(runs)
        except Exception as error:  # noqa: BLE001 - reported at the end, as a result
            troubles.append(f"{victim.subject.namespace}: {error!r}")
        finally:
            victim.close()

    threads = [threading.Thread(target=go, args=(victim,)) for victim in victims]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return troubles


def judged(victims: Sequence[Victim], journal: Journal) -> dict[str, object]:
    """Return a summary of the runs, with all violations."""
    runs = [run for victim in victims for run in victim.runs]
    users = [(victim.subject.namespace, user) for victim in victims for user in victim.users]
    wrong = [words for place, u in users for words in journal.wrong((place, u.name), u.bad_uris)]
    return {
        "runs": len(runs),
        "kinds": dict(Counter(run.kind for run in runs)),
        "aimed": sum(run.aimed for run in runs),
        **_gone([run.gone_seconds for run in runs]),
        "stories": dict(Counter(story for _, user in users for story in user.told)),
        "judged": journal.counted(),
        "wrong": wrong,
        "restless": [words for victim in victims for words in victim.restless],
        "each": [asdict(run) for run in runs],
    }


def _gone(seconds: Sequence[float]) -> dict[str, float]:
    """Summarize the time from a kill to the next leader. The result is empty without kills."""
    if not seconds:
        return {}
    return {
        "gone_median_seconds": round(statistics.median(seconds), 1),
        "gone_max_seconds": round(max(seconds), 1),
    }


def show(record: dict[str, object]) -> None:
    """Print the results."""
    for name, value in record.items():
        if name != "each":
            print(f"{name}: {value}")


if __name__ == "__main__":
    sys.exit(main())
