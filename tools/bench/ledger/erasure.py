"""Erase 1,000 subjects from a million predictions, and search the stored bytes for traces.

Run `python tools/bench/ledger/erasure.py [--quick] [--predictions N] [--subjects N]`.

Each user has 20 requests of one row, spread over the whole ledger. One request in 21 also has a
label, an event, a review row that quotes the user, and logged features. SQLite is erased as by
`sluice erase`, including the rewrite of the file, while a writer has the file open. PostgreSQL is
erased through the service, and then dumped with pg_dump.

The search uses none of the ledger's code. It looks for each subject, its digests and its request
IDs, as text, hexadecimal and binary. As a control, it must find the requests of as many other
users. Writes build/bench/ledger_erasure.json, and exits with 1 if a claim does not hold.
"""

import argparse
import hashlib
import json
import resource
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable
from contextlib import closing
from pathlib import Path
from typing import Any

import numpy as np
from sluice.services.erasure.ledger import split_subjects
from sluice.services.erasure.procedure import erase
from sluice.services.erasure.receipt import Erasure
from sluice.services.installation.target import Target
from sluice_ledger.interface import Ledger
from sluice_ledger.sqlite.store import SqliteLedger

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.ledger import postgres_server, rows  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.service import service  # type: ignore[import-not-found]  # noqa: E402

REQUESTS_PER_USER = 20
BATCH = 5_000
FOLLOWED_EVERY = 21


def digest(text: str) -> str:
    """Return the SHA-256 digest in hexadecimal."""
    return hashlib.sha256(text.encode()).hexdigest()


def name_user(number: int) -> str:
    """Return a user's ID."""
    return f"{digest(f'user {number}')[:12]}@example.com"


def name_request(number: int) -> str:
    """Return a random ID, which is the worst case for an index."""
    return digest(f"request {number}")[:32]


def fill(ledger: Ledger, predictions: int, numbers: Iterable[int] = ()) -> None:
    """Write all requests, or only some."""
    users = [name_user(one) for one in range(predictions // REQUESTS_PER_USER)]
    digests, wanted = list(map(digest, users)), list(numbers) or range(predictions)
    for start in range(0, len(wanted), BATCH):
        batch = {n: (name_request(n), n % len(users)) for n in wanted[start : start + BATCH]}
        ledger.append_predictions(rows.answered(r, subject=digests[u]) for r, u in batch.values())
        some = [(r, users[u]) for n, (r, u) in batch.items() if not n % FOLLOWED_EVERY]
        ledger.append_reviews(rows.queued(r, inputs=json.dumps({"email": u})) for r, u in some)
        ledger.append_labels(rows.truth(r) for r, _ in some)
        ledger.append_events(rows.happened(f"e{r}", r) for r, _ in some)
        ledger.append_served(rows.served(r, keys=[u]) for r, u in some)


def count_occurrences(content: bytes, needles: Collection[bytes]) -> Counter[bytes]:
    """Count byte strings of at least 8 bytes, at every offset."""
    by_prefix = defaultdict(list)
    for one in needles:
        by_prefix[one[:8]].append(one)
    odd, shift = np.uint64(0x9E3779B97F4A7C15), np.uint64(38)
    sieve = np.zeros(1 << 26, bool)
    sieve[np.frombuffer(b"".join(by_prefix), np.uint64) * odd >> shift] = True
    found = Counter[bytes]()
    for offset in range(8):
        words = np.frombuffer(content, np.uint64, (len(content) - offset) // 8, offset)
        for place in (np.flatnonzero(sieve[words * odd >> shift]) * 8 + offset).tolist():
            candidates = by_prefix.get(content[place : place + 8], ())
            found.update(one for one in candidates if content.startswith(one, place))
    return found


def list_requests(users: range, predictions: int) -> list[int]:
    """Return the numbers of the requests of some users."""
    return [n for u in users for n in range(u, predictions, predictions // REQUESTS_PER_USER)]


def search(content: bytes, key: bytes, given: argparse.Namespace) -> dict[str, int]:
    """Return the number of traces, and of the control requests that were not found."""
    names = [name_user(one) for one in range(given.subjects)]
    hashed = [bytes.fromhex(one)[:16] for n in names for one in (digest(n), digest(digest(n)))]
    keyed = [hashlib.blake2b(one, key=key, digest_size=16).digest() for one in hashed]
    erased, control = (
        {name_request(n).encode() for n in list_requests(users, given.predictions)}
        for users in (range(given.subjects), range(given.subjects, 2 * given.subjects))
    )
    traces = {*map(str.encode, names), *hashed, *(one.hex().encode() for one in hashed), *erased}
    listed = {*keyed, *(one.hex().encode() for one in keyed)}
    found = count_occurrences(content, traces | listed | control)
    # Each keyed digest is on the erasure list, and must be nowhere else.
    extra = abs(sum(found[one] for one in listed) - len(keyed))
    return {
        "traces": sum(found[one] for one in traces) + extra,
        "missing": sum(not found[one] for one in control),
        "bytes": len(content),
    }


def measure(
    ledger: Ledger,
    run: Callable[[list[str]], int],
    read: Callable[[], bytes],
    given: argparse.Namespace,
) -> dict[str, Any]:
    """Fill a ledger, erase the subjects, send their records again, and search what is stored."""
    fill(ledger, given.predictions)
    before = ledger.arm_outcomes("churn", "churn-a", 0)
    begun = time.monotonic()
    removed = run([name_user(one) for one in range(given.subjects)])
    seconds = time.monotonic() - begun
    fill(ledger, given.predictions, list_requests(range(given.subjects), given.predictions))
    (key,) = ledger.read_erasures().digests
    return {
        "seconds": seconds,
        "removed": removed,
        "same_counts": ledger.arm_outcomes("churn", "churn-a", 0) == before,
        **search(read(), key, given),
    }


def measure_sqlite(folder: Path, given: argparse.Namespace) -> dict[str, Any]:
    """Measure a local installation, and search every file of its state directory."""
    home = folder / "home"

    def run(subjects: list[str]) -> int:
        receipt = erase(
            Erasure(target=Target(home=home), subjects=subjects, workspace=folder / "w")
        )
        return sum(one.counts.get("predictions", 0) for one in receipt.stores)

    def read() -> bytes:
        # Closing a file would release this process's SQLite locks on it.
        files = [str(one) for one in home.rglob("*") if one.is_file()]
        return subprocess.run(["cat", *files], check=True, capture_output=True).stdout

    with SqliteLedger(home / "ledger.db") as ledger:
        return measure(ledger, run, read, given)


def measure_postgres(folder: Path, given: argparse.Namespace) -> dict[str, Any]:
    """Measure the service, and search a dump of its database."""
    with postgres_server.postgres(shared_buffers="512MB") as server:
        url = server.database()
        dump = [postgres_server.programs() / "pg_dump", url.replace("+psycopg", "")]
        with service(url, folder) as address, closing(address.ledger()) as ledger:

            def run(subjects: list[str]) -> int:
                reports = (ledger.erase_subjects(part) for _, part in split_subjects(subjects))
                return sum(one.counts["predictions"] for one in reports)

            def read() -> bytes:
                return subprocess.run(dump, check=True, capture_output=True).stdout

            return measure(ledger, run, read, given)


def main() -> int:
    """Run the benchmark on both databases."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="smoke test with little data")
    parser.add_argument("--predictions", type=int)
    parser.add_argument("--subjects", type=int)
    given = parser.parse_args()
    given.predictions = given.predictions or (4_000 if given.quick else 1_000_000)
    given.subjects = given.subjects or (20 if given.quick else 1_000)
    if given.predictions % REQUESTS_PER_USER or given.predictions < 40 * given.subjects:
        parser.error("--predictions must be a multiple of 20, and at least 40 per subject")
    results, claims = [], {}
    for name, run in (("SQLite", measure_sqlite), ("PostgreSQL", measure_postgres)):
        with tempfile.TemporaryDirectory(prefix="sluice-bench-") as folder:
            results.append(one := {"backend": name, **run(Path(folder), given)})
        erased = f"{name}: {given.subjects:,} subjects erased from {given.predictions:,}"
        claims[f"{erased} predictions in {one['seconds']:.1f} s, with the same gate counts"] = (
            one["removed"] == given.subjects * REQUESTS_PER_USER and one["same_counts"]
        )
        place = "files" if name == "SQLite" else "dump"
        searched = f"{name}: {one['traces']} traces in {one['bytes'] / 1e6:.0f} MB of {place}"
        claims[f"{searched}, after their records were sent again, at most 0"] = not (
            one["traces"] or one["missing"]
        )
    for claim, holds in claims.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    record = {
        "name": "ledger_erasure",
        "quick": given.quick,
        "cpu_seconds": sum(one.ru_utime + one.ru_stime for one in usages),
        "rows": results,
        "claims": [{"claim": claim, "holds": holds} for claim, holds in claims.items()],
    }
    path = ROOT / "build" / "bench" / "ledger_erasure.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(claims.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
