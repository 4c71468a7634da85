"""Which labels and events of a topic reach the ledger, and why the others are rejected."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial

import orjson
import pytest
from sluice_ledger.batch import MAX_REPORTED
from sluice_ledger.records import KpiEvent, Label, Target
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_streams.ledger.outcomes import EVENTS, LABELS, parse_outcomes, submit_outcomes
from sluice_topics.formats import Decoder
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered

LABEL = {"request_id": "r", "label": "1"}
PARSED = Label(request_id="r", row=0, label="1", at=7.0)
ENVELOPE = {"specversion": "1.0", "source": "shop", "id": "1", "time": "1970-01-01T00:00:09Z"}


@dataclass
class Message:
    number: int
    fields: object

    def value(self):
        return orjson.dumps(self.fields)

    def headers(self):
        return None

    def timestamp(self):
        return 1, 7000


def parse(kind, *values):
    return list(parse_outcomes(kind, map(Message, range(len(values)), values), Decoder({})))


@pytest.fixture
def ledger(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        yield opened


@pytest.mark.parametrize(
    ("value", "changes"),
    [
        (LABEL | {"label": True, "row": None, "by": None}, {}),
        (LABEL | {"at": 3, "row": 2, "subject": "ann"}, {"at": 3.0, "row": 2, "subject": "ann"}),
        ({"records": [LABEL]}, {}),
        (ENVELOPE | {"type": "dev.sluice.label.v1", "data": LABEL}, {"at": 9.0}),
    ],
)
def test_a_label_has_the_formats_of_the_http_api(value, changes):
    assert [one.record for one in parse(LABELS, value)] == [replace(PARSED, **changes)]


def test_an_avro_timestamp_is_the_time_of_a_label():
    class AvroDecoder:
        def decode(self, *_):
            return LABEL | {"at": datetime.fromtimestamp(5, UTC)}

    (outcome,) = parse_outcomes(LABELS, [Message(0, None)], AvroDecoder())
    assert outcome.record.at == 5


def test_a_cloud_event_identifies_a_business_event():
    data = {"request_id": "r", "name": "purchase", "value": 2}
    (outcome,) = parse(EVENTS, ENVELOPE | {"type": "dev.sluice.kpi.v1", "data": data})
    assert outcome.record == KpiEvent(event_id="shop#1", row=0, at=9.0, **data)


@pytest.mark.parametrize(
    ("value", "code", "reason"),
    [
        ([LABEL], "NotAnObject", "not an object"),
        (LABEL | {"label": None}, "InvalidRecord", "label: Field required"),
        (LABEL | {"request_id": 5}, "InvalidRecord", "request_id: "),
        ({"records": [5]}, "InvalidRecord", "records.0: "),
        (ENVELOPE | {"type": "other", "data": LABEL}, "InvalidCloudEvent", "dev.sluice.label.v1"),
    ],
)
def test_an_invalid_label_is_rejected_with_its_cause(value, code, reason):
    (rejection,) = parse(LABELS, value)
    assert rejection.code == code
    assert reason in rejection.reason


def test_every_rejection_is_found_although_the_service_lists_only_the_first(ledger):
    def submit(labels):
        result = ledger.take_labels(labels)
        return replace(result, refused=result.refused[:MAX_REPORTED])

    ids = [f"r{number}" for number in range(MAX_REPORTED + 20)]
    ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
    ledger.append_predictions(map(answered, ids))
    steps = [{"label": "cat"}, {"label": 1}, {"label": 0}, {"label": 0, "correction": True}]
    outcomes = parse(LABELS, *({"request_id": one, **step} for step in steps for one in ids))

    done = submit_outcomes(LABELS, outcomes, submit)

    assert +done.accepted == {"new": len(ids), "corrected": len(ids)}
    assert [
        (one.message.number // len(ids), one.request_id, one.code) for one in done.rejections
    ] == [
        *((0, one, "InvalidLabel") for one in ids),
        *((2, one, "ConflictingRecord") for one in ids),
    ]
    assert arm_outcomes(ledger, "churn", "churn-a", 0).wrong == len(ids)


def test_a_conflict_is_attributed_to_one_of_several_events_of_a_request(ledger):
    event, submit = {"request_id": "r", "name": "click", "value": 2}, partial(EVENTS.submit, ledger)
    submit_outcomes(EVENTS, parse(EVENTS, event | {"event_id": "b", "value": 1}), submit)
    outcomes = parse(EVENTS, *(event | {"event_id": one} for one in "abc"))
    done = submit_outcomes(EVENTS, outcomes, submit)
    assert (done.accepted["new"], [one.message.number for one in done.rejections]) == (2, [1])
