"""A model server records the segments and the user of each prediction."""

import json
import sqlite3
from contextlib import closing
from hashlib import sha256

import pytest
from sluice_core.tally import TallyQuery
from sluice_core.types import GateQuery
from sluice_judge.pairs.table import LOSSES, sum_cohorts
from sluice_ledger.errors import LedgerError
from sluice_ledger.records import Label
from sluice_ledger.segments import request_segments
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import sqlite_url
from sluice_operator.evidence.ledger_pairs import PairLog
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.seal import seal
from sluice_serving.errors import RejectedRequestError
from sluice_serving.model_service import ModelService
from sluice_serving.record_batch import BatchScorer, RecordBatch, build_document
from sluice_serving.request_body import parse_body
from sluice_serving.request_id import identify_request
from sluice_serving.request_parser import RequestParser
from sluice_serving.segment_tagger import SegmentTagger
from sluice_serving.settings import RuntimeSettings
from support.models.batches import seal_project
from support.models.packages import (
    LOAN_CONTRACT,
    loan_model,
    loan_package,
    loans,
    write_model,
    write_segments,
    write_weight,
)
from support.serving.loan_requests import one_loan, request_of
from support.serving.messages import to_request


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    old, new = tmp_path_factory.mktemp("old"), tmp_path_factory.mktemp("new")
    write_segments(new)
    for folder in (old, new):
        loan_package(folder)
    return {"old": old, "new": new}


def build_tagger(packages, revision):
    settings = RuntimeSettings(deployment="loans", revision=revision)
    return SegmentTagger(settings, ModelPackage.open(packages[revision]))


def add_plan(body, data):
    plan = {"name": "plan", "shape": [len(data)], "datatype": "BYTES", "data": data}
    return body | {"inputs": [*body["inputs"], plan]}


def tag(tagger, body):
    tensors = to_request(body).inputs
    return tagger.tag(tensors, RequestParser(LOAN_CONTRACT).parse_columns(tensors))


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (["a", None], ["a", "(missing)"]),
        ([["a"], ["z"]], ["a", "(other)"]),
        ([b"a", 5], ["a", "(other)"]),
        (["a"], ["(absent)"] * 2),
        (None, ["(absent)"] * 2),
    ],
)
def test_a_column_that_is_not_an_input_is_optional_and_never_fails_a_request(
    packages, data, expected
):
    body = request_of(loans(2).assign(region=["north", "west"]))
    assert tag(build_tagger(packages, "new"), body if data is None else add_plan(body, data)) == {
        "new/region": ["north", "(other)"],
        "new/plan": expected,
    }


def test_an_extra_field_of_plain_json_is_tagged(packages):
    loan = {"amount": 1, "age": 40, "region": "north", "member": True}
    rows = parse_body(json.dumps([loan | {"plan": "a"}, loan]).encode(), {}).tensors
    tags = build_tagger(packages, "new").tag(rows, RequestParser(LOAN_CONTRACT).parse_columns(rows))
    assert tags == {"new/region": ["north"] * 2, "new/plan": ["a", "(missing)"]}


def test_an_older_stable_tags_the_columns_of_gates_as_the_candidate_does(packages, tmp_path):
    stable, candidate = (build_tagger(packages, one) for one in ("old", "new"))
    body, who = add_plan(one_loan(age=18), ["a"]), {"stable": "old", "candidate": "new"}
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        request_segments(ledger, "loans", **who, columns=["plan", "age", "region", "unknown"])
        stable.follow_policy(ledger)
        assert tag(stable, body) is None

        candidate.publish_definitions(ledger)
        for one in (stable, candidate):
            one.follow_policy(ledger)
        assert tag(stable, body) == tag(candidate, body)
        assert tag(stable, body)["new/age"][0].startswith("18 to ")

        request_segments(ledger, "loans", **who, columns=[])
        stable.follow_policy(ledger)
        assert tag(stable, body) is None


def test_a_rejection_by_an_older_service_is_logged_once(packages, caplog):
    class OlderService:
        def get_document(self, *_):
            raise LedgerError("403", code="Forbidden")

        put_document = get_document

    tagger = build_tagger(packages, "new")
    tagger.publish_definitions(OlderService())
    tagger.follow_policy(OlderService())
    assert len(caplog.records) == 1
    assert tag(tagger, one_loan())["new/region"] == ["north"]


@pytest.mark.parametrize(
    ("mirrored", "personal", "expected"),
    [
        (True, False, ["1.2e+03", "0", "7.5", "1e+15", *["(missing)"] * 3, "(other)"]),
        (False, False, None),
        (True, True, None),
    ],
)
def test_a_shadow_records_rounded_weights_unless_they_are_personal(
    tmp_path, mirrored, personal, expected
):
    write_weight(tmp_path / "model", "plan")
    seal_project(tmp_path, schema=[{"name": "plan", "type": "float", "personal": personal}])
    values = [1234, 0, "7.5", 1e300, -1, None, "x", [1, 2]]
    settings = RuntimeSettings(deployment="loans", revision="new")
    records = [loans(1).iloc[0].to_dict() | {"plan": one} for one in values]
    batch = RecordBatch(records=records, ids=["r"] * 8, subjects=[None] * 8, mirrored=mirrored)
    with closing(ModelService.from_package(tmp_path / "model", settings)) as service:
        document = build_document(service, batch, BatchScorer(service, batch, 60).score())
    assert document["segments"].get("new/(weight) plan") == expected


def test_weights_of_mirrored_requests_reach_the_gate(tmp_path):
    write_weight(tmp_path / "model", "amount")
    seal_project(tmp_path)
    url, rows = sqlite_url(tmp_path / "ledger.db"), loans(3).assign(amount=[104.0, 2000.0, 31.0])
    for revision, headers in (("old", {}), ("new", {"x-sluice-mirror": "1"})):
        settings = RuntimeSettings(
            deployment="loans", revision=revision, ledger=url, spool=str(tmp_path / revision)
        )
        with closing(ModelService.from_package(tmp_path / "model", settings)) as service:
            service.handle(to_request(request_of(rows, id="r", parameters={"headers": headers})))
    tally = TallyQuery(positive="1", weight="amount", weighted_metric="Accuracy")
    names = {"gate": "weighted", "stable": "old", "candidate": "new"}
    query = GateQuery(**names, metric="WeightedLoss", comparison="Paired", tally=tally, since=0)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.append_labels(Label(request_id="r", row=row, label="1", at=1) for row in range(3))
        found = PairLog().read(ledger, "loans", query).tally
    is_wrong = loan_model().predict(rows) != 1
    assert found.weighted == (3, 0)
    assert sum_cohorts(found.cohorts)[LOSSES][2] == is_wrong @ [100, 2000, 31] > 0


def test_a_user_has_one_digest_over_http_and_grpc():
    sent = ("Jürgen", " Jürgen ".encode().decode("latin-1"), " ")
    subjects = [identify_request("r", {"x-sluice-user": one}).subject for one in sent]
    assert subjects == [sha256("Jürgen".encode()).hexdigest()] * 2 + [None]


def test_segments_and_users_reach_the_ledger_without_raw_values(packages, tmp_path):
    file, spool = tmp_path / "ledger.db", str(tmp_path / "spool")
    settings = RuntimeSettings(
        deployment="loans", revision="tagged", ledger=sqlite_url(file), spool=spool
    )
    plans = ["a", *(f"secret{number}" for number in range(10_000))]
    user = {"headers": {"x-sluice-user": "secret@example.org"}}
    body = add_plan(request_of(loans(len(plans)), id="r", parameters=user), plans)
    with closing(ModelService.from_package(packages["new"], settings)) as service:
        service.handle(to_request(body))
    with SqliteLedger(file) as ledger:
        ledger.append_labels(Label(request_id="r", row=row, label="1", at=1) for row in (0, 10_000))
        labelled = ledger.read_labelled("loans", "tagged", 0).answers
    assert [one.segments["tagged/plan"] for one in labelled] == ["a", "(other)"]
    with closing(sqlite3.connect(file)) as raw:
        assert raw.execute("SELECT COUNT(*) FROM visit").fetchone() == (1,)
    assert not any(b"secret" in one.read_bytes() for one in tmp_path.rglob("*") if one.is_file())


def test_the_subjects_of_rows_can_be_erased_and_are_not_counted_as_users(packages, tmp_path):
    file, spool = tmp_path / "ledger.db", str(tmp_path / "spool")
    settings = RuntimeSettings(
        deployment="loans", revision="about", ledger=sqlite_url(file), spool=spool
    )

    def send(name, column):
        headers = {"x-sluice-subject": "ann", "x-sluice-subject-column": column}
        body = request_of(loans(3), id=name, parameters={"headers": headers})
        service.handle(to_request(add_plan(body, [7, None, "bob"])))

    with closing(ModelService.from_package(packages["old"], settings)) as service:
        send("header", "")
        send("column", "plan")
        with pytest.raises(RejectedRequestError, match="names the input 'plna'"):
            send("misspelt", "plna")
    with SqliteLedger(file) as ledger:
        assert ledger.erase_subjects(["7", "ann"]).counts == {"requests": 2, "predictions": 5}
        (left,) = ledger.read_predictions("loans", 0).predictions
    assert (left.request_id, left.row) == ("column", 2)


def test_the_subject_of_the_project_is_the_default_subject_column(tmp_path, caplog):
    project = {"subject": "plan", "schema": [{"name": "plan", "type": "integer"}]}
    write_model(folder := tmp_path / "model", loan_model())
    profile = profile_frame(loans(), LOAN_CONTRACT.profiled)
    lineage = {"parameters": {"values": project}}
    seal(folder, contract=LOAN_CONTRACT, profile=profile, lineage=lineage, metrics={}, card="#\n")
    file, spool = tmp_path / "ledger.db", str(tmp_path / "spool")
    settings = RuntimeSettings(
        deployment="loans", revision="default", ledger=sqlite_url(file), spool=spool
    )
    bodies = [add_plan(request_of(loans(3), id="named"), [7, "007", 8])]
    bodies += [request_of(loans(1), id=name) for name in ("lacking", "again")]
    header = {"headers": {"x-sluice-subject": "ann"}}
    bodies += [add_plan(request_of(loans(3), id="both", parameters=header), [9, 10, None])]
    loan = {"amount": 5000.0, "age": 40, "region": "north", "member": True}
    batch = RecordBatch(records=[loan | {"plan": 7}, loan], ids=["a", "b"], subjects=[None] * 2)

    with closing(ModelService.from_package(folder, settings)) as service:
        for body in bodies:
            service.handle(to_request(body))
        streamed = build_document(service, batch, BatchScorer(service, batch, 60).score())

    with SqliteLedger(file) as ledger:
        assert ledger.erase_subjects(["7"]).counts == {"requests": 1, "predictions": 2}
        assert ledger.erase_subjects(["9"]).counts == {"requests": 1, "predictions": 1}
        assert ledger.erase_subjects(["ann"]).counts == {"requests": 1, "predictions": 2}
    assert streamed["recorded"]["subject"] == [sha256(b"7").hexdigest(), None]
    assert caplog.text.count("lacks 'plan', the subject column") == 1
