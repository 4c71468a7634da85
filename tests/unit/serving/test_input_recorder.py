"""A model server records the inputs that it serves, and counts those that it cannot."""

import time
from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
from sluice_features.online import open_store, write_values
from sluice_ledger.batch import digest_user, join_subjects
from sluice_ledger.errors import StoreError
from sluice_ledger.recorded_inputs import BLOCK_BYTES, UNFIT_ROW, is_sampled, iterate_inputs
from sluice_ledger.sqlite import store
from sluice_package.atomic_write import write_atomically
from sluice_package.example_requests import build_example_inputs
from sluice_package.package import ModelPackage
from sluice_package.predictor import Predictions
from sluice_package.segments import SegmentColumn, Segments
from sluice_serving import input_recorder
from sluice_serving.input_recorder import InputRecorder, ServedInputs
from sluice_serving.metrics import INPUTS_DROPPED
from sluice_serving.model_service import ModelService
from sluice_serving.record_batch import BatchScorer, RecordBatch, record_traffic
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.settings import RuntimeSettings
from support.ledger.inputs import POLICY
from support.models.packages import loan_model, seal_loans, write_model
from support.models.view_packages import DEBTS, HOUR, debt_package
from support.serving.messages import to_request

SEGMENTS = "sluice/segments.json"
SETTINGS = RuntimeSettings(deployment="loans", revision="v1")


@pytest.fixture
def ledger(tmp_path):
    with store.SqliteLedger(tmp_path / "ledger.db") as opened:
        opened.set_recording("loans", POLICY)
        yield opened


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("package")
    write_model(folder, loan_model())
    seal_loans(folder)
    return ModelPackage.open(folder)


@pytest.fixture
def recorder(package, ledger):
    recorder = InputRecorder(SETTINGS, package)
    recorder.follow_policy(ledger)
    return recorder


def serve(recorder, request, regions, **fields):
    answer = Predictions(predictions=[0] * len(regions), confidences=None)
    answered = AnsweredRequest(request, mirrored=False, answer=answer, at=1.0, **fields)
    columns = {"age": np.arange(len(regions)), "region": np.array(regions, object)}
    recorder.record(ServedInputs(answered, columns, None, None))


def flush(recorder, ledger):
    recorder.encode()
    recorder.send(ledger)
    return [
        row
        for one in iterate_inputs(ledger, "loans")
        for row in zip(one.request_ids, one.rows, one.columns["age"], strict=True)
    ]


def test_requests_and_streams_have_features_keys_and_segments_but_nothing_personal(
    tmp_path, ledger
):
    segments = [
        SegmentColumn(column="shop", type="integer", is_input=False),
        SegmentColumn(column="region", type="string", personal=True),
    ]
    folder, now = tmp_path / "model", time.time_ns() // 1000
    write_atomically(folder / SEGMENTS, Segments(columns=segments).model_dump_json().encode())
    debt_package(folder)
    places = {name: f"sqlite:///{tmp_path / name}.db" for name in ("ledger", "feature_store")}
    with open_store(places["feature_store"]) as opened:
        values = {"customer": [7], "amount": [9000.0]}
        write_values(opened, DEBTS, values, as_of=now - HOUR, event_time=now - HOUR - 1)
    settings = SETTINGS.model_copy(update=places | {"spool": str(tmp_path / "spool")})
    row = {"customer": 7, "age": 40, "member": True, "region": "north"}
    inputs = [
        {"name": name, "shape": [1], "datatype": kind, "data": [row[name]]}
        for name, kind in zip(row, ("INT64", "INT64", "BOOL", "BYTES"), strict=True)
    ]
    with closing(ModelService.from_package(folder, settings)) as service:
        service.handle(to_request({"id": "request", "inputs": inputs}))
        for name in ("stream", "mirrored"):
            batch = RecordBatch(
                records=[row | {"shop": 3}], ids=[name], subjects=[None], mirrored=name != "stream"
            )
            record_traffic(service, batch, BatchScorer(service, batch, 10).score())

    request, stream = iterate_inputs(ledger, "loans")
    assert (request.request_ids, stream.request_ids) == (["request"], ["stream"])
    assert request.columns.pop("asked_at")[0] >= now
    assert request.columns == {"customer": [7], "age": [40], "member": [True], "amount": [9000.0]}
    assert (stream.columns["shop"], stream.withheld) == ([3], ("region",))
    assert ledger.erase("7").recorded_inputs == 2


def test_sample_follows_the_policy_across_blocks_until_it_is_removed(recorder, ledger):
    ledger.set_recording("loans", replace(POLICY, sample_rate=0.5))
    recorder.follow_policy(ledger)
    sizes = {"a": 3, "b": 24_000, "c": 9}
    for name, size in sizes.items():
        serve(recorder, name, [np.nan] * size)
    rows = [(name, n, n) for name in sizes for n in range(sizes[name]) if is_sampled(name, n, 0.5)]
    assert flush(recorder, ledger) == rows
    ledger.set_recording("loans", None)
    recorder.follow_policy(ledger)
    assert not recorder.is_active


def test_row_is_erased_by_its_user_and_by_both_of_its_subjects(recorder, ledger):
    ann, bob, eve = map(digest_user, ("ann", "bob", "eve"))
    serve(recorder, "r", [*"abc"], subject=eve, row_subjects=[ann, join_subjects(ann, bob), None])
    flush(recorder, ledger)
    assert [ledger.erase(one).recorded_inputs for one in ("bob", "ann", "eve")] == [1, 1, 1]


def test_huge_or_unencodable_row_is_dropped_alone(recorder, ledger):
    before = INPUTS_DROPPED.labels("loans", "v1").collect()[0].samples[0].value
    serve(recorder, "r", ["a", "x" * BLOCK_BYTES, "b", "\ud800", "c"])
    assert [row for _, row, _ in flush(recorder, ledger)] == [0, 2, 4]
    status = ledger.read_recording("loans")
    assert (status.dropped, status.problem) == (2, UNFIT_ROW)
    assert INPUTS_DROPPED.labels("loans", "v1").collect()[0].samples[0].value == before + 2


def test_outage_keeps_a_bounded_queue_and_counts_the_rest(recorder, ledger, tmp_path, monkeypatch):
    monkeypatch.setattr(input_recorder, "QUEUE_BYTES", 1)
    unavailable = store.SqliteLedger(tmp_path / "other.db")
    unavailable.close()
    for name in "abc":
        serve(recorder, name, ["north"])
        with pytest.raises(StoreError):
            flush(recorder, unavailable)
    assert (flush(recorder, ledger), ledger.read_recording("loans").dropped) == ([("a", 0, 0)], 2)


def test_invalid_optional_field_fails_no_request_and_loses_no_row(tmp_path, package, ledger):
    folder, shop = tmp_path / "model", SegmentColumn(column="shop", type="integer", is_input=False)
    write_atomically(folder / SEGMENTS, Segments(columns=[shop]).model_dump_json().encode())
    write_model(folder, loan_model())
    seal_loans(folder)
    places = {"ledger": f"sqlite:///{tmp_path}/ledger.db", "spool": str(tmp_path / "spool")}
    with closing(ModelService.from_package(folder, SETTINGS.model_copy(update=places))) as service:
        example = build_example_inputs(package.contract, package.profile)
        for value, kind in ((3, "INT64"), ("closed", "BYTES")):
            extra = {"name": "shop", "shape": [1], "datatype": kind, "data": [value]}
            service.handle(to_request({"id": str(value), "inputs": [*example, extra]}))

    assert [one.request_ids for one in iterate_inputs(ledger, "loans")] == [["3"], ["closed"]]


def test_rows_beyond_the_memory_limit_are_dropped_and_counted(recorder, ledger, monkeypatch):
    monkeypatch.setattr(input_recorder, "MAX_WAITING_VALUES", 1)
    for name in "abc":
        serve(recorder, name, ["north"])

    assert (flush(recorder, ledger), ledger.read_recording("loans").dropped) == ([("a", 0, 0)], 2)


def test_rows_of_a_server_that_starts_during_an_outage_are_counted(package, ledger):
    recorder = InputRecorder(SETTINGS, package)
    serve(recorder, "r", ["north"])
    recorder.encode()
    recorder.follow_policy(ledger)
    assert (flush(recorder, ledger), ledger.read_recording("loans").dropped) == ([], 1)


def test_nearly_full_disk_is_left_to_predictions(recorder, ledger, monkeypatch):
    monkeypatch.setattr(store, "RESERVED_BYTES", 1 << 60)
    serve(recorder, "r", ["north"])
    assert flush(recorder, ledger) == []
    assert "disk" in ledger.read_recording("loans").problem
