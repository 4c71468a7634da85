"""What the monitor learns from a model server: reference, summaries and rows to review."""

import json
import threading
from contextlib import closing
from functools import reduce
from http.server import BaseHTTPRequestHandler, HTTPServer
from uuid import uuid4

import numpy as np
import pandas as pd
import pytest
from prometheus_client import REGISTRY
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.contract import Contract
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictions
from sluice_package.profile import profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.seal import seal
from sluice_package.summary import Summary
from sluice_serving import traffic_recorder
from sluice_serving.errors import RejectedRequestError
from sluice_serving.model_service import ModelService
from sluice_serving.monitor_shipper import MAX_SUMMARIES, SummaryQueue
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.review_sampler import BURST_ROWS, ReviewSampler
from sluice_serving.settings import RuntimeSettings
from sluice_serving.traffic_recorder import TrafficRecorder
from support.eventually import eventually
from support.messages import assert_message
from support.models.packages import (
    LOAN_CONTRACT,
    amount_package,
    loan_package,
    loans,
    seal_loans,
    write_model,
)
from support.serving.loan_requests import one_loan, request_of
from support.serving.messages import to_request

DAY = 86_400
LOANS = loans()


class Overwriting:
    """A model that mutates its input."""

    def predict(self, frame):
        frame.iloc[:, 0] = 0.0
        return np.zeros(len(frame))


class World:
    """A package, a ledger, and a revision whose metrics no other test has."""

    def __init__(self, folder):
        self.package, self.file = folder / "package", folder / "ledger.db"
        self.who = {"deployment": "loans", "revision": f"loans-{uuid4().hex[:8]}"}
        self.url, self.spool = sqlite_url(self.file), str(folder / "spool")

    @property
    def settings(self):
        return RuntimeSettings(**self.who, ledger=self.url, spool=self.spool)

    def serve(self):
        return closing(ModelService.from_package(self.package, self.settings))

    def build_recorder(self):
        """Build a recorder without threads. The test drives its clock."""
        loan_package(self.package)
        return TrafficRecorder(self.settings, ModelPackage.open(self.package))

    def open(self):
        return closing(open_ledger(self.url))

    def key(self, kind):
        return DocumentKey(kind=kind, deployment="loans", name=self.who["revision"])

    def summaries(self):
        with self.open() as ledger:
            page = ledger.read_summaries(**self.who, cursor=0)
        return [Summary.model_validate_json(body) for body in page.bodies]

    def total(self):
        return reduce(Summary.merge, self.summaries(), Summary())

    def reference(self):
        with self.open() as ledger:
            document = ledger.get_document(self.key(DocumentKind.REFERENCE))
        return Reference.model_validate_json(document.body)

    def metric(self, name):
        return REGISTRY.get_sample_value(name, self.who)


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def ask(service, body):
    return service.handle(to_request(body))


def record(recorder, rows, at):
    answer = Predictions(predictions=LOANS["late"].tolist()[:rows], confidences=[0.75] * rows)
    columns = {name: LOANS[name].to_numpy()[:rows] for name in LOANS}
    recorder.record(AnsweredRequest(f"at-{at}", mirrored=False, answer=answer, at=at), columns)


def tick(recorder, now):
    recorder.count(now)
    return recorder.shipper.ship(now)


def test_training_rows_land_in_the_bins_of_training_however_they_are_sent(world):
    rng = np.random.default_rng(1)
    kinds = {
        "single": ("float", "FP32", rng.normal(size=300).round(1)),
        "double": ("float", "FP64", rng.normal(size=300)),
        "code": ("integer", "INT64", rng.choice([-7, 0, 1, 2, 40], 300)),
        "truth": ("boolean", "BOOL", rng.random(300) < 0.3),
        "bit": ("boolean", "INT8", rng.integers(0, 2, 300)),
        "text": ("string", "BYTES", rng.choice(["007", "7", "1.0", "True", "ä"], 300)),
        "time": ("timestamp", "BYTES", rng.choice(["2024-01-01", "2024-05-01"], 300)),
    }
    columns, tensors, frame = [], [], pd.DataFrame({"y": np.zeros(300)})
    for name, (kind, datatype, values) in kinds.items():
        for gaps in (0, 30):
            column = Column(name=f"{name}{gaps}", type=kind, nullable=bool(gaps))
            frame[column.name] = [None] * gaps + values[gaps:].tolist()
            sent = values.astype(np.float32) if datatype == "FP32" else values
            data = [None] * gaps + sent[gaps:].tolist()
            columns.append(column)
            tensors.append({"name": column.name, "datatype": datatype, "data": data})
    contract = Contract(input=Schema(columns=columns), target="y")
    write_model(world.package, Overwriting())
    profile = profile_frame(frame, contract.profiled)
    seal(world.package, contract=contract, profile=profile, lineage={}, metrics={}, card="")
    with world.serve() as service:
        for start, end in ((0, 1), (1, 100), (100, 300)):
            shape = {"shape": [end - start]}
            ask(service, {"inputs": [t | shape | {"data": t["data"][start:end]} for t in tensors]})
    trained = world.reference().inputs
    assert world.total().inputs == {one.name: trained[one.name].counts for one in columns}


def test_live_predictions_and_rejections_are_counted_apart_from_mirrored_ones(world):
    digest = loan_package(world.package)
    copy = {"parameters": {"headers": {"x-sluice-mirror": "1"}}}
    unfit = request_of(loans(3).assign(age=4))
    unfit["inputs"][0]["name"] = "ann@example.com"
    with world.serve() as service:
        ask(service, request_of(loans(5)))
        eventually(lambda: world.total().rows == 5, within=30)
        ask(service, one_loan() | copy)
        for body in (unfit, unfit | copy):
            with pytest.raises(RejectedRequestError):
                ask(service, body)
    total = world.total()
    assert (total.rows, total.refused, total.refused_columns) == (5, 3, {"amount": 3, "age": 3})
    assert sum(map(sum, total.confidences.values())) == 5
    with world.open() as ledger:
        mirrored = ledger.read_summaries("loans", f"{world.who['revision']}.shadow", 0).bodies
    assert [Summary.model_validate_json(one).rows for one in mirrored] == [1]
    assert world.reference().digest == digest
    assert world.metric("sluice_summary_dropped_total") == 0


def test_the_first_rows_and_large_batches_are_sent_at_once_and_small_ones_wait(world):
    recorder, sent = world.build_recorder(), []
    for now, rows in ((100, 1), (101, 2), (102, 198), (103, 1), (105, 1)):
        record(recorder, rows, now)
        tick(recorder, now)
        sent.append(world.total().rows)
    assert sent == [1, 1, 201, 201, 203]


def test_a_full_batch_of_rows_is_counted_before_the_tick(world, monkeypatch):
    monkeypatch.setattr(traffic_recorder, "TICK_SECONDS", DAY)
    monkeypatch.setattr(traffic_recorder, "PORTION_ROWS", 200)
    recorder = world.build_recorder()
    counted = threading.Event()
    monkeypatch.setattr(ReviewSampler, "sample", lambda *_: counted.set())
    recorder.start()
    with closing(recorder):
        record(recorder, 199, 1)
        assert not counted.wait(0.1)
        record(recorder, 1, 2)
        assert counted.wait(30)
    assert world.total().rows == 200


def test_the_batches_of_one_second_reach_the_ledger_as_one_summary(world):
    recorder = world.build_recorder()
    for now in (100, 100.3, 100.6, 101.2):
        record(recorder, 200, now)
        recorder.count(now)
    tick(recorder, 102)
    assert [one.rows for one in world.summaries()] == [600, 200]


@pytest.mark.slow
def test_a_day_long_ledger_outage_loses_no_row_and_keeps_hourly_summaries(world):
    recorder = world.build_recorder()
    world.file.mkdir()
    for now in range(1, DAY, 100):
        record(recorder, 3, now)
        assert tick(recorder, now) > 0
    world.file.rmdir()
    tick(recorder, DAY)
    assert world.total().rows == 3 * 864
    assert len(world.summaries()) == MAX_SUMMARIES
    assert max(one.end - one.start for one in world.summaries()) <= 900


def test_an_unacknowledged_summary_is_resent_unchanged():
    queue = SummaryQueue()
    queue.add(Summary(start=1, end=1, rows=1))
    in_doubt = queue.peek()
    for at in range(1, 2 * MAX_SUMMARIES + 1):
        queue.add(Summary(start=at, end=at, rows=1))
    assert queue.peek() == in_doubt
    queue.acknowledge()
    assert queue.peek().summary_id != in_doubt.summary_id
    assert queue.clear() == 2 * MAX_SUMMARIES


def test_a_reference_that_the_ledger_has_lost_is_uploaded_again(world):
    recorder = world.build_recorder()
    tick(recorder, 0)
    with world.open() as ledger:
        ledger.delete_document(world.key(DocumentKind.REFERENCE))
    tick(recorder, 300)
    assert world.reference().contract == LOAN_CONTRACT


def test_inputs_are_kept_only_under_a_policy_and_at_a_bounded_rate(world):
    recorder, key = world.build_recorder(), world.key(DocumentKind.REVIEW_POLICY)

    def answer(now):
        tick(recorder, now)
        record(recorder, 70, now)
        record(recorder, 130, now + 1)
        tick(recorder, now)
        return ledger.read_reviews("loans", 0, labelled=False).rows

    with world.open() as ledger:
        assert not answer(0)
        ledger.put_document(key, '{"random": 1}')
        assert len(answer(10)) == BURST_ROWS
        kept = answer(200)
        assert len(kept) == BURST_ROWS + 3
        for one in kept:
            assert json.loads(one.inputs)["age"] == LOANS["age"][one.row]
            assert one.prediction == str(LOANS["late"][one.row])
        ledger.delete_document(key)
        assert answer(1000) == kept
        ledger.put_document(key, '{"random": "all"}')
        assert answer(2000) == kept
    assert world.total().rows == 1000


def test_an_unusual_package_is_served_and_its_rows_are_counted(world, caplog):
    amount_package(world.package)
    contract = ModelPackage.open(world.package).contract
    (world.package / "sluice/variation.json").write_text("[]")
    seal_loans(world.package, contract)
    with world.serve() as service:
        ask(service, one_loan())
    assert (world.total().rows, world.reference().inputs) == (1, {})
    (message,) = [one for one in caplog.messages if str(world.package) in one]
    assert_message(message.splitlines()[0])


def test_a_service_without_the_routes_gets_predictions_and_the_loss_is_counted(world):
    predictions = []

    class EarlierService(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            is_known = self.path.endswith("/predictions")
            predictions.extend(json.loads(body)["records"] if is_known else ())
            self.send_response(200 if is_known else 404)
            self.end_headers()
            taken = {"new": 1, "known": 0, "contradicting": 0, "erased": 0}
            self.wfile.write(json.dumps(taken if is_known else {"error": "Not Found"}).encode())

        do_GET = do_PUT = do_POST  # noqa: N815 - names required by http.server

    loan_package(world.package)
    with HTTPServer(("127.0.0.1", 0), EarlierService) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        world.url = f"http://127.0.0.1:{server.server_port}"
        with world.serve() as service:
            eventually(lambda: world.metric("sluice_summary_ship_errors_total"), within=30)
            ask(service, one_loan(id="a"))
            eventually(lambda: predictions, within=30)
        server.shutdown()
    assert predictions[0]["request_id"] == "a"
    assert world.metric("sluice_summary_dropped_total") == 1
