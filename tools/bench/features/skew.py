"""Measure whether the skew check tells lag from wrong values, and rolls back only the latter.

One part runs the real fill, store and recomputation on seeded events, some of which reach
the source after the fill. The other runs two canaries on a local installation with the
default guardrails: one whose store lags, and one whose store is wrong for 5% of the customers.
`judge/feature_skew.py` measures the error rates of the gate.
"""

import argparse
import random
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import compress
from pathlib import Path
from tempfile import TemporaryDirectory

from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_monitor.skew.classify import find_worst
from sluice_monitor.skew.offline_view import CheckedLookup, OfflineView

sys.path.insert(0, str(Path(__file__).parent))
sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from support.features import oracle  # type: ignore[import-not-found]
from support.local.skewed_store import SkewedStore  # type: ignore[import-not-found]
from support.local.world import laptop_in  # type: ignore[import-not-found]
from support.monitor.served_view import FILE, ServedView  # type: ignore[import-not-found]
from view_claims import report

KEYS, ROWS, AS_OF = 500, 2000, oracle.START + 3 * oracle.DAY
FAULT, LIMIT_ROWS = 0.05, 2000
LATE_SHARES = (0, 0.001, 0.02)
"""The share of the events before a fill that reach the source after it."""
Claim = tuple[str, bool]


def classify(seed: int, late_share: float) -> tuple[Counter[str], Counter[str]]:
    """Return the verdicts on a healthy store, and on rows in which a sum is then raised by 10%."""
    rng, events = random.Random(seed), oracle.generate(seed, events=20 * KEYS, keys=KEYS).events
    spec = oracle.make_spec() if seed % 2 else oracle.make_spec(known_at=None)
    with TemporaryDirectory() as folder, closing(DuckDbSession()) as session:
        view = ServedView(Path(folder), spec)
        view.fill([one for one in events if rng.random() >= late_share], AS_OF)
        asked = [
            {"customer": rng.randrange(KEYS), "at": AS_OF + rng.randrange(6 * oracle.HOUR)}
            for _ in range(ROWS)
        ]
        lookups = [((one.keys["customer"],), one.views[spec.name]) for one in view.look_up(asked)]
        view.store.close()
        view.write(events)
        located = OnlineView(spec=spec, source=Source(path=FILE), base=folder)
        offline = OfflineView(session, located)
        healthy = offline.check(lookups)
        is_faulty = [rng.random() < FAULT and bool(one.values["spent_2d"]) for _, one in lookups]
        for _, lookup in compress(lookups, is_faulty):
            lookup.values["spent_2d"] *= 1.1
        faulty = compress(offline.check(lookups), is_faulty)
    return count_verdicts(healthy), count_verdicts(faulty)


def count_verdicts(rows: Iterable[CheckedLookup]) -> Counter[str]:
    """Count rows by their worst verdict."""
    return Counter(find_worst(one.verdicts.values()) for one in rows)


def measure_verdicts(trials: int) -> Iterator[Claim]:
    """Classify rows for each share of late events."""
    for late in LATE_SHARES:
        began, found = time.process_time(), [classify(seed, late) for seed in range(trials)]
        correct, faulty = (sum(one, Counter[str]()) for one in zip(*found, strict=True))
        total, seconds = correct.total(), (time.process_time() - began) / trials
        text = (
            f"{late:.1%} of events late, {trials} fills: of {total:,} rows of a healthy store,"
            f" {correct['lag'] / total:.0%} lag, {correct['unknown']} are unknown and"
            f" {correct['wrong']} wrong, at most 0; {faulty['wrong'] / faulty.total():.1%} of"
            f" {faulty.total():,} faulty rows are wrong; {seconds:.1f} CPU s per trial"
        )
        yield text, not correct["wrong"]


def measure_rollouts() -> Iterator[Claim]:
    """Run a lagging canary, and then a faulty one."""
    with TemporaryDirectory() as folder, laptop_in(Path(folder), in_process=True) as laptop:
        store = SkewedStore(laptop)
        store.deploy_first()
        lagging = store.start_canary(hours=36, wrong_share=0)
        store.add_events(500)

        def is_checked() -> bool:
            found = store.count(lagging)
            return bool(found.last_logged - found.waiting >= LIMIT_ROWS)

        store.send_until(is_checked, every=0.05, within=300)
        found, phase = store.count(lagging), laptop.view()["phase"]
        text = (
            f"real processes, a lagging store: {found.lag} of"
            f" {found.last_logged - found.waiting:,} rows lag and {found.wrong} are wrong, at most"
            f" 0; the rollout is {phase}"
        )
        yield text, found.lag > 0 and not found.wrong and phase == "Progressing"
        laptop.rest()
        faulty, began = store.start_canary(hours=48, wrong_share=FAULT), time.monotonic()
        store.send_until(lambda: laptop.view()["phase"] != "Progressing", every=0.25, within=300)
        seconds, message = time.monotonic() - began, laptop.until_phase("RolledBack")["message"]
        rows = store.count(faulty).last_logged
        text = (
            f"real processes, {FAULT:.0%} of keys wrong: rolled back after {rows:,} logged rows"
            f" and {seconds:.0f} s, at most {LIMIT_ROWS:,} rows"
        )
        yield text, rows <= LIMIT_ROWS and "Gate skew" in message


def main() -> int:
    """Run both parts. Return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=10, help="fills per share of late events")
    parser.add_argument("--quick", action="store_true", help="two fills, and no real processes")
    given = parser.parse_args()
    claims = [] if given.quick else list(measure_rollouts())
    claims += measure_verdicts(2 if given.quick else given.trials)
    return report("features-skew", [], claims)


if __name__ == "__main__":
    sys.exit(main())
