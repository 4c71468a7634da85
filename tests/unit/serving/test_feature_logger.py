"""A model server logs a sample of its looked-up features."""

import sqlite3
import time
from contextlib import closing

import pytest
from sluice_features.online import open_store, write_values
from sluice_ledger.errors import StoreError
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.served_rows import digest_entity
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.logged_features import LoggedRow, LoggedViews
from sluice_package.package import ModelPackage
from sluice_serving.feature_logger import BURST_ROWS, REQUEST_ROWS, FeatureLogger
from sluice_serving.model_service import ModelService
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.served_features import ServedFeatures, ServedView
from sluice_serving.settings import RuntimeSettings
from support.models.view_packages import DEBTS, HOUR, debt_package
from support.serving.messages import to_request

AS_OF = time.time_ns() // 1000 - HOUR
VIEWS = DocumentKey(kind=DocumentKind.VIEWS, deployment="loans", name="v1")
SETTINGS = RuntimeSettings(deployment="loans", revision="v1")


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("package")
    debt_package(folder)
    return folder


@pytest.fixture
def ledger(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        yield opened


def serve(package, folder, **changes):
    """Send one request of a user through a server, and stop it."""
    store = f"sqlite:///{folder / 'features.db'}"
    with open_store(store) as opened:
        columns = {"customer": [7], "amount": [9000.0]}
        write_values(opened, DEBTS, columns, as_of=AS_OF, event_time=AS_OF - 1)
    places = {"ledger": f"sqlite:///{folder / 'ledger.db'}", "spool": str(folder / "spool")}
    settings = SETTINGS.model_copy(update={"feature_store": store, **places, **changes})
    cells = {"customer": (7, "INT64"), "age": (40, "INT64"), "member": (True, "BOOL")}
    inputs = [
        {"name": name, "shape": [1], "datatype": kind, "data": [cell]}
        for name, (cell, kind) in (cells | {"region": ("north", "BYTES")}).items()
    ]
    body = {"id": "r1", "inputs": inputs, "parameters": {"headers": {"x-sluice-user": "ann"}}}
    with closing(ModelService.from_package(package, settings)) as service:
        service.handle(to_request(body))


@pytest.mark.parametrize("mirrored", [False, True])
def test_a_row_is_logged_with_all_that_recomputation_and_erasure_need(
    package, tmp_path, ledger, mirrored
):
    serve(package, tmp_path, mirrored=mirrored)

    (waiting,) = ledger.read_served("loans", "v1", 0).rows
    row = LoggedRow.model_validate_json(waiting.body)
    lookup = row.views["debts"]
    assert (waiting.request_id, row.keys) == ("r1", {"customer": 7})
    assert (lookup.values, lookup.fill.as_of) == ({"amount": 9000.0}, AS_OF)
    assert lookup.at >= AS_OF + HOUR
    views = LoggedViews.model_validate_json(ledger.get_document(VIEWS).body).views
    assert views.views[0].digest == DEBTS.digest
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as raw:
        ((entities,),) = raw.execute("SELECT entities FROM served_row")
    assert entities.split() == [digest_entity("ann"), digest_entity("7")]


def test_a_rate_of_zero_logs_nothing(package, tmp_path, ledger):
    serve(package, tmp_path, feature_log_rate=0)
    assert (ledger.read_served("loans", "v1", 0).rows, ledger.get_document(VIEWS)) == ((), None)


def test_the_rate_and_the_queue_are_bounded_and_an_outage_loses_nothing(package, tmp_path, ledger):
    opened = ModelPackage.open(package)
    logger = FeatureLogger(SETTINGS, LoggedViews.from_package(opened, opened.views))
    cells = list(range(3 * REQUEST_ROWS))
    view = ServedView(
        name="debts", digest="", as_of=0, at=cells, values={"amount": cells}, found=[True] * 300
    )
    features = ServedFeatures(keys={"customer": cells}, requested_at=cells, views=(view,))

    def record(request, at):
        logger.record(AnsweredRequest(request, mirrored=False, answer=None, at=at), features)

    for number in range(BURST_ROWS // REQUEST_ROWS + 5):
        record(f"r{number}", at=1000)
    unavailable = SqliteLedger(tmp_path / "other.db")
    unavailable.close()
    with pytest.raises(StoreError):
        logger.send(unavailable)
    record("while the queue is full", at=1003)
    logger.send(ledger)
    record("later", at=1005)
    logger.send(ledger)

    rows = ledger.read_served("loans", "v1", BURST_ROWS - REQUEST_ROWS).rows
    assert [one.request_id for one in rows] == ["r99"] * REQUEST_ROWS + ["later"] * 5
    assert max(one.row for one in rows) > REQUEST_ROWS
