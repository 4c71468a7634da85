"""Under a GovernancePolicy, the token of a training job cannot shorten a rollout."""

from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from sluice.services.backtest.command import open_as_training_job, open_as_user
from sluice.services.backtest.submissions import read_submissions, write_submissions
from sluice_core.clearance import Clearance
from sluice_core.types import ActionVerb
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_operator.evidence.comparison import read_backtest
from sluice_operator.rollout.backtest import summarize_backtest
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.reconcile import DesiredState
from support.ledger.service import service
from support.ledger.world import new_database
from support.rollout.backtests import ACCURACY, BacktestRollout, draw_rows

pytestmark = pytest.mark.integration
EQUAL, WORSE = draw_rows(0, 0), draw_rows(0, -0.05)


@pytest.fixture
def clients(tmp_path):
    with (
        service(new_database(), tmp_path) as address,
        closing(address.ledger("recorder")) as training,
        closing(address.ledger("backtester")) as trusted,
        closing(address.ledger("operator")) as operator,
    ):
        yield {"training": training, "trusted": trusted, "operator": operator}


@pytest.fixture
def govern(monkeypatch):
    clearance = Clearance(policy="bank", risk_class="Low", digest="", policy_digest="")
    desired = partial(DesiredState, clearance=clearance)
    return lambda: monkeypatch.setattr("shadow_rollout.DesiredState", desired)


def start(clients, author, **gate):
    """Start a rollout without live labels, which reads backtests as the operator does."""

    def read_document(key):
        return found.body if (found := clients["operator"].get_document(key)) else ""

    def read_interface(name):
        is_stable = name == rollout.status.stable.name
        return ModelInterface(inputs=(), digest=name if is_stable else "sim://2")

    rollout = BacktestRollout(clients[author], ACCURACY | gate)
    read = partial(read_backtest, read_document, read_interface)
    rollout._clients = replace(rollout._clients, read_backtest=read)
    rollout.begin(EQUAL)
    return rollout


@pytest.mark.parametrize(
    ("author", "is_governed", "rows", "phase"),
    [
        ("training", True, EQUAL, "Shadowing"),
        ("training", True, WORSE, "RolledBack"),
        ("training", False, EQUAL, "Healthy"),
        ("trusted", True, EQUAL, "Healthy"),
    ],
)
def test_only_a_trusted_backtest_replaces_labels(clients, govern, author, is_governed, rows, phase):
    if is_governed:
        govern()
    rollout = start(clients, author)
    rollout.submit(rows)
    rollout.advance(5000)
    assert rollout.status.phase == phase
    assert sum(one.seen.backtest is not None for one in rollout.passes) == 1


@pytest.mark.parametrize(
    ("open_ledger", "role", "phase"),
    [(open_as_user, "backtest", "Healthy"), (open_as_training_job, "training", "Shadowing")],
)
def test_a_pull_request_is_untrusted_even_with_a_trusted_token(
    clients, govern, open_ledger, role, phase
):
    govern()
    rollout, tokens = start(clients, "trusted"), {role: nullcontext(clients["trusted"])}
    installation = SimpleNamespace(open_ledger=tokens.__getitem__)
    with open_ledger(installation, {"status": {"governance": {}}}) as rollout.ledger:
        rollout.submit(EQUAL)
    rollout.advance(5000)
    assert rollout.status.phase == phase


def test_a_new_policy_discounts_a_backtest_until_a_trusted_author_repeats_it(clients, govern):
    rollout = start(clients, "training")
    rollout.submit(EQUAL)
    govern()
    rollout.advance(4000)
    assert rollout.status.on_trial
    assert "backtest-token" in summarize_backtest(rollout.passes[-1].spec, rollout.status).reason
    rollout.ledger = clients["trusted"]
    rollout.submit(EQUAL)
    rollout.advance(1000)
    assert rollout.status.phase == "Healthy"


def test_a_training_job_changes_neither_a_trusted_result_nor_its_count(clients):
    rollout, training = start(clients, "trusted"), clients["training"]
    assert rollout.submit(draw_rows(0, 0, count=300)).verdict == "Inconclusive"
    rollout.ledger = training
    assert rollout.submit(EQUAL).verdict == "Safe"
    rollout.advance(5000)
    assert rollout.status.phase == "Shadowing"
    key = DocumentKey(kind=DocumentKind.TRUSTED_BACKTEST, deployment="model", name="sim://2")
    with pytest.raises(LedgerError, match="requires backtest"):
        training.put_document(key, "{}")
    assert write_submissions(training, "model", [], read_submissions(training, "model")[1])
    rollout.ledger = clients["trusted"]
    assert rollout.submit(EQUAL).submission == 2


def test_accepting_an_untrusted_finding_waives_nothing(clients, govern):
    govern()
    rollout = start(clients, "training", onHarm="Pause")
    rollout.submit(WORSE)
    assert "the candidate is worse" in rollout.status.pause.message
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(5000)
    assert rollout.status.shown_phase == "Shadowing"
    assert not rollout.status.has_accepted("quality")
    rollout.ledger = clients["trusted"]
    rollout.submit(WORSE)
    assert rollout.status.shown_phase == "Paused"
    rollout.act(ActionVerb.ACCEPT)
    rollout.advance(1000)
    assert rollout.status.phase == "Healthy"
