"""A server whose spool is ephemeral waits for an unavailable ledger."""

import signal
import subprocess

import pytest
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.outcomes import arm_outcomes
from support.models.packages import loan_package
from support.serving.loan_requests import one_loan
from support.serving.process import Server, running

pytestmark = pytest.mark.integration


def test_the_spool_of_an_unloaded_model_is_shipped_when_the_ledger_recovers(host, tmp_path):
    place = tmp_path / "away" / "ledger.db"
    place.parent.write_text("a file where the folder of the ledger should be")
    server = Server(
        host=host,
        folder=tmp_path / "server",
        package=tmp_path / "package",
        digest=loan_package(tmp_path / "package"),
        ledger=f"sqlite:///{place}",
        spool=str(tmp_path / "spool"),
        limits=["env", "SLUICE_LINGER_SECONDS=60"],
    )
    with running(server):
        server.infer(one_loan()).raise_for_status()
        if host == "mlserver":  # the other server unloads its model when it stops
            server.client.post("/v2/repository/models/loans/unload").raise_for_status()
        server.process.send_signal(signal.SIGTERM)
        with pytest.raises(subprocess.TimeoutExpired):
            server.process.wait(3)
        place.parent.unlink()
        server.process.wait(30)
    with SqliteLedger(place) as ledger:
        assert arm_outcomes(ledger, "loans", server.revision, 0).cursor == 1
