"""Each record of a micro-batch gets its own result or problem."""

import asyncio
from contextlib import closing

import pandas as pd
import pytest
from prometheus_client import REGISTRY
from sklearn.linear_model import LogisticRegression
from sluice_features.online import open_store, write_values
from sluice_ledger.url import open_ledger
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.table_parser import TableParser
from sluice_package.schema import Column
from sluice_package.summary import Summary
from sluice_serving.record_batch import BatchScorer, RecordBatch, StreamRows
from sluice_serving.recorder import AnsweredRequest
from sluice_serving.served_model import ServedModel
from support.ledger.outcomes import predicted_classes
from support.models.packages import loan_model, loan_package
from support.models.view_packages import DEBTS, debt_package

LOAN = {"amount": 5000.0, "age": 40, "region": "north", "member": True}


class Fragile:
    """Raises for the age 99, and for everything while `is_broken`."""

    is_broken = False

    def __init__(self):
        self.model = loan_model(LogisticRegression())
        self.classes_ = self.model.classes_

    def predict(self, frame):
        if Fragile.is_broken or (frame["age"] == 99).any():
            raise ArithmeticError("too old")
        return self.model.predict(frame)


def build_batch(records, **more):
    ids = [f"id-{row}" for row in range(len(records))]
    return RecordBatch(records=records, ids=ids, subjects=[None] * len(records), **more)


def run(folder, work, **extra):
    async def load_and_work():
        model = ServedModel("loans", {"revision": "loans-1", **extra})
        await model.load(folder)
        try:
            return await work(model)
        finally:
            await model.unload()

    return asyncio.run(load_and_work())


@pytest.fixture(scope="module")
def fragile(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fragile")
    loan_package(folder, Fragile())
    return folder


def test_bad_records_do_not_fail_their_batch(fragile):
    records = [LOAN] * 20
    records[3], records[7], records[19] = LOAN | {"age": 99}, LOAN | {"age": "old"}, {"amount": 1}

    reply = run(fragile, lambda model: model.score_records(build_batch(records)))

    assert sorted(reply["rows"]) == [row for row in range(20) if row not in {3, 7, 19}]
    assert len(reply["outputs"]["prediction"]) == len(reply["recorded"]["prediction"]) == 17
    problems = {row: (outcome, reason) for row, outcome, _, reason in reply["problems"]}
    assert [problems[row][0] for row in (3, 7, 19)] == ["failed", "rejected", "rejected"]
    assert problems[7][1].startswith("age: 'old'")


def test_record_is_read_as_in_training_and_only_real_faults_are_named(fragile):
    written = {"amount": "5000.00", "age": "40", "region": "north", "member": "Yes", "id": 1}
    records = [LOAN, written, {"age": 40, "region": "north", "member": True}, {"other": 1}]

    reply = run(fragile, lambda model: model.score_records(build_batch(records)))

    assert reply["rows"] == [0, 1, 2]
    assert reply["outputs"]["prediction"][0] == reply["outputs"]["prediction"][1]
    assert reply["problems"] == [
        (3, "rejected", "MissingField", "age: is missing; region: is missing; member: is missing")
    ]


def read_field(record, name, kind, **rules):
    column = Column(name=name, type=kind, **rules)
    return StreamRows([record], [column]).parse(TableParser([column.model_dump()]), [name])[name][0]


@pytest.mark.parametrize(
    ("record", "name", "kind", "value"),
    [
        ({"a": {"b": {"c": 1}}}, "a.b.c", "integer", 1),
        ({"a": {"b.c": 1}, "a.b.c": None}, "a.b.c", "integer", 1),
        ({"a.b": 1}, "a.b", "integer", 1),
        ({"a": {"at": [9.9, 48.4]}}, "a.at.1", "float", 48.4),
        ({"a": " -1.5e2"}, "a", "float", -150),
        ({"a": "9007199254740993"}, "a", "integer", 9007199254740993),
        ({"a": "F"}, "a", "boolean", False),
        ({"a": 7}, "a", "string", "7"),
        ({"a": 7.0}, "a", "string", "7"),
        ({"a": True}, "a", "string", "true"),
    ],
)
def test_nested_field_or_other_json_type_has_its_training_value(record, name, kind, value):
    assert read_field(record, name, kind) == value


@pytest.mark.parametrize("kind", ["float", "string", "timestamp"])
@pytest.mark.parametrize("record", [{}, {"a": None}, {"a": []}, {"a": {"0": " "}}])
def test_absent_or_blank_field_is_a_missing_value(record, kind):
    assert pd.isna(read_field(record, "a.0", kind, nullable=True))


@pytest.mark.parametrize("value", ["1,5", "nan", "1_000", "1e999", "", True, {"b": 1}])
def test_doubtful_number_is_rejected(value):
    with pytest.raises(InvalidInputError):
        read_field({"a": value}, "a", "float")


def test_model_that_fails_on_its_example_is_an_outage(fragile, monkeypatch):
    async def break_and_score(model):
        monkeypatch.setattr(Fragile, "is_broken", True)
        return [await model.score_records(build_batch(records)) for records in ([LOAN], [])]

    assert [reply["code"] for reply in run(fragile, break_and_score)] == ["ModelRaised"] * 2


def test_search_without_time_left_still_makes_progress(fragile):
    async def score(model):
        return BatchScorer(model.service, build_batch([{}] * 100), seconds=-1).score()

    assert [problem.row for problem in run(fragile, score).problems] == [0]


def test_replaced_output_is_recorded_unchanged(fragile):
    spec = '{"classes": ["0"], "action": "Replace"}'
    batch = build_batch([LOAN | {"amount": 90_000.0}], outputs=spec)
    reply = run(fragile, lambda model: model.score_records(batch))
    assert (reply["outputs"]["prediction"], reply["outputs"]["replaced"]) == ([0], [True])
    assert reply["recorded"]["prediction"] == ["1"]


def test_views_apply_per_record_and_a_stale_store_rejects_nothing(tmp_path):
    debt_package(tmp_path / "package")
    url, then = f"sqlite:///{tmp_path}/features.db", "1970-01-01T00:00:01"
    with open_store(url) as store:
        write_values(
            store, DEBTS, {"customer": [1, 2], "amount": [9.0, -5.0]}, as_of=1, event_time=0
        )
    timely = [LOAN | {"customer": customer, "asked_at": then} for customer in (1, 2, 3)]

    async def score(model):
        batches = (timely, [LOAN | {"customer": 1}])
        return [await model.score_records(build_batch(records)) for records in batches]

    scored, stale = run(tmp_path / "package", score, feature_store=url)

    assert (scored["rows"], scored["outputs"]["unknown_entity"]) == ([0, 2], [False, True])
    assert [problem[:2] for problem in scored["problems"]] == [(1, "rejected")]
    assert stale["code"] == "ViewOutOfDate"


def test_reviews_and_served_features_name_each_record():
    request = AnsweredRequest("request", mirrored=False, answer=None, at=0.0, subject="user")
    stream = request._replace(records=(["a", "b"], [None, "other"]))
    assert (request.identify(1), stream.identify(1)) == (("request", 1, "user"), ("b", 0, "other"))


def test_monitor_counts_each_record_but_no_request_is_counted(fragile, tmp_path):
    url = f"sqlite:///{tmp_path}/ledger.db"
    batches = [build_batch([LOAN] * 5 + [{}], mirrored=mirrored) for mirrored in (False, True)]

    async def score(model):
        return [await model.score_records(batch) for batch in batches]

    run(
        fragile,
        score,
        deployment="loans",
        revision="loans-9",
        ledger=url,
        spool=str(tmp_path / "spool"),
    )

    with closing(open_ledger(url)) as ledger:
        bodies = ledger.read_summaries("loans", "loans-9", 0).bodies
        assert predicted_classes(ledger, "loans", "loans-9", 0).counts == ()
    summaries = [Summary.model_validate_json(body) for body in bodies]
    assert sum(one.rows for one in summaries) == 5
    assert sum(one.refused for one in summaries) == 1
    labels = {"deployment": "loans", "revision": "loans-9", "outcome": "ok"}
    assert REGISTRY.get_sample_value("sluice_requests_total", labels) == 0
