"""When labels arrive but do not pair, the waiting gate reports why."""

from dataclasses import replace

import pytest
from sluice_core.message import get_code
from sluice_core.tally import TallyQuery
from sluice_core.types import GateQuery
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.update import update
from sluice_judge.verdict import find_warning
from sluice_ledger.errors import OutdatedServiceError
from sluice_ledger.queries import PairingQuery
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.evidence.missing_pairs import CHECK_SECONDS
from sluice_operator.rollout.gates import format_unproven
from sluice_operator.rollout.status import GateState, Status
from support.ledger.rows import answered, truth

STABLE, SHADOW = "churn-a", "churn-b"


class WaitingGate:
    """A gate in a shadow, on a real ledger. Requests come in groups with a common prefix."""

    def __init__(self, ledger, tally=None, metric="Accuracy", maturity=0.0):
        self.ledger, self.now, self.evidence = ledger.in_namespace("shop"), 0.0, Evidence()
        self.test = GateHypotheses(
            metric=metric,
            comparison="Paired",
            margin=0.01,
            alpha_harm=0.01,
            alpha_safe=0.05,
            min_samples=100,
            maturity=maturity,
        )
        self.query = GateQuery(
            gate="quality",
            metric=metric,
            comparison="Paired",
            stable=STABLE,
            candidate=SHADOW,
            only_copies=True,
            tally=tally,
        )
        self.restart()
        self.wait(1)

    def restart(self):
        self.source = LedgerEvidence(lambda: self.ledger, lambda: self.now)

    def predict(self, group, *revisions, **other):
        self.ledger.append_predictions(
            answered(f"{group}{n}", by, str(n % 2), mirrored=by == SHADOW, **other)
            for by in revisions
            for n in range(20)
        )

    def label(self, group, count=20, namespace="shop"):
        labels = [truth(f"{group}{n}", str(n % 2)) for n in range(count)]
        self.ledger.in_namespace(namespace).append_labels(labels)

    def wait(self, polls=3, seconds=CHECK_SECONDS):
        """Poll the ledger, and return the code of the warning, which the status must show."""
        for _ in range(polls):
            self.now += seconds
            (window,) = self.source.windows("churn", (self.query,))
            assert not window.error
            self.query = replace(self.query, cursor=window.cursor)
            self.evidence = Evidence.from_json(update(self.test, self.evidence, window).to_json())
        gates = {"quality": GateState(test=self.test, evidence=self.evidence)}
        warning = find_warning(self.test, self.evidence)
        assert warning in format_unproven(Status(deployment="churn", gates=gates), gates)
        return get_code(warning)


@pytest.fixture(params=[TallyQuery(positive="1"), None], ids=["pair log", "counts"])
def gate(request, ledger):
    return WaitingGate(ledger, request.param)


def test_different_request_ids_are_reported_until_a_label_pairs(gate):
    gate.predict("a", STABLE)
    gate.predict("b", SHADOW)
    gate.label("a")
    assert gate.wait() == "DifferentRequestIds"
    gate.predict("c", STABLE, SHADOW)
    gate.label("c")
    assert gate.wait(1, seconds=1) == ""
    assert "unpaired" not in gate.evidence.to_json()


def test_the_cause_depends_on_which_requests_have_labels(gate):
    gate.predict("before", STABLE)
    gate.predict("mirrored", STABLE, SHADOW)
    gate.predict("skipped", STABLE)
    found = [gate.wait()]
    for group in ("unknown", "before", "skipped"):
        gate.label(group)
        found.append(gate.wait())
    assert found == ["", "UnmatchedLabels", "EarlierLabels", "UnmirroredLabels"]


def test_a_candidate_without_predictions_is_reported(ledger):
    gate = WaitingGate(ledger, metric="MeanAbsoluteError")
    gate.predict("a", STABLE)
    gate.label("a")
    assert gate.wait() == "NoShadowPredictions"


def test_the_labels_of_an_earlier_attempt_are_reported_also_after_a_restart(ledger):
    WaitingGate(ledger).predict("a", STABLE, SHADOW)
    gate = WaitingGate(ledger, TallyQuery(positive="1"))
    gate.label("a")
    gate.restart()
    assert gate.wait() == "EarlierLabels"


def test_labels_may_overtake_their_predictions(gate):
    gate.label("a")
    assert gate.wait(1) == ""
    gate.predict("a", STABLE)
    assert gate.wait(1) == ""
    gate.predict("a", SHADOW)
    assert gate.wait() == ""


def test_strays_and_the_labels_of_other_deployments_are_not_reported(gate):
    gate.predict("a", STABLE, SHADOW)
    gate.label("stray", 3)
    gate.label("a", 50, namespace="bank")
    assert gate.wait() == ""
    gate.predict("other", "fraud-a", deployment="fraud")
    gate.label("other", 30)
    assert gate.wait() == ""


def test_labels_that_are_not_due_are_not_missed(ledger):
    gate = WaitingGate(ledger, TallyQuery(positive="1"), maturity=3600.0)
    gate.predict("a", STABLE, SHADOW)
    gate.label("expired")
    assert gate.wait() == "ImmatureLabels"


def test_a_gate_that_had_a_labelled_pair_reports_nothing_after_a_restart(gate):
    gate.predict("a", STABLE, SHADOW)
    gate.label("a", 1)
    before = gate.wait()
    gate.restart()
    gate.wait(1)
    gate.label("unknown", 300)
    assert gate.wait() == before


def test_checks_are_rare_and_optional_and_end_with_the_first_labelled_pair(gate, monkeypatch):
    run, checks = gate.ledger.query, []

    def query_older_service(query):
        if isinstance(query, PairingQuery):
            checks.append(query)
            raise OutdatedServiceError("unknown query")
        return run(query)

    monkeypatch.setattr(gate.ledger, "query", query_older_service)
    gate.wait(6, seconds=CHECK_SECONDS / 3)
    gate.predict("a", STABLE, SHADOW)
    gate.label("a", 1)
    gate.wait()
    assert len(checks) == 2
