"""Gates count each record once, beside any HTTP requests, and never read missing data as zero."""

import random
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

import pytest
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.rolloutrun import MAX_CHECKPOINT
from sluice_core.api.serving import MAX_REPLICAS
from sluice_core.api.v1alpha1 import Gate as GateSpec
from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import Arm, GateQuery, Verdict, Window
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import update
from sluice_judge.verdict import explain
from sluice_operator.controller.restore import dump_checkpoint
from sluice_operator.evidence.by_user import EvidenceByUser
from sluice_operator.evidence.envoy import EnvoyStats, window_from_stats
from sluice_operator.gateway.users import EDGES_MS
from sluice_operator.rollout.status import GateState, Status
from sluice_operator.streams.combined import CombinedEvidence
from sluice_operator.streams.evidence import RecordEvidence
from sluice_operator.streams.report import MAX_ABSENT, Reading
from support.operator.stream_process import StreamProcess

LAUNCH = "cluster_manager.cds.version_text"
STABLE, CANDIDATE, ROLLOUT = "m-old", "m-new", "m-new_2"
NOW = 5000.0
NOTHING = Arm(total=0, bad=0)


@dataclass
class Requests:
    """Envoy's statistics as an `EvidenceSource`."""

    values: dict[str, Any] = field(default_factory=lambda: {LAUNCH: "1"})
    buckets: dict[str, dict[float, int]] = field(default_factory=dict)
    error: str = ""

    def add(self, revision: str, *, ok: int = 0, failed: int = 0, milliseconds: float = 2) -> None:
        counts = {"total": ok + failed, "completed": ok + failed, "2xx": ok, "5xx": failed}
        for name, count in counts.items():
            key = f"cluster.{revision}.upstream_rq_{name}"
            self.values[key] = self.values.get(key, 0) + count
        buckets = self.buckets.setdefault(f"cluster.{revision}.upstream_rq_time", {})
        for edge in EDGES_MS:
            buckets[edge] = buckets.get(edge, 0) + (ok + failed) * (milliseconds <= edge)

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        stats = EnvoyStats(values=self.values, buckets=self.buckets)
        return tuple(
            one.no_data(self.error, away=True) if self.error else window_from_stats(one, stats)
            for one in questions
        )

    def format_query(self, question: GateQuery) -> str:
        return "/stats"


class Gate:
    """One gate that is polled as the core does: an error keeps the cursor."""

    def __init__(self, metric: str = Metric.ERROR_RATE, **query: Any) -> None:
        self.requests, self.process = Requests(), StreamProcess()
        self.processes, self.problem, self.has_stream = [self.process], "", True
        for revision in (STABLE, CANDIDATE):
            self.requests.add(revision)
            self.process.time(revision, 0, 0)
        query |= {"stable": STABLE, "candidate": CANDIDATE, "rollout": ROLLOUT, "is_split": True}
        self.query = GateQuery(gate="g", metric=metric, comparison="Relative", **query)

    def poll(self) -> Window:
        reports = tuple(one.report for one in self.processes)
        counted = RecordEvidence(Reading(reports=reports, problem=self.problem), lambda: NOW)
        records = EvidenceByUser(counted, counted) if self.has_stream else None
        (window,) = CombinedEvidence(self.requests, records).windows("m", (self.query,))
        if not window.error:
            self.query = replace(self.query, cursor=window.cursor)
        return window

    def count(self) -> tuple[Arm | None, Arm | None]:
        window = self.poll()
        assert not window.error
        return window.stable, window.candidate


def start(metric: str = Metric.ERROR_RATE, **query: Any) -> Gate:
    gate = Gate(metric, **query)
    gate.process.score(CANDIDATE, ok=500, failed=500)  # from an earlier attempt
    assert gate.count() == (NOTHING, NOTHING)
    return gate


@pytest.mark.parametrize(
    ("metric", "candidate"),
    [
        (Metric.ERROR_RATE, Arm(total=93, bad=3)),
        (Metric.REJECTION_RATE, Arm(total=100, bad=7)),
        (Metric.SAMPLE_RATIO, Arm(total=100, bad=3)),
    ],
)
def test_records_are_counted_once_without_any_http_traffic(metric: str, candidate: Arm) -> None:
    gate = start(metric)
    gate.process.score(STABLE, ok=900)
    gate.process.score(CANDIDATE, ok=90, rejected=7, failed=3)
    assert gate.count() == (Arm(total=900, bad=0), candidate)
    assert gate.count() == (NOTHING, NOTHING)


def test_records_are_added_to_requests() -> None:
    gate = start()
    gate.requests.add(CANDIDATE, ok=8, failed=2)
    gate.process.score(CANDIDATE, ok=99, failed=1)
    assert gate.count()[1] == Arm(total=110, bad=3)


def build_test(comparison: str, metric: str = Metric.ERROR_RATE) -> GateHypotheses:
    margin = 0.02 if comparison == "Absolute" else 1.5
    gate = {"name": "g", "metric": metric, "comparison": comparison, "margin": margin}
    return build_hypotheses(fill_gate(GateSpec.model_validate(gate)))


def judge(test: GateHypotheses, **traffic: tuple[int, int]) -> list[Evidence]:
    """Return the evidence after each of ten polls, given the candidate's successes and failures."""
    gate, found = start(), [Evidence()]
    for _ in range(10):
        for source, (ok, failed) in traffic.items():
            add = gate.requests.add if source == "requests" else gate.process.score
            usual = (ok + failed) // 200
            add(STABLE, ok=ok + failed - usual, failed=usual)
            add(CANDIDATE, ok=ok, failed=failed)
        found.append(update(test, Evidence.from_json(found[-1].to_json()), gate.poll()))
    return found[1:]


@pytest.mark.parametrize("comparison", ["Absolute", "Relative"])
@pytest.mark.parametrize(("small", "large"), [("requests", "records"), ("records", "requests")])
def test_much_good_traffic_does_not_hide_harm_to_the_other_kind(
    comparison: str, small: str, large: str
) -> None:
    test = build_test(comparison)
    found = judge(test, **{small: (0, 50), large: (49_750, 250)})
    assert Verdict.SAFE not in {one.verdict for one in found}
    assert found[-1].verdict is Verdict.HARM
    assert f"{small} show harm" in explain(test, found[-1])


@pytest.mark.parametrize("comparison", ["Absolute", "Relative"])
@pytest.mark.parametrize("sources", [["requests"], ["records"], ["requests", "records"]])
def test_a_healthy_candidate_is_safe_with_any_kind_of_traffic(
    comparison: str, sources: list[str]
) -> None:
    found = judge(build_test(comparison), **dict.fromkeys(sources, (49_750, 250)))
    assert found[-1].verdict is Verdict.SAFE


def test_the_sources_share_the_alpha_of_the_gate() -> None:
    test, arm = build_test("Absolute"), Arm(total=10, bad=3)
    window = Window(gate="g", stable=NOTHING, candidate=arm)
    alone = update(test, Evidence(), window).e_harm
    shared = update(test, Evidence(), replace(window, records=(NOTHING, arm))).e_harm
    assert shared == pytest.approx((alone + 1 + alone) / 3)


def test_fast_records_do_not_hide_slow_requests() -> None:
    gate, evidence = Gate(Metric.LATENCY_EXCEEDANCE), Evidence()
    test = build_test("Relative", Metric.LATENCY_EXCEEDANCE)
    for _ in range(20):
        gate.requests.add(STABLE, ok=10)
        gate.requests.add(CANDIDATE, ok=10, milliseconds=900)
        for revision in (STABLE, CANDIDATE):
            gate.process.time(revision, 0.004, 99_000)
            gate.process.time(revision, 5, 1000)
        evidence = update(test, evidence, gate.poll())
    assert evidence.verdict is Verdict.HARM


@pytest.mark.parametrize("metric", [Metric.ERROR_RATE, Metric.LATENCY_EXCEEDANCE])
def test_the_most_gates_and_replicas_fit_into_a_checkpoint(metric: str) -> None:
    gate, test, evidence = Gate(metric), build_test("Relative", metric), Evidence()
    draw = random.Random(1).randrange
    kinds = ["new", "requests_ok", "requests_rejected", "requests_failed"]
    kinds += [f"{kind}_{part}" for kind in ("errors", "rejections") for part in ("total", "bad")]
    names = [f"{role}_{kind}" for role in ("stable", "candidate") for kind in kinds]
    names += ["named", "unnamed", "unsplit"]
    gate.processes = [
        StreamProcess(name=f"m-stream-{draw(16**15):x}", started_at=NOW + draw(10**6) / 1000)
        for _ in range(MAX_REPLICAS + MAX_ABSENT)
    ]
    for _ in range(4):
        for revision in (STABLE, CANDIDATE):
            gate.requests.add(revision, ok=draw(10**6), failed=draw(10**3))
            for process in gate.processes:
                process.score(revision, ok=draw(10**8), rejected=draw(10**5), failed=draw(10**5))
                process.time(revision, 0.004, draw(10**6))
                process.time(revision, 0.02, draw(10**4))
                counts = {name: draw(10**3) if "bad" in name else draw(10**8) for name in names}
                process.count_users(ROLLOUT, **counts)
        evidence = update(test, evidence, gate.poll())
    assert all(one.windows for one in evidence.sources)
    state = GateState(test=test, evidence=evidence, cursor=gate.query.cursor)
    status = Status(deployment="m", gates={f"gate-{n}": state for n in range(MAX_GATES)})
    assert len(dump_checkpoint(status)) < 0.95 * MAX_CHECKPOINT


def test_a_shadow_is_judged_on_the_mirrored_records_that_reached_it() -> None:
    gate = start()
    gate.process.score(CANDIDATE, "mirrored", ok=6, failed=4, dropped=50)
    assert gate.count()[1] == Arm(total=10, bad=4)


def test_a_restarted_process_is_counted_from_zero() -> None:
    gate = start()
    gate.processes = [StreamProcess(started_at=NOW + 1)]
    gate.processes[0].score(CANDIDATE, ok=2000)
    assert gate.count()[1] == Arm(total=2000, bad=0)


def test_a_replica_that_misses_a_poll_loses_and_repeats_nothing() -> None:
    gate, other = start(), StreamProcess(name="pod-1", started_at=NOW + 1)
    other.score(CANDIDATE, ok=10)
    gate.processes.append(other)
    assert gate.count()[1] == Arm(total=10, bad=0)
    gate.processes.remove(other)
    other.score(CANDIDATE, failed=5)
    assert gate.count()[1] == NOTHING
    gate.processes.append(other)
    assert gate.count()[1] == Arm(total=5, bad=5)


@pytest.mark.parametrize("has_users", [False, True])
def test_many_replicas_that_miss_a_poll_repeat_nothing(has_users: bool) -> None:
    gate = start()
    others = [StreamProcess(name=f"pod-{n + 1}", started_at=NOW + 1) for n in range(MAX_ABSENT + 1)]
    others[0].score(CANDIDATE, ok=10)
    if has_users:
        others[0].count_users(ROLLOUT, named=10, candidate_errors_total=10)
    counts = []
    for reporting in (others, [], others):
        gate.processes = [gate.process, *reporting]
        counts.append(gate.count()[1])
    assert counts == [Arm(total=10, bad=0), NOTHING, NOTHING]


def test_an_old_replica_that_appears_late_adds_no_earlier_records() -> None:
    gate, other = start(), StreamProcess(name="pod-1")
    other.score(CANDIDATE, failed=1000)
    gate.processes.append(other)
    assert gate.count()[1] == NOTHING


def test_a_dead_scorer_is_an_error_and_no_request_is_lost() -> None:
    gate = start()
    gate.processes, gate.problem = [], "killed by SIGKILL"
    gate.requests.add(CANDIDATE, ok=300)
    window = gate.poll()
    assert (window.error, window.away) == ("cannot count records: killed by SIGKILL", True)
    gate.processes, gate.problem = [gate.process], ""
    assert gate.count()[1] == Arm(total=300, bad=0)


def test_a_waiting_scorer_is_an_error_once_its_records_are_counted() -> None:
    gate = start()
    gate.process.score(CANDIDATE, ok=4)
    gate.process.state, gate.process.message = "Waiting", "the broker is down"
    assert gate.count()[1] == Arm(total=4, bad=0)
    assert gate.poll().error == "cannot count records: the broker is down"


def test_missing_request_counts_are_an_error_although_records_flow() -> None:
    gate = start()
    gate.requests.error = "Envoy does not respond"
    gate.process.score(CANDIDATE, ok=1000)
    assert gate.poll().error == "Envoy does not respond"


def test_a_dead_scorer_does_not_protect_a_candidate_that_fails_requests() -> None:
    gate = start()
    gate.processes = []
    gate.requests.add(STABLE, ok=500)
    gate.requests.add(CANDIDATE, ok=30, failed=20)
    assert gate.count() == (Arm(total=500, bad=0), Arm(total=50, bad=20))


def test_a_gate_continues_when_the_stream_is_removed_and_added_again() -> None:
    gate = start()
    for has_stream in (False, True):
        gate.has_stream = has_stream
        gate.requests.add(CANDIDATE, ok=7)
        assert gate.count()[1] == Arm(total=7, bad=0)


def test_named_users_replace_records_and_come_from_one_replica() -> None:
    gate = start()
    gate.processes.append(StreamProcess(name="pod-1", started_at=NOW + 1))
    for process in gate.processes:
        process.score(CANDIDATE, ok=50, failed=50)
        process.count_users(ROLLOUT, named=100, candidate_errors_total=9, candidate_errors_bad=1)
    window = gate.poll()
    assert (window.candidate, window.by_user) == (Arm(total=9, bad=1), True)


def test_latency_needs_no_requests_to_choose_a_threshold() -> None:
    gate = Gate(Metric.LATENCY_EXCEEDANCE)
    assert "has served no requests yet" in gate.poll().error
    gate.process.time(STABLE, 0.004, 99)
    gate.process.time(STABLE, 0.009, 1)
    gate.count()
    gate.process.time(CANDIDATE, 0.02, 10)
    window = gate.poll()
    assert window.candidate == Arm(total=10, bad=10)
    assert window.table is not None
    assert window.table.names[0] == "0.005"


def test_latency_of_requests_and_of_records_is_never_pooled() -> None:
    """Pooled, the candidate would have 100 of 200 slow responses, and stable 100 of 2,000."""
    gate = start(Metric.LATENCY_EXCEEDANCE, threshold=timedelta(milliseconds=10))
    for revision, requests in ((STABLE, 1900), (CANDIDATE, 100)):
        gate.requests.add(revision, ok=requests)
        gate.process.time(revision, 0.02, 100)
    slow = Arm(total=100, bad=100)
    assert {gate.count(), gate.count()} == {
        (Arm(total=1900, bad=0), Arm(total=100, bad=0)),
        (slow, slow),
    }
    assert gate.count() == (NOTHING, NOTHING)


def test_each_kind_of_traffic_is_compared_with_its_own_p99() -> None:
    gate = Gate(Metric.LATENCY_EXCEEDANCE)
    gate.requests.add(STABLE, ok=100)
    gate.process.time(STABLE, 0.2, 100)
    first = gate.poll().table
    gate.process.time(CANDIDATE, 0.2, 10)
    window = gate.poll()
    assert first is not None
    assert window.table is not None
    assert (window.candidate, window.table.names) == (Arm(total=10, bad=0), first.names)


def test_a_threshold_between_the_buckets_is_an_error() -> None:
    gate = Gate(Metric.LATENCY_EXCEEDANCE, threshold=timedelta(milliseconds=70))
    gate.requests.buckets.clear()
    assert "nearest: 0.05 s and 0.1 s" in gate.poll().error
