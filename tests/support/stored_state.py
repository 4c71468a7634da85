"""What `tools/record_state.py` and the tests of its archives share. Both releases run this code."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import sluice
from sluice.services.labels.incremental import run
from sluice_components.environment import digest_json
from sluice_core.api.v1alpha1 import Metric
from sluice_core.tally import ModelObjective
from sluice_core.types import ModelComparison
from sluice_ledger.audit import AuditQuery, list_entries
from sluice_ledger.batch import digest_user
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.local_mode.controller import Controller

from support.ledger.queries import build_queries
from support.ledger.rows import answered, truth
from support.local.audited import AuditedLaptop
from support.local.simulated import revision_name

NOW = datetime(2027, 1, 4, 12, tzinfo=UTC)
"""When the ledgers were read."""
DOCUMENT = DocumentKey(kind=DocumentKind.STATE, deployment="churn", name="churn-a")


def read_clock() -> float:
    return NOW.timestamp()


def read_date() -> date:
    return NOW.date()


def read_ledger(ledger: Any) -> dict[str, Any]:
    """Return the result of every query and reader as JSON values."""
    found = {one.path: ledger.query(one) for one in build_queries()} | {
        "predictions": ledger.read_predictions("churn", 0),
        "labelled": ledger.read_labelled("churn", "churn-a", 0),
        "summaries": ledger.read_summaries("churn", "churn-a", 0),
        "reviews": ledger.read_reviews("churn", 0, labelled=True),
        "served": ledger.read_served("churn", "churn-a", 0),
        "recording": ledger.read_recording("churn"),
        "inputs": ledger.read_inputs("churn", 0),
        "document": ledger.get_document(DOCUMENT),
        "erasures": ledger.read_erasures(),
    }
    plain = {name: asdict(one) for name, one in found.items()}
    plain["audit"] = [asdict(one) for one in list_entries(ledger, AuditQuery(limit=3))]
    return _to_plain(plain)


def _to_plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {str(key): _to_plain(one) for key, one in value.items() if key != "location"}
    if isinstance(value, list | tuple | set | frozenset):
        return list(map(_to_plain, value if isinstance(value, list | tuple) else sorted(value)))
    return value if isinstance(value, int | float | None) else str(value)


def list_losses(stored: Any, found: Any, path: str = "") -> Iterator[str]:
    """Yield the stored values that were not found. A later release may add fields."""
    if isinstance(stored, dict) and isinstance(found, dict):
        for name, one in stored.items():
            yield from list_losses(one, found.get(name), f"{path}.{name}")
    elif isinstance(stored, list) and isinstance(found, list) and len(stored) == len(found):
        for one, other in zip(stored, found, strict=True):
            yield from list_losses(one, other, path)
    elif stored != found:
        yield f"{path}: {found!r} instead of {stored!r}"


def import_labels(home: Path) -> list[sluice.Submission]:
    """Import from a database and a folder. Their keys do not depend on where `home` is."""

    def digest(value: object) -> str:
        return digest_json(json.loads(json.dumps(value).replace(str(home.resolve()), "/home")))

    client = sluice.Client(home=home)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run, "digest_json", digest)
        return [
            client.import_labels(home / "warehouse.db", query="outcome", watermark="changed_at"),
            client.import_labels(home / "exports", watermark="changed_at"),
        ]


class LabelledLaptop(AuditedLaptop):
    """Judges quality on the labels in its own ledger."""

    def restart(self) -> None:
        source = LedgerEvidence(lambda: self._open_ledger(""))
        objective = ModelObjective(goal="classify", positive="1")
        comparison = ModelComparison(
            task="Classification", segments=("group",), objective=objective
        )
        sources = dict.fromkeys(Metric, self.world) | dict.fromkeys(source.METRICS, source)
        clients = replace(
            self.world.clients,
            evidence=EvidenceByMetric(sources),
            compare_models=lambda *_: comparison,
        )
        self.controller = Controller(
            self.home, clients, self.hear, lambda: self.seconds, open_ledger=self._open_ledger
        )

    def label_pairs(self, rows: range, stable: str, candidate: str, errors: float) -> None:
        """Add pairs in which stable is wrong in 30% of the rows, and the candidate in `errors`."""
        random, names = np.random.default_rng(rows.start), (stable, candidate)
        labels, draws = random.integers(2, size=len(rows)), random.random(len(rows))
        with self._open_ledger("") as ledger:
            ledger.append_predictions(
                answered(
                    f"r{row}",
                    revision_name(name),
                    str(labels[place] ^ (draws[place] < share)),
                    mirrored=name == candidate,
                    at=self.now.timestamp(),
                    subject=digest_user(f"user{row // 2}"),
                    segments={f"{revision_name(candidate)}/group": "abc"[row % 3]},
                )
                for name, share in zip(names, (0.3, errors), strict=True)
                for place, row in enumerate(rows)
            )
            ledger.append_labels(truth(f"r{n}", str(labels[n - rows.start])) for n in rows)


@contextmanager
def open_sqlite(home: Path, ago: timedelta = timedelta(0)) -> Iterator[SqliteLedger]:
    with SqliteLedger(home / "ledger.db", (NOW - ago).timestamp) as ledger:
        yield ledger
