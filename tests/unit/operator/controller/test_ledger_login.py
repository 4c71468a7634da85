"""How the operator opens the ledger for each namespace."""

from contextlib import closing

import pytest
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import GateQuery
from sluice_kube.resources import SECRET
from sluice_ledger.errors import LedgerError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import sqlite_url
from sluice_operator.backend.target import LedgerToken
from sluice_operator.controller.factory import dependencies_factory
from sluice_operator.controller.ledger_login import open_with_secret
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.settings import settings_of
from sluice_operator.kube.cache import ObjectCache
from support.kube.memory_api_server import MemoryApiServer
from support.ledger.rows import answered, truth
from support.messages import raises

TOKEN = LedgerToken(secret="sluice-ledger", key="operator-token")


@pytest.mark.parametrize(
    ("namespace", "code", "names"),
    [("bank", "MissingSecret", []), ("shop", "MissingSecretKey", ["operator-token"])],
)
def test_the_error_names_the_secret_in_the_deployments_namespace(namespace, code, names):
    cluster = MemoryApiServer()
    metadata = {"namespace": "shop", "name": TOKEN.secret}
    cluster.create(SECRET, {"metadata": metadata, "data": {"label-token": "eA=="}})
    with raises(LedgerError, code, f"Secret {namespace}/sluice-ledger", *names):
        open_with_secret(cluster, namespace, "http://127.0.0.1:1", TOKEN)


@pytest.mark.parametrize("watched", [{}, {"SLUICE_NAMESPACES": "shop,bank"}])
def test_gates_in_a_shared_ledger_count_only_their_own_namespace(tmp_path, watched):
    settings = settings_of({"SLUICE_LEDGER": sqlite_url(tmp_path / "db")} | watched)
    built = dependencies_factory(settings)(MemoryApiServer(), ObjectCache(), PendingActions())
    spec = Spec.model_validate({"model": {"uri": "s3://m/1"}, "strategy": {"type": "Immediate"}})
    revisions = {"stable": "churn-a", "candidate": "churn-b"}
    query = GateQuery(gate="g", metric="Accuracy", comparison="Relative", cursor="0,0", **revisions)
    with SqliteLedger(tmp_path / "db") as ledger:
        for namespace, label in (("shop", "1"), ("bank", "0")):
            ledger.in_namespace(namespace).append_predictions([answered("r")])
            ledger.in_namespace(namespace).append_labels([truth("r", label)])
    for namespace, wrong in (("shop", 0), ("bank", 1)):
        body = {"metadata": {"namespace": namespace, "name": "churn", "uid": namespace}}
        evidence = built.clients(body, spec).evidence
        with closing(evidence._sources["Accuracy"]):
            (window,) = evidence.windows("churn", (query,))
        assert (window.stable.total, window.stable.bad) == (1, wrong)
