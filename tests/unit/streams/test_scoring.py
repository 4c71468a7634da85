"""Scoring a micro-batch, with fake model servers and without a broker."""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest
from confluent_kafka import Message
from sluice_core.api.serving import Stream
from sluice_ledger.batch import digest_user
from sluice_operator.gateway import users as gateway
from sluice_streams.deployment import STALE_SECONDS, DeploymentWatch
from sluice_streams.scoring.batch import (
    MAX_STRIKES,
    ModelUnavailableError,
    Reply,
)
from sluice_streams.scoring.messages import Outgoing
from sluice_streams.scoring.metrics import EDGES_MS
from sluice_streams.scoring.recorder import read_predictions
from sluice_streams.scoring.records import Record, RecordParser
from sluice_streams.scoring.scorer import MAX_RECORDS, MIN_RECORDS, Scorer, choose_limit
from sluice_streams.scoring.shadow import MAX_WAITING_BATCHES
from sluice_streams.scoring.users import SLOT_MS
from sluice_streams.settings import Settings
from sluice_streams.worker import Context, WorkerStatus
from sluice_topics.errors import TopicError
from sluice_topics.formats import Decoder
from support.streams.home import CANDIDATE, STABLE, build_object
from typing_extensions import override

MAX_QUOTED_BYTES = 64 * 1024
STREAM = {
    "brokers": "kafka://broker.invalid:9092",
    "input": "in",
    "output": "out",
    "rejected": "no",
}


@dataclass
class FakeModels:
    """Predicts the field `x`. The field with a revision's name sets its outcome there."""

    outages: Counter[str] = field(default_factory=Counter)
    """How many more calls to each revision fail."""
    reach: int = MAX_RECORDS
    on_call: Callable[[str], object] = str
    subject: str = ""

    def score(self, revision: str, records: Sequence[Record], **_: Any) -> Reply:
        self.on_call(revision)
        if self.outages[revision]:
            self.outages[revision] -= 1
            raise ModelUnavailableError(revision, "timeout", code="ModelTimeout", is_suspect=True)
        fields = [json.loads(one.body) for one in records[: self.reach]]
        outcomes = [one.get(revision) for one in fields]
        if "crash" in outcomes:
            raise ModelUnavailableError(revision, "gone", code="ModelUnavailable", is_suspect=True)
        rows = [row for row, outcome in enumerate(outcomes) if not outcome]
        values = [fields[row].get("x", 0) for row in rows]
        recorded = {"prediction": list(map(str, values)), "confidence": [0.5] * len(rows)}
        return Reply(
            revision=revision,
            rows=rows,
            outputs={"prediction": values},
            recorded=recorded | ({"subject": [self.subject] * len(rows)} if self.subject else {}),
            segments={"region": ["north"] * len(rows)},
            problems=[(row, one, "Bad", "why") for row, one in enumerate(outcomes) if one],
            seconds=0.002,
        )


class Rig:
    """A scorer whose commits go to lists."""

    def __init__(self, stream: Mapping[str, str] = {}, **traffic: int) -> None:
        self.body, self.now = build_object({**STREAM, **stream}, **traffic), 0.0
        self.watch = DeploymentWatch(lambda: self.body, lambda: self.now)
        self.watch.refresh()
        self.context = Context(
            settings=Settings(stream_deployment="loans", ledger="sqlite:///unused.db"),
            stream=Stream.model_validate({**STREAM, **stream}),
            watch=self.watch,
        )
        self.scorer, self.models = Scorer(self.context), FakeModels()
        self.topics: dict[str, list[Outgoing]] = {"out": [], "no": []}

    def commit(self, messages: Mapping[str, Iterable[Outgoing]]) -> None:
        for topic, outgoing in messages.items():
            self.topics[topic] += outgoing

    def process(self, values: Iterable[Any]) -> None:
        parser = RecordParser(self.context.stream, Decoder({}))
        self.scorer.process(to_messages(values), parser, self.models, self, WorkerStatus("scorer"))  # type: ignore[arg-type]  # only `commit` is used

    def read(self, topic: str, name: str) -> list[Any]:
        return [json.loads(one.value).get(name) for one in self.topics[topic]]

    def count(self, name: str, **labels: str) -> float:
        labels["deployment"] = "loans"
        return self.context.registry.get_sample_value(f"sluice_stream_{name}", labels) or 0

    def count_users(self, name: str) -> float:
        return self.count("users_total", rollout=f"{CANDIDATE}_1", count=name)


def to_message(value: Any, offset: int = 0, **more: Any) -> Message:
    raw = json.dumps(value).encode() if isinstance(value, dict) else value
    return Message(topic="in", partition=0, offset=offset, value=raw, **more)


def to_messages(values: Iterable[Any]) -> list[Message]:
    return [v if isinstance(v, Message) else to_message(v, n) for n, v in enumerate(values)]


def score(models: FakeModels, values: Iterable[Any], **traffic: int) -> Rig:
    rig = Rig({"userField": "user"}, **traffic)
    rig.models, rig.context.stop.wait = models, lambda _: False
    rig.process(values)
    return rig


def test_weight_applies_per_record_and_results_keep_the_input_order() -> None:
    rig = Rig(desiredWeight=20)
    rig.models.reach = 300
    rig.process({"x": n} for n in range(2000))
    served = rig.read("out", "revision").count(CANDIDATE)
    assert rig.read("out", "prediction") == list(range(2000))
    assert 340 < served < 460
    assert rig.count("records_total", revision=CANDIDATE, outcome="ok") == served
    assert rig.count("record_seconds_count", revision=CANDIDATE) == 1


@pytest.mark.parametrize("has_users", [False, True])
def test_weight_of_one_percent_gives_the_candidate_one_percent(has_users: bool) -> None:
    values = ({"user": n} if has_users else {} for n in range(10_000))
    rig = score(FakeModels(), values, desiredWeight=1)
    assert 60 < rig.count("records_total", revision=CANDIDATE, outcome="ok") < 140


def test_user_keeps_one_revision_whether_named_by_field_or_header() -> None:
    rig = Rig({"userField": "user"}, desiredWeight=50)
    rig.process({"user": n} for n in range(50))
    rig.process(to_message({}, n, headers=[("X-Sluice-User", b" %d" % n)]) for n in range(50))
    revisions = rig.read("out", "revision")
    assert revisions[:50] == revisions[50:]
    assert set(revisions) == {STABLE, CANDIDATE}


def test_record_that_the_candidate_fails_counts_against_it_and_is_scored_by_stable() -> None:
    rig = Rig(desiredWeight=100)
    rig.process([{}, {CANDIDATE: "failed"}, {CANDIDATE: "rejected", STABLE: "rejected"}])
    assert rig.read("out", "revision") == [CANDIDATE, STABLE]
    assert rig.read("no", "offset") == [2]
    for outcome in ("ok", "failed", "rejected"):
        assert rig.count("records_total", revision=CANDIDATE, outcome=outcome) == 1
        assert rig.count("records_total", revision=STABLE, outcome=outcome) == 0


@pytest.mark.parametrize(
    ("outages", "failed"),
    [({CANDIDATE: 1}, 0), ({CANDIDATE: 1, STABLE: 9}, 0), ({CANDIDATE: 2}, 5)],
)
def test_candidate_is_blamed_only_for_a_repeated_outage_of_its_own(
    outages: dict[str, int], failed: int
) -> None:
    rig = score(FakeModels(Counter(outages)), [{}] * 5, desiredWeight=100)
    assert rig.count("records_total", revision=CANDIDATE, outcome="failed") == failed
    assert rig.read("out", "revision") == [STABLE] * failed + [CANDIDATE] * (5 - failed)


def test_outage_of_stable_rejects_nothing() -> None:
    rig = score(FakeModels(Counter({STABLE: 100 * MAX_STRIKES})), [{}] * 5)
    assert (rig.read("out", "revision"), rig.topics["no"]) == ([STABLE] * 5, [])


def test_outage_of_one_of_two_replicas_rejects_nothing() -> None:
    models, is_dead = FakeModels(), iter([1, 0] * 100)
    models.on_call = lambda revision: models.outages.update({revision: next(is_dead, 0)})
    rig = score(models, [{}] * 5)
    assert (rig.read("out", "revision"), rig.topics["no"]) == ([STABLE] * 5, [])


def test_record_that_crashes_the_server_is_isolated_and_rejected() -> None:
    rig = score(FakeModels(), [{STABLE: "crash"} if n == 77 else {} for n in range(200)])
    assert (rig.read("no", "offset"), len(rig.topics["out"])) == ([77], 199)


def test_rollback_during_a_batch_discards_its_results_before_the_epoch_advances() -> None:
    rig, epochs = Rig(desiredWeight=100), []

    def roll_back(revision: str) -> None:
        rig.body = build_object(STREAM, 2, desiredWeight=0)
        rig.watch.refresh()
        epochs.append((revision, rig.count("epoch")))

    rig.models.on_call = roll_back
    rig.process([{}])
    assert epochs == [(CANDIDATE, 1), (STABLE, 2)]
    assert rig.read("out", "revision") == [STABLE]


@pytest.mark.parametrize("weight", [0, 100])
@pytest.mark.parametrize("is_stale_at_first", [False, True])
def test_stale_routes_deliver_nothing_until_the_object_is_read_again(
    weight: int, is_stale_at_first: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig, waits = Rig(desiredWeight=weight), []

    def expire(_: str) -> None:
        rig.now = STALE_SECONDS + 1

    def read_again(_: float) -> bool:
        waits.append((rig.read("out", "revision"), rig.count("candidate_weight")))
        rig.body["status"]["stable"]["name"] = "loans-restored"
        rig.body["status"]["traffic"]["desiredWeight"] = 0
        rig.watch.refresh()
        return False

    rig.models.on_call, rig.now = expire, is_stale_at_first * (STALE_SECONDS + 1)
    monkeypatch.setattr(rig.context.stop, "wait", read_again)
    rig.process([{}])
    assert (waits, rig.read("out", "revision")) == ([([], 0)], ["loans-restored"])


def test_after_a_failover_stable_is_not_needed() -> None:
    rig = Rig(desiredWeight=10)
    rig.body["status"]["pause"] = {"reason": "StableAway"}
    rig.watch.refresh()
    rig.models.outages[STABLE] = -1
    rig.process([{}, {CANDIDATE: "rejected"}])
    assert (rig.read("out", "revision"), rig.read("no", "revision")) == ([CANDIDATE], [CANDIDATE])


def test_registry_outage_is_reported_and_rejects_nothing() -> None:
    rig, status = Rig(), WorkerStatus("scorer")

    class UnavailableDecoder(Decoder):
        @override
        def decode(self, *_: Any, **__: Any):
            rig.context.stop.set()
            raise TopicError("down", code="SchemaRegistryUnavailable")

    parser = RecordParser(rig.context.stream, UnavailableDecoder({}))
    rig.scorer.process(to_messages([{}]), parser, rig.models, rig, status)  # type: ignore[arg-type]  # only `commit` is used
    assert (status.report.code, rig.topics) == ("SchemaRegistryUnavailable", {"out": [], "no": []})


def test_stopping_during_an_outage_commits_nothing() -> None:
    rig = Rig()
    rig.models.outages[STABLE], rig.models.on_call = -1, lambda _: rig.context.stop.set()
    rig.process([{}, b"not JSON"])
    assert rig.topics == {"out": [], "no": []}


@pytest.mark.parametrize(
    ("message", "code"),
    [
        (to_message({"id": None}), "MissingRequestId"),
        (to_message({"id": 1.5}), "InvalidIdentifier"),
        (to_message({"id": "a\nb"}), "InvalidRequestId"),
        (to_message({"id": "€" * 200}), "InvalidRequestId"),
        (to_message({}, headers=[("x-request-id", b"\xff")]), "InvalidRequestId"),
        (to_message({"id": 1}, key=b"k" * 900_000), "KeyTooLarge"),
        (to_message(b'{"id": 1, "x": ' + b"[" * 500 + b"]" * 500 + b"}"), "UnsupportedValue"),
        (to_message(b"\x01" * 900_000), "NotJson"),
    ],
    ids=lambda one: one if isinstance(one, str) else "",
)
def test_invalid_record_is_rejected_in_a_message_that_kafka_accepts(
    message: Message, code: str
) -> None:
    rig = Rig({"idField": "id"})
    rig.process([message, {"id": 7}])
    ((key, value, _),) = rig.topics["no"]
    assert (rig.read("no", "code"), rig.read("out", "request_id")) == ([code], ["7"])
    assert len(key or b"") + len(value) < 1_000_000
    assert rig.read("no", "truncated") == [len(message.value() or b"") > MAX_QUOTED_BYTES]


def test_model_receives_the_metadata_columns_and_an_id_may_be_nested() -> None:
    stream = Stream.model_validate(STREAM | {"idField": "order.id", "userField": "_kafka_key"})
    message = to_message({"order": {"id": 7}}, 5, key=b"\x00\x01", timestamp=(1, 1500))
    (record,), (flat,) = RecordParser(stream, Decoder({})).parse(
        [message, to_message({"order": 7})]
    )
    assert (record.request_id, record.user, flat.code) == ("7", "0001", "MissingRequestId")
    assert json.loads(record.body) == {
        "order": {"id": 7},
        "_kafka_key": "0001",
        "_kafka_timestamp": "1970-01-01T00:00:01.500000+00:00",
        "_kafka_partition": 0,
        "_kafka_offset": 5,
    }


def test_avro_bytes_are_hexadecimal_as_in_training() -> None:
    schema = {"type": "record", "name": "R", "fields": [{"name": "x", "type": "bytes"}]}
    parser = RecordParser(Stream.model_validate(STREAM), Decoder({}, schema=json.dumps(schema)))
    (record,), _ = parser.parse([to_message(b"\x04\xca\xfe")])
    assert json.loads(record.body)["x"] == "cafe"


def test_ledger_receives_only_this_deployments_results() -> None:
    rig = Rig({"userField": "user"})
    rig.process([{"x": 3, "user": "ann"}])
    entry = rig.topics["out"][0].entry or b""
    foreign = [entry.replace(b"default/", b"other/"), b"{", b"{}", b'["default/loans"]', None]
    messages = [to_message({}, headers=[("sluice-ledger", one)]) for one in (entry, *foreign)]

    (one,) = read_predictions([*messages, to_message({})], rig.context)

    assert (one.request_id, one.revision, one.prediction) == ("in-0-0", STABLE, "3")
    assert (one.subject, one.segments) == (digest_user("ann"), {"region": "north"})


def test_ledger_receives_the_subject_of_a_record_apart_from_its_user() -> None:
    rig = Rig({"userField": "user", "subjectField": "applicant"})
    rig.process([{"x": 3, "user": "clerk", "applicant": 7}, {"x": 4}])
    messages = [to_message({}, headers=[("sluice-ledger", one.entry)]) for one in rig.topics["out"]]

    found = [(one.subject, one.row_subject) for one in read_predictions(messages, rig.context)]

    assert found == [(digest_user("clerk"), digest_user("7")), (None, None)]


def test_subject_from_the_model_server_is_added_to_that_of_the_record() -> None:
    rig = Rig({"subjectField": "applicant"})
    rig.models.subject = "default"
    rig.process([{}, {"applicant": 7}])
    messages = [to_message({}, headers=[("sluice-ledger", one.entry)]) for one in rig.topics["out"]]

    found = [one.row_subject for one in read_predictions(messages, rig.context)]

    assert found == ["default", f"{digest_user('7')} default"]


def test_slow_shadow_drops_batches_instead_of_delaying_results() -> None:
    rig = Rig(mirrorPercent=100)
    for _ in range(MAX_WAITING_BATCHES + 1):
        rig.process([{}, {CANDIDATE: "failed"}])

    (mirrored,) = rig.scorer.shadow.mirror_next(rig.models)

    assert (mirrored.revision, mirrored.mirrored) == (CANDIDATE, True)
    assert set(rig.read("out", "revision")) == {STABLE}
    for outcome, records in {"ok": 1, "failed": 1, "dropped": 2}.items():
        assert rig.count("mirrored_total", revision=CANDIDATE, outcome=outcome) == records


def test_burst_of_one_users_failures_is_one_event(monkeypatch: pytest.MonkeyPatch):
    rig = Rig({"userField": "user"}, desiredWeight=50)
    bad = {"user": "ann", STABLE: "failed", CANDIDATE: "failed"}

    def count(now: float) -> list[float]:
        monkeypatch.setattr(time, "time", lambda: now)
        rig.process([bad] * 20 + [{"user": "bob"}] * 20 + [{}] * 3)
        names = ("new", "errors_total", "errors_bad", "requests_failed")
        return [
            rig.count_users(f"stable_{one}") + rig.count_users(f"candidate_{one}") for one in names
        ]

    assert count(1e9) == [5, 5, 1, 20]
    assert count(1e9 + SLOT_MS / 1000) == [5 + 3, 5 + 4, 1 + 0, 20 + 20]


def test_dominant_user_is_flagged_until_others_outweigh_them() -> None:
    rig, flags = Rig({"userField": "user"}, desiredWeight=50), []
    for users in (2, 2, 100):
        rig.process({"user": n % users} for n in range(999))
        flags.append((rig.count_users("dominant_set"), rig.count_users("dominant_cleared")))
    assert flags == [(1, 0), (1, 0), (1, 1)]


def test_batches_grow_under_load_and_shrink_for_a_slow_model() -> None:
    assert choose_limit(2000, 2000, 0.02) == MAX_RECORDS
    assert choose_limit(2000, 1, 0.02) == 2000
    assert choose_limit(2000, 2000, 4) == 500
    assert choose_limit(2000, 10, 60) == MIN_RECORDS


def test_latency_buckets_are_the_gateways() -> None:
    assert EDGES_MS == gateway.EDGES_MS
