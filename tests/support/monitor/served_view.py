"""A view with a source file and an online store, whose lookups are logged as a server logs them."""

from collections.abc import Sequence
from pathlib import Path
from uuid import uuid4

import pyarrow.parquet as pq
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import ViewSpec
from sluice_features.online import open_store
from sluice_ledger.served_rows import ServedRow
from sluice_package.logged_features import LoggedFill, LoggedLookup, LoggedRow, LoggedViews
from sluice_package.schema import Column
from sluice_package.views import PackagedView, PackagedViews

from support.features.oracle import Record, to_table

FILE = "payments.parquet"


class ServedView:
    """A view of the oracle's events."""

    def __init__(self, folder: Path, spec: ViewSpec) -> None:
        self.folder, self.spec = folder, spec
        self.store = open_store(f"sqlite:///{folder / 'features.db'}")
        self.packaged = PackagedView(
            name=spec.name,
            digest=spec.digest,
            spec=spec.model_dump(mode="json"),
            source={"path": FILE},
            features=tuple(spec.features),
        )

    def describe(self, *personal: str) -> str:
        """Return the ledger's `views` document."""
        keys = (Column(name="customer", type="integer"),)
        views = PackagedViews(views=(self.packaged,), keys=keys)
        return LoggedViews(views=views, personal=frozenset(personal)).model_dump_json()

    def write(self, events: Sequence[Record]) -> None:
        pq.write_table(to_table(events, self.spec.types), self.folder / FILE)

    def fill(self, events: Sequence[Record], as_of: int) -> None:
        self.write(events)
        view = OnlineView(spec=self.spec, source=Source(path=FILE), base=str(self.folder))
        fill_view(self.store, view, as_of)

    def look_up(self, rows: Sequence[Record]) -> list[LoggedRow]:
        keys = [row["customer"] for row in rows]
        found = self.store.read(self.spec, {"customer": keys}, [row["at"] for row in rows])
        fill = LoggedFill.model_validate(found.status)
        lookups = (
            LoggedLookup(
                at=found.times[place],
                fill=fill,
                found=found.found[place],
                values={name: cells[place] for name, cells in found.columns.items()},
            )
            for place in range(len(rows))
        )
        return [
            LoggedRow(keys={"customer": key}, views={self.spec.name: lookup})
            for key, lookup in zip(keys, lookups, strict=True)
        ]


def to_served(rows: Sequence[LoggedRow], deployment: str, revision: str) -> list[ServedRow]:
    about = {"request_id": uuid4().hex, "deployment": deployment, "revision": revision}
    return [ServedRow(row=n, body=one.model_dump_json(), **about) for n, one in enumerate(rows)]
