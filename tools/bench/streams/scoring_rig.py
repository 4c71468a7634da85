"""What the benchmarks of stream scoring share: a model, its servers, ledgers and a report."""

import json
import os
import sys
import uuid
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
from sklearn.ensemble import HistGradientBoostingClassifier
from sluice_components.compile import compile_model
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.eventually import eventually  # type: ignore[import-not-found]  # noqa: E402
from support.kafka.broker import Record  # type: ignore[import-not-found]  # noqa: E402
from support.kafka.cluster import run_cluster  # type: ignore[import-not-found]  # noqa: E402
from support.kafka.server import shared_broker  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.postgres_server import postgres  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.service import ServiceProcess, token_of  # type: ignore[import-not-found]  # noqa: E402
from support.models.packages import write_model  # type: ignore[import-not-found]  # noqa: E402
from support.serving.process import Server  # type: ignore[import-not-found]  # noqa: E402
from support.streams.home import CANDIDATE, STABLE, StreamHome, create_stream  # type: ignore[import-not-found]  # noqa: E402

__all__ = ["CANDIDATE", "STABLE", "create_stream", "eventually", "run_cluster", "shared_broker"]

NAMES = [f"x{number}" for number in range(10)]
USERS = 10_000
_ROWS = np.random.default_rng(0).normal(size=(5003, len(NAMES))).round(4)
_TAILS = [json.dumps(dict(zip(NAMES, row, strict=True)))[1:].encode() for row in _ROWS.tolist()]


def list_events(first: int, end: int) -> Iterator[Any]:
    """Yield records with a key, an ID, a user and ten numbers."""
    for number in range(first, end):
        head = b'{"id": "order-%d", "user": "user-%d", ' % (number, number % USERS)
        yield Record(head + _TAILS[number % len(_TAILS)], b"%d" % number)


class Rig(ExitStack):
    """Starts processes, and stops them when the block ends."""

    def __init__(self) -> None:
        """Train and compile 100 boosted trees."""
        super().__init__()
        os.environ.update(OMP_NUM_THREADS="1", SLUICE_LEDGER_TOKEN=token_of("all"))
        self.folder = Path(self.enter_context(TemporaryDirectory(prefix="sluice-streams-")))
        self.package = self.folder / "package"
        frame = pd.DataFrame(_ROWS, columns=NAMES)
        target = (np.sin(_ROWS).sum(axis=1) + _ROWS[:, 0] * _ROWS[:, 1] > 0).astype(int)
        self.model = HistGradientBoostingClassifier(random_state=0).fit(frame, target)
        columns = tuple(Column(name=name, type=ColumnType.FLOAT) for name in NAMES)
        contract = Contract(input=Schema(columns=columns), target="late", classes=("0", "1"))
        write_model(self.package, self.model)
        if reason := compile_model(self.model, contract, frame[:500], self.package).reason:
            raise SystemExit(reason)
        profile = profile_frame(frame.assign(late=target), contract.profiled)
        self._digest = seal(
            self.package, contract=contract, profile=profile, lineage={}, metrics={}, card=""
        )

    def start_ledger(self) -> tuple[Any, Any]:
        """Return the ledger service and its PostgreSQL server."""
        database = self.enter_context(postgres(shared_buffers="256MB"))
        service = ServiceProcess(database=database.database(), folder=self.folder)
        self.callback(service.kill)
        service.start()
        return service, database

    def start_server(self, revision: str, ledger: str = "") -> Any:
        """Start a model server. With a ledger, it also summarizes its traffic for the monitor."""
        folder = self.folder / uuid.uuid4().hex
        server = Server(
            folder=folder,
            package=self.package,
            digest=self._digest,
            revision=revision,
            ledger=ledger,
            spool=str(folder / "spool") if ledger else "",
            is_forked=False,
        )
        self.callback(server.start().stop)
        return server.wait_ready()

    def start_scorer(self, servers: list[Any], ledger: str = "", namespace: str = "") -> Any:
        """Start a stream process, which idles until `apply` gives it a stream."""
        folder = self.folder / uuid.uuid4().hex
        home = self.enter_context(closing(StreamHome(folder, namespace or folder.name, ledger)))
        for server in servers:
            home.add_server(server.revision, server.http)
        home.start()
        eventually(home.is_listening, every=0.1)
        return home

    def create_stream(self, broker: Any) -> dict[str, str]:
        """Return a `spec.stream` with four partitions, whose topics are deleted at the end."""
        stream: dict[str, str] = create_stream(broker, 4)
        for name in ("input", "output", "rejected"):
            self.callback(broker.delete_topic, stream[name])
        return stream | {"idField": "id"}


def report(name: str, figures: Mapping[str, Any], claims: Mapping[str, bool]) -> int:
    """Print and save the results. Return 1 if a claim does not hold."""
    print(json.dumps(figures, indent=2))
    for claim, holds in claims.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    listed = [{"claim": claim, "holds": bool(holds)} for claim, holds in claims.items()]
    file = ROOT / "build" / "bench" / f"{name}.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({"name": name, **figures, "claims": listed}, indent=2) + "\n")
    return 0 if all(claims.values()) else 1
