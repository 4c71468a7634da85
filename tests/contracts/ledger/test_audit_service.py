"""Who can do what with the service's audit log, and the checkpoints that the service makes."""

import json
from base64 import b64encode
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
from sluice_core.types import Revision
from sluice_ledger.audit import AuditKind, AuditQuery
from sluice_ledger.audit.copies import read_checkpoints
from sluice_ledger.audit.log_file import export_pages
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.store import PostgresLedger, utc_today
from sluice_ledger.server.auth import token_digest
from sluice_operator.controller.audit.events import build_traffic_event
from sluice_operator.rollout.status import Status
from support.cli.command_line import sluice
from support.cli.forwarded_installation import ForwardedInstallation, build_objects
from support.eventually import eventually
from support.kube.forwarding_api import forwarding_api
from support.ledger.audit import SECRET, build_event, list_ids
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered
from support.ledger.service import TOKENS, service, token_of, tokens_file
from support.ledger.world import new_database

pytestmark = pytest.mark.integration
ENTRIES = "/v1/audit/entries"


def format_event(kind: str, **fields: object) -> dict[str, object]:
    return {"events": [{"id": "one", "time": "2026-03-01T00:00:00Z", "kind": kind, **fields}]}


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    folder = tmp_path_factory.mktemp("audit")
    entries = json.loads(tokens_file(folder).read_text())["tokens"]
    limited = {"scopes": ["operate", "read"], "namespaces": ["shop"]}
    entries.append({"name": "shop", "sha256": token_digest(token_of("shop"))} | limited)
    (file := folder / "limited.json").write_text(json.dumps({"tokens": entries}))
    with service(new_database(), folder, tokens_file=file) as running:
        yield running


def test_each_token_writes_only_its_own_kinds(address):
    allowed = {}
    for name in TOKENS.keys() - {"all"}:
        with address.http(name) as client:
            kinds = ("approval", "training", "erasure", "key")
            done = [one for one in kinds if client.post(ENTRIES, json=format_event(one)).is_success]
            allowed[name] = done + ["read"] * client.get(ENTRIES).is_success
    assert {name: done for name, done in allowed.items() if done} == {
        "auditor": ["read"],
        "backtester": ["training"],
        "privacy": ["erasure"],
        "recorder": ["training"],
    }


def test_an_auditor_traces_a_request_in_its_namespace(address, tmp_path):
    with address.ledger() as everyone:
        for namespace, version in (("depot", "1"), ("mill", "2")):
            revision = Revision(name=f"churn-{version}", uri=f"models:/churn/{version}")
            status = Status(deployment="churn", stable=revision, epoch=1)
            event = build_traffic_event("uid", status, None, datetime.fromtimestamp(0, UTC))
            everyone.in_namespace(namespace).append_audit([event])
            everyone.in_namespace(namespace).append_predictions([answered("r1", revision.name)])
    line = ("audit", "request", "r1", "--ledger", f"{address.url}?namespace=mill", "-o", "json")
    found = json.loads(sluice(tmp_path, *line, SLUICE_LEDGER_TOKEN=token_of("auditor")).stdout)
    assert [one["deployment"]["models"][0]["model"] for one in found["predictions"]] == ["churn/2"]


def test_a_limited_token_stays_in_its_namespace(address):
    with address.ledger() as everyone, address.ledger("shop") as limited:
        everyone.in_namespace("bank").append_audit([build_event(0)])
        limited.in_namespace("shop").append_audit([build_event(1)])
        (entry,) = limited.read_audit(AuditQuery(namespace="shop")).entries
        assert (entry.id, entry.writer) == ("e1", "token:shop")
        for call in (
            lambda: list_ids(limited),
            lambda: list_ids(limited, namespace="bank"),
            lambda: limited.append_audit([build_event(2, namespace="bank")]),
            lambda: arm_outcomes(limited.in_namespace("bank"), "churn", "churn-a", 0),
            limited.in_namespace("shop").export_audit,
        ):
            with pytest.raises(LedgerError, match="limited to shop"):
                call()
    with address.http("shop") as client:
        foreign = format_event("approval", namespace="bank")
        assert client.post(f"{ENTRIES}?namespace=shop", json=foreign).status_code == 400
        assert client.get(f"{ENTRIES}?namespace=shop&namespace=bank").status_code == 403


@pytest.mark.parametrize(
    "fields", [{"writer": "ledger"}, {"time": "2026-03-01"}, {"id": "a\x00"}, {"data": []}]
)
def test_an_invalid_event_is_rejected_with_its_field(address, fields):
    with address.http() as client:
        response = client.post(ENTRIES, json=format_event("approval", **fields))
    assert response.status_code == 400
    assert next(iter(fields)) in response.json()["error"]


def test_replicas_sign_and_copy_checkpoints_once_they_have_a_key(tmp_path):
    url, key, copy = new_database(), tmp_path / "key", tmp_path / "copy"
    settings = {"audit_key_file": key, "checkpoint_file": copy, "checkpoint_seconds": 1}
    with (
        service(url, tmp_path, **settings) as first,
        service(url, tmp_path, **settings) as second,
        first.http() as client,
        second.ledger() as ledger,
    ):
        ledger.append_audit([build_event(0)])
        eventually(lambda: "checkpoints_failing 1.0" in client.get("/metrics").text, 60)
        with pytest.raises(LedgerError, match="no key to sign"):
            ledger.request_checkpoint()
        key.write_text(SECRET)
        eventually(lambda: "checkpoints_failing 0.0" in client.get("/metrics").text, 60)
        assert list_ids(ledger, kinds=(AuditKind.KEY,)) == ["1"]
        ledger.append_audit([build_event(1)])
        options = ("--ledger", first.url, "-o", "json")
        token = {"SLUICE_LEDGER_TOKEN": token_of("auditor")}
        made = json.loads(sluice(tmp_path, "audit", "checkpoint", *options, **token).stdout)
        trust = ("--checkpoint", copy, "--key", made["key"])
        found = json.loads(sluice(tmp_path, "audit", "verify", *options, *trust, **token).stdout)
        assert (found["passed"], found["confirmed"], found["warnings"]) == (True, 3, [])
        assert ledger.get_checkpoint().note == made["checkpoint"]
    assert [one.size for one in read_checkpoints(copy)] == [2, 3]


def test_retention_deletes_no_entry():
    days = [utc_today()]
    with closing(PostgresLedger(new_database(), lambda: days[-1])) as ledger:
        ledger.append_audit([build_event(0)])
        checkpoint = ledger.sign_checkpoint([SECRET])
        days.append(days[0] + timedelta(days=4000))
        assert days[0] in ledger.maintain_partitions(1)
        assert verify_log(export_pages(ledger), [checkpoint]).confirmed == 2


def test_a_cluster_is_verified_with_its_earlier_tokens_and_its_config_map(tmp_path):
    url, tokens, key = new_database(), tmp_path / "earlier.json", tmp_path / "key"
    entry = {"name": "operator", "sha256": token_digest(token_of("operator")), "scopes": ["read"]}
    tokens.write_text(json.dumps({"tokens": [entry]}))
    key.write_text(SECRET)
    with (
        service(url, tmp_path, tokens_file=tokens, audit_key_file=key) as running,
        running.ledger("operator") as ledger,
        forwarding_api(tmp_path) as api,
    ):
        objects = list(build_objects())
        secret = next(one for one in reversed(objects) if one["kind"] == "Secret")
        secret["data"] = {"operator-token": b64encode(token_of("operator").encode()).decode()}
        cluster = ForwardedInstallation(api=api, folder=tmp_path)
        cluster.install(objects)
        cluster.connect("sluice-ledger", running.url)
        ledger.append_audit([build_event(0)])
        assert "Truncation cannot be detected" in cluster.run("audit verify -n shop").stdout
        kept = {"checkpoints": cluster.run("audit checkpoint -n shop").stdout}
        metadata = {"name": "sluice-ledger-checkpoints"}
        api.add(
            [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": kept}], "shop"
        )
        found = json.loads(cluster.run("audit verify -n shop -o json").stdout)
    assert (found["confirmed"], found["kept_in"]) == (2, ["ConfigMap sluice-ledger-checkpoints"])
