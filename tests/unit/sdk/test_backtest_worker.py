"""In a cluster, the author of a deployment cannot choose what the backtest's Job reads or loads."""

import json

import pytest
from sluice.services.backtest.worker import carry_out
from sluice_monitor.retraining.launcher import Request, parse_report
from sluice_monitor.retraining.worker import main

REQUEST_VARIABLE = "SLUICE_RETRAINING_REQUEST"


@pytest.mark.parametrize(
    ("step", "uri", "cause"),
    [
        ({"source": "other.csv"}, "models:/churn/2", "--allow-source"),
        ({"source": "past.db", "query": "SELECT 1"}, "models:/churn/2", "--allow-query"),
        ({"source": "past.db"}, "file:///models/own", "starts with models:/"),
        ({"source": "past.db"}, "models:/churn/2", "SLUICE_LEDGER_URL is not set"),
    ],
)
def test_the_job_uses_only_what_its_command_allows(tmp_path, monkeypatch, step, uri, cause):
    revisions = {
        "stable": {"name": "a", "uri": "models:/churn/1"},
        "candidate": {"name": "b", "uri": uri},
    }
    body = {
        "metadata": {"name": "churn", "namespace": "shop"},
        "spec": {
            "model": {"uri": uri},
            "strategy": {"type": "Shadow", "steps": [{"backtest": step}]},
        },
        "status": {"phase": "Progressing", **revisions},
    }
    monkeypatch.setenv(REQUEST_VARIABLE, Request(backtest=json.dumps(body)).model_dump_json())
    monkeypatch.delenv("SLUICE_LEDGER_URL", raising=False)
    assert main(["--allow-source", "past.db", "--report", str(tmp_path / "out")], carry_out) == 1
    assert cause in parse_report((tmp_path / "out").read_text()).message
