"""Canaries of a model with a view, on a local installation whose store may have wrong values."""

import random
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx
import pyarrow.csv
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import ViewSpec
from sluice_features.online import find_store_url, open_store
from sluice_ledger.queries import SkewOutcomesQuery
from sluice_ledger.url import open_ledger

from support.eventually import eventually
from support.features.online import fill_from_events
from support.features.oracle import Record, to_table
from support.local.world import IMMEDIATE, NAME, WATCHED_HALF, Laptop, is_analysing_half
from support.models.view_packages import DEBTS, HOUR, change_window, debt_package

CUSTOMERS, REQUEST_ROWS = 2000, 20
_FIXED = {"age": ("INT64", 40), "region": ("BYTES", "north"), "member": ("BOOL", True)}


class SkewedStore:
    """The source of the view, its online store, and clients that look up random customers."""

    def __init__(self, laptop: Laptop, seed: int = 0) -> None:
        self.laptop, self._rng = laptop, random.Random(seed)
        self._url = find_store_url({}, laptop.home.root)
        self._events: list[Record] = []
        self.add_events(3 * CUSTOMERS)

    def add_events(self, count: int) -> None:
        """Append events from the last 20 hours to the source, in no particular order."""
        now, rng = time.time_ns() // 1000, self._rng
        self._events += (
            {
                "customer_id": rng.randrange(CUSTOMERS),
                "at": now - rng.randrange(20 * HOUR),
                "owed": float(rng.randrange(9000)),
            }
            for _ in range(count)
        )
        partial = self.laptop.folder / "debts.partial"
        pyarrow.csv.write_csv(to_table(self._events, DEBTS.types), partial)
        partial.replace(self.laptop.folder / "debts.csv")

    def deploy_first(self) -> None:
        self.laptop.apply(self._prepare(DEBTS, wrong_share=0), strategy=IMMEDIATE)
        self.laptop.until_phase("Healthy")

    def start_canary(self, hours: int, wrong_share: float) -> str:
        """Roll out the model with another window, without any gate on skew in its spec."""
        revision = self.laptop.apply(
            self._prepare(change_window(hours), wrong_share), **WATCHED_HALF
        )
        self.laptop.until(lambda seen: is_analysing_half(seen) and seen["candidate"] == revision)
        return revision

    def send_until(self, is_done: Callable[[], object], every: float, within: float) -> None:
        """Send one request after another."""
        with httpx.Client(trust_env=False, timeout=30) as client:

            def send() -> object:
                client.post(self.laptop.url(), json=self._build_request()).raise_for_status()
                return is_done()

            eventually(send, within, every=every)

    def count(self, revision: str):
        with closing(open_ledger(self.laptop.home.ledger_url)) as ledger:
            return ledger.query(SkewOutcomesQuery(deployment=NAME, revision=revision, cursor=0))

    def _prepare(self, spec: ViewSpec, wrong_share: float) -> Path:
        """Fill the view and return a package. A faulty fill doubles the amounts of some keys."""
        view = OnlineView(spec=spec, source=Source(path="debts.csv"), base=str(self.laptop.folder))
        with open_store(self._url) as store:
            status = fill_view(store, view)
            assert status is not None
            if wrong_share:
                faulty = [
                    one | {"owed": one["owed"] * 2}
                    if one["customer_id"] < wrong_share * CUSTOMERS
                    else one
                    for one in self._events
                ]
                origin = status.model_dump(include={"source", "base", "snapshot"})
                fill_from_events(store, spec, faulty, status.as_of, **origin)
        folder = self.laptop.folder / "packages" / spec.digest[-12:]
        folder.mkdir(parents=True)
        debt_package(folder, spec=spec)
        return folder

    def _build_request(self) -> dict[str, Any]:
        columns = {name: (kind, [cell] * REQUEST_ROWS) for name, (kind, cell) in _FIXED.items()}
        columns["customer"] = "INT64", self._rng.sample(range(CUSTOMERS), REQUEST_ROWS)
        inputs = [
            {"name": name, "shape": [REQUEST_ROWS], "datatype": kind, "data": data}
            for name, (kind, data) in columns.items()
        ]
        return {"inputs": inputs}
