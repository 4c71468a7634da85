from dataclasses import dataclass, field
from pathlib import Path

from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import Arm, GateQuery, Window
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.envoy import EnvoyEvidence
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.prometheus.source import PrometheusEvidence
from support.messages import assert_message


@dataclass
class Scripted:
    """A source that records which gates were queried."""

    total: int
    asked: list[tuple[str, ...]] = field(default_factory=list)

    def windows(self, name: str, questions: tuple[GateQuery, ...]) -> tuple[Window, ...]:
        self.asked.append(tuple(question.gate for question in questions))
        arm = Arm(total=self.total, bad=0)
        return tuple(Window(gate=q.gate, cursor=name, stable=arm) for q in questions)


def question(gate: str, metric: str) -> GateQuery:
    return GateQuery(
        gate=gate, metric=metric, comparison="Relative", stable="a", candidate="b", cursor="c"
    )


def test_each_query_goes_to_the_source_of_its_metric_and_order_is_kept():
    envoy, ledger = Scripted(total=1), Scripted(total=2)
    source = EvidenceByMetric({"ErrorRate": envoy, "Accuracy": ledger})
    questions = (
        question("g1", "Accuracy"),
        question("g2", "ErrorRate"),
        question("g3", "Accuracy"),
    )

    answers = source.windows("churn", questions)

    assert [(answer.gate, answer.stable.total) for answer in answers] == [
        ("g1", 2),
        ("g2", 1),
        ("g3", 2),
    ]
    assert (envoy.asked, ledger.asked) == ([("g2",)], [("g1", "g3")])


def test_a_metric_without_a_source_is_an_error_that_lists_the_supported_ones():
    source = EvidenceByMetric({"ErrorRate": Scripted(total=1), "Accuracy": Scripted(total=2)})
    (answer,) = source.windows("churn", (question("g", "Latency"),))
    assert_message(answer.error, "'Latency'", "Accuracy, ErrorRate")
    assert answer.cursor == "c"


def test_in_a_cluster_every_metric_has_exactly_one_source():
    counted = (*PrometheusEvidence.METRICS, *LedgerEvidence.METRICS)
    assert sorted(counted) == sorted(Metric)


def test_in_local_mode_two_metrics_have_no_source():
    counted = {*EnvoyEvidence.METRICS, *LedgerEvidence.METRICS}
    assert set(Metric) - counted == {Metric.FEATURE_DRIFT, Metric.COUNTERS}


def test_no_source_is_called_without_queries():
    envoy = Scripted(total=1)
    assert EvidenceByMetric({"ErrorRate": envoy}).windows("churn", ()) == ()
    assert envoy.asked == []


def test_a_query_is_formatted_by_its_source_if_supported():
    ledger = LedgerEvidence(lambda: SqliteLedger(Path("nowhere")))
    source = EvidenceByMetric({"ErrorRate": Scripted(total=1), "Accuracy": ledger})
    assert source.format_query(question("g1", "Accuracy")).startswith("ledger: ")
    assert source.format_query(question("g2", "ErrorRate")) == ""
    assert source.format_query(question("g3", "Latency")) == ""
