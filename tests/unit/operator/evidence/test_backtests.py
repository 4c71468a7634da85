"""The operator uses only the latest backtest of the packages that its revisions serve."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.holds import Hold
from sluice_core.api.v1alpha1 import Gate
from sluice_core.backtest import BACKTEST, Backtest, name_failure
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses
from sluice_operator.evidence.comparison import read_backtest
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.status import GateBacktest, GateState, Pause, PauseReason
from support.rollout.specs import CANDIDATE, NOW, STABLE, status

RESULT = Backtest(at=NOW, stable=STABLE.name, labels=100)
EARLIER, LATER = (Backtest(at=NOW + timedelta(minutes=one)) for one in (-1, 1))


def read(current, result, failure=None):
    stored = {CANDIDATE.name: result, name_failure(CANDIDATE.name, current.attempt): failure}
    return read_backtest(
        lambda key: BACKTEST.dump_json(one).decode() if (one := stored[key.name]) else "",
        lambda name: ModelInterface(inputs=(), digest=name),
        current,
    )


@pytest.mark.parametrize(
    ("result", "failure", "expected"),
    [
        (RESULT, EARLIER, RESULT),
        (RESULT, LATER, LATER),
        (None, LATER, replace(LATER, is_untrusted=True)),
        (Backtest(at=NOW, stable="another package"), None, None),
    ],
)
def test_the_latest_backtest_against_stable_counts(result, failure, expected):
    assert read(status(), result, failure) == expected


def judged(labels, **fields):
    test = build_hypotheses(Gate(name="quality", metric="Detection"))
    facts = Backtest(at=NOW, labels=labels)
    past = GateBacktest(facts=facts, terms=(), test=test, evidence=Evidence())
    return status(gates={"quality": GateState(test=test, backtest=past)}, **fields)


def held(labels, reason=PauseReason.TRADE_OFF):
    return judged(labels, pause=Pause(reason=reason, since=NOW), holds=(Hold(kind="Finding"),))


@pytest.mark.parametrize("reason", [PauseReason.TRADE_OFF, PauseReason.MANUAL])
@pytest.mark.parametrize(("labels", "expected"), [(150, RESULT), (5000, None)])
def test_a_much_smaller_table_does_not_end_a_trade_off(labels, expected, reason):
    assert read(held(labels, reason), RESULT) == expected


def test_a_failed_job_does_not_end_a_trade_off():
    assert read(held(100), RESULT, LATER) == RESULT
