"""Log-only mode with the operator process, a real API server and the ledger on PostgreSQL."""

import time
from contextlib import closing

import numpy as np
from sluice_client import PredictionLogger
from sluice_kube.resources import SELDON_MODEL
from sluice_ledger.audit import AuditQuery, list_entries
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.records import Label
from support.eventually import eventually
from support.kube.shared_plane import borrow_control_plane
from support.ledger.service import service, token_of
from support.ledger.world import new_database
from support.log_only import build_manifest
from support.operator.stage import NAMESPACE, stage_on

IDS = np.arange(2000)
RECORDS = {"records": [{"request_id": "a", "prediction": 1}]}


def test_logs_get_a_recommendation_and_their_token_cannot_write_other_predictions(tmp_path):
    (token := tmp_path / "token").write_text(token_of("all"))
    with (
        borrow_control_plane() as plane,
        service(new_database(), tmp_path) as address,
        stage_on(plane, tmp_path, has_metrics=False) as stage,
        closing(HttpLedger(address.url, token.read_text, NAMESPACE)) as ledger,
        PredictionLogger(
            f"{address.url}?namespace={NAMESPACE}", token=token_of("logger")
        ) as logger,
        address.http("logger") as http,
    ):
        stage.start_operator(LEDGER=address.url, LEDGER_TOKEN_FILE=str(token))
        stage.apply_all("fraud", build_manifest() | {"name": "fraud"})
        for version in (1, 2):
            logger.log(
                "fraud", version=version, request_id=IDS, prediction=IDS % 2, mirrored=version > 1
            )
        assert logger.flush(60).sent == 2 * len(IDS), stage.log_of(0)
        ledger.append_labels(
            Label(request_id=str(one), row=0, label=str(one % 2), at=time.time()) for one in IDS
        )

        stage.until("fraud", lambda status: status.get("phase") == "Recommended", 40)
        assert not stage.cluster.list(SELDON_MODEL, NAMESPACE)
        eventually(lambda: "'Recommended'" in str(list(list_entries(ledger, AuditQuery()))), 20)
        assert "Promoted" not in str(list(list_entries(ledger, AuditQuery())))

        stage.serving("served")
        for name, namespace in (("served", NAMESPACE), ("fraud", "default")):
            params = {"deployment": name, "version": "1", "namespace": namespace}
            assert http.post("/v1/logs", params=params, json=RECORDS).status_code == 409
        for path in ("/v1/predictions", "/v1/labels"):
            assert http.post(path, json=RECORDS).status_code == 403
