"""Stable and a blocked shadow in one real server, behind as many connections as Seldon's agent."""

import time
from concurrent.futures import ThreadPoolExecutor

import cloudpickle
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from support.eventually import eventually
from support.ledger.content import answers_to
from support.models.packages import loan_model, loan_package, seal_loans, write_model
from support.seldon.agent import seldon_server
from support.serving.loan_requests import one_loan

STABLE, SHADOW = "loans-aaaaaaaa", "loans-bbbbbbbb"
REQUESTS = 40


def test_stable_is_served_meanwhile_and_the_shadow_still_records_every_copy(tmp_path):
    blocker, ledger = tmp_path / "blocker", tmp_path / "ledger.db"

    def wait(rows):
        while blocker.exists():
            time.sleep(0.01)
        return rows

    def send(revision, number):
        headers = {
            "seldon-internal-model": f"{revision}_1",
            "x-request-id": f"r{number}",
            "x-sluice-candidate": f"{SHADOW}=0",
        }
        return server.client.post(
            f"/v2/models/{revision}_1/infer", json=one_loan(), headers=headers
        ).status_code

    loan_package(tmp_path / STABLE)
    write_model(tmp_path / SHADOW, None)
    model = make_pipeline(FunctionTransformer(wait), loan_model())
    (tmp_path / SHADOW / "model.pkl").write_bytes(cloudpickle.dumps(model))
    seal_loans(tmp_path / SHADOW)
    settings = {
        "SLUICE_LEDGER": f"sqlite:///{ledger}",
        "SLUICE_SPOOL": str(tmp_path / "spool"),
        "SLUICE_TIMEOUT_SECONDS": "120",
    }
    with seldon_server(tmp_path / "server", **settings) as server, ThreadPoolExecutor(20) as agent:
        for revision in (STABLE, SHADOW):
            server.download(tmp_path / revision, f"{revision}_1")
            server.load(f"{revision}_1")
        blocker.touch()
        try:
            sent = [
                [agent.submit(send, one, n) for one in (STABLE, SHADOW)] for n in range(REQUESTS)
            ]
            assert {original.result(20) for original, _ in sent} == {200}
        finally:
            blocker.unlink()
        assert {copy.result() for _, copy in sent} == {200, 429}
        eventually(lambda: all(len(answers_to(ledger, f"r{n}")) == 2 for n in range(REQUESTS)))
