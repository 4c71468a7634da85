"""The verdict endpoint over HTTP, with statuses and records that the reconciler wrote."""

from base64 import b64encode
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import pytest
import yaml
from sluice.services.server.labels import run_verdict_server
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import DEPLOYMENT, LEASE, MODEL_DEPLOYMENT, ROLLOUT_RUN, SECRET
from sluice_ledger.records import Label
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.settings import Settings
from sluice_operator.controller.verdict.endpoint import build_endpoint
from sluice_operator.kube.rbac import CANARY, REPLICA_SET
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.reconcile import Intervals
from support.log_only import open_site
from support.operator.simulated_stage import SimulatedStage
from support.operator.stage import BAD, BETTER, GOOD, NAMESPACE

EXAMPLES = Path(__file__).parents[4] / "examples" / "verdicts"
PATH = f"/v1/verdicts/{NAMESPACE}/fraud"
GATES = [{"name": "errors", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.1"}]


class Site(SimulatedStage):
    """A deployment that serves its first model. `others` replaces objects for the endpoint."""

    http: httpx.Client

    def __init__(self):
        super().__init__()
        tokens = {"token": b64encode(b"secret\n").decode(), "empty": ""}
        self.others = {(SECRET, "sluice-verdict-tokens"): {"data": tokens}}
        self.renew_lease()
        self.serving("fraud")

    def renew_lease(self, age=0, holder="leader"):
        at = (datetime.now(UTC) - timedelta(seconds=age)).isoformat()
        self.others[LEASE, "sluice-operator"] = {
            "spec": {"holderIdentity": holder, "renewTime": at}
        }

    def start(self, uri, bake="0s", **analysis):
        steps = [
            {"setWeight": 20},
            {"analysis": {"gates": ["errors"], "minDuration": "5s"} | analysis},
        ]
        gates = [GATES[0] | {"minSamples": 100_000}] if analysis else GATES
        strategy = {"type": "Canary", "steps": steps}
        self.apply("fraud", uri, strategy=strategy, gates=gates, rollback={"bake": bake})
        status = self.until(
            "fraud", lambda s: s.get("candidate", {}).get("uri") == uri and s["step"]["index"]
        )
        return status["candidate"]["name"]

    def finish(self):
        self.until("fraud", lambda status: "candidate" not in status)

    def edit_status(self, **changes):
        body = self.get(MODEL_DEPLOYMENT, "fraud")
        self.others[MODEL_DEPLOYMENT, "fraud"] = body | {"status": body["status"] | changes}

    def run(self, kind, name, version=None, image="fraud:1"):
        metadata = {"annotations": {"sluice.dev/model-version": version}} if version else {}
        template = {"metadata": metadata, "spec": {"containers": [{"image": image}]}}
        self.others[kind, name] = {"spec": {"template": template}}

    def read(self, candidate=BETTER, baseline=GOOD, path=PATH):
        response = self.http.get(path, params={"candidate": candidate, "baseline": baseline})
        return "{verdict} {reason}".format_map(response.raise_for_status().json())

    def needs_rollback(self, candidate=BETTER, baseline=GOOD):
        query = {"candidate": candidate, "baseline": baseline, "expect": "Rollback"}
        response = self.http.get(PATH, params=query)
        assert response.json()["rollback"] == response.is_success
        return response.is_success


class Reader:
    def __init__(self, site):
        self.site = site

    def get(self, kind, namespace, name):
        found = self.site.others.get((kind, name))
        if isinstance(found, Exception):
            raise found
        is_stored = found is None and kind in {MODEL_DEPLOYMENT, ROLLOUT_RUN}
        return self.site.cluster.get(kind, namespace, name) if is_stored else found


@pytest.fixture(scope="module")
def http():
    with httpx.Client(headers={"authorization": "Bearer secret"}, trust_env=False) as client:
        yield client


@pytest.fixture
def site(http):
    site = Site()
    endpoint = build_endpoint(Settings(verdict_namespaces=(NAMESPACE,)), Reader(site))
    with endpoint.serve(("127.0.0.1", 0)) as port:
        site.http, http.base_url = http, f"http://127.0.0.1:{port}"
        yield site


@pytest.fixture
def safe(site):
    site.start(BETTER)
    assert site.read() == "Pending InProgress"
    site.finish()
    assert site.read() == "Safe GatesSafe"
    return site


def load(file, kind):
    documents = yaml.safe_load_all((EXAMPLES / file).read_text())
    return next(one["spec"] for one in documents if one["kind"] == kind)


def test_safe_applies_only_to_the_compared_versions(safe):
    assert safe.read(baseline=BAD) == "Pending OtherBaseline"
    assert safe.read(BAD) == "Pending UnknownVersion"
    assert safe.read(GOOD, BETTER) == "Pending Outdated"
    assert safe.read(BETTER, BETTER) == "Pending SameVersion"
    assert safe.read(path=f"{PATH}s") == "Pending UnknownDeployment"


def test_a_first_model_is_not_safe(site):
    assert site.read(GOOD, BETTER) == "Pending FirstModel"


def test_harm_applies_to_its_baseline_until_a_retry(site):
    revision = site.start(BAD)
    site.finish()
    assert site.read(BAD) == "Harm GateHarm"
    assert site.read(BAD, BETTER) == "Pending OtherBaseline"
    site.ask("fraud", "Retry", revision)
    site.until("fraud", lambda status: "candidate" in status)
    assert site.read(BAD) == "Pending InProgress"


@pytest.mark.parametrize(
    ("verb", "reason"), [("Abort", "Ended"), ("PromoteFull", "Unproven"), ("SkipStep", "Unproven")]
)
def test_a_manual_decision_is_no_verdict(site, verb, reason):
    site.ask("fraud", verb, site.start(BETTER))
    site.finish()
    assert site.read() == f"Pending {reason}"


@pytest.mark.parametrize(("action", "reason"), [("Proceed", "Unproven"), ("Rollback", "Ended")])
def test_an_inconclusive_analysis_is_no_verdict(site, action, reason):
    site.start(BETTER, maxDuration="5s", onInconclusive=action)
    site.finish()
    assert site.needs_rollback() == (action == "Rollback")
    assert site.read() == f"Pending {reason}"


def test_a_superseded_attempt_is_no_verdict(site):
    site.start(BETTER)
    site.start(BAD)
    assert site.read() == "Pending Ended"
    assert (site.needs_rollback(), site.needs_rollback(BAD)) == (True, False)


def test_an_aborted_version_needs_a_rollback_until_it_is_retried(site):
    revision = site.start(BETTER)
    site.ask("fraud", "Abort", revision)
    site.finish()
    assert site.needs_rollback()
    assert site.needs_rollback(baseline=BAD)
    assert not site.needs_rollback(GOOD, BETTER)
    site.renew_lease(age=61)
    assert site.needs_rollback()
    site.ask("fraud", "Retry", revision)
    site.until("fraud", lambda status: "candidate" in status)
    assert not site.needs_rollback()


def test_a_bake_is_pending(site):
    site.start(BETTER, bake="1h")
    site.finish()
    assert site.read() == "Pending InProgress"


def test_neither_version_is_safe_after_an_undo(safe):
    safe.ask("fraud", "Undo", safe.until("fraud", bool)["stable"]["name"])
    safe.until("fraud", lambda status: status["stable"]["uri"] == GOOD)
    assert (safe.read(), safe.read(GOOD, BETTER)) == ("Pending Outdated", "Pending Unproven")


def test_findings_against_a_promotion_withdraw_safe(safe):
    late = {"baseline": "x", "attempt": 2, "until": "2100-01-01T00:00:00Z", "overturned": "Labels"}
    for changes, expected in (
        ({"followUp": late}, "Pending Overturned"),
        ({"followUp": late | {"harmProven": True}}, "Harm Overturned"),
        ({"accepted": ["recall/Harm"]}, "Pending Unproven"),
        ({"governance": {"stable": {"state": "Lapsed"}}}, "Pending Unapproved"),
    ):
        safe.edit_status(**changes)
        assert safe.read() == expected


def test_safe_needs_a_leader_that_has_seen_the_spec(safe):
    for lease in ({"age": 61}, {"holder": ""}):
        safe.renew_lease(**lease)
        assert safe.read() == "Pending StaleStatus"
    safe.renew_lease()
    safe.apply("fraud", BAD)
    assert safe.read() == "Pending StaleStatus"


def test_safe_needs_the_record(safe):
    safe.cluster.delete(ROLLOUT_RUN, NAMESPACE, "fraud-2")
    assert safe.read() == "Pending Unproven"
    safe.others[ROLLOUT_RUN, "fraud-2"] = UnavailableError("no response")
    with pytest.raises(httpx.HTTPStatusError, match="503"):
        safe.read()


def test_a_request_needs_the_token_of_a_listed_namespace(site):
    query = "?candidate=2&baseline=1"
    for header in ("", "Bearer", "Bearer other", "Basic secret", "Bearer é".encode()):
        assert site.http.get(PATH + query, headers={"authorization": header}).status_code == 401
    assert site.http.get(f"/v1/verdicts/unlisted/fraud{query}").status_code == 401


def test_malformed_requests_are_refused(site):
    for query in ("", "candidate=2", "candidate=&baseline=1", "candidate=2&baseline=1&expct=Safe"):
        assert site.http.get(f"{PATH}?{query}").status_code == 400
    for body in (b"", b"[]", b"\xff", b"[" * 9000, b'{"candidateReplicaSet": 1}'):
        assert site.http.post(PATH, content=body).status_code == 400
    for metadata in ({}, {"expect": "Pending"}, {"expect": "Safe", "candidate": "2"}):
        hook = {"name": "fraud", "namespace": NAMESPACE, "metadata": metadata}
        assert site.http.post(PATH, json=hook).status_code == 400
    assert site.http.get("/v1/verdicts/fraud").status_code == 404
    assert site.http.get(f"{PATH}?candidate=2+a&baseline=1").json()["candidate"] == "2+a"


def test_the_flagger_hooks_follow_the_workloads(safe):
    canary = load("flagger.yaml", "Canary")
    safe.others[CANARY, "fraud"] = {"spec": canary}

    def list_consents(candidate, baseline, namespace=NAMESPACE):
        safe.run(DEPLOYMENT, "fraud", candidate)
        safe.run(DEPLOYMENT, "fraud-primary", baseline)
        codes = {}
        for hook in canary["analysis"]["webhooks"]:
            body = {"name": "fraud", "namespace": namespace, "phase": "Progressing"}
            body["metadata"] = hook["metadata"] | {"token": "secret"}
            request = httpx.Request("POST", safe.http.base_url.join(PATH), json=body)
            codes[hook["type"]] = safe.http.send(request).status_code
        return {name: code for name, code in codes.items() if code != 409}

    assert list_consents(BETTER, GOOD) == {"confirm-promotion": 200}
    assert not list_consents(BETTER, GOOD, "other")
    assert not list_consents(BETTER, BETTER)
    assert not list_consents(BAD, BETTER)
    safe.start(BAD)
    safe.finish()
    assert list_consents(BAD, BETTER) == {"rollback": 200}
    safe.ask("fraud", "Abort", safe.start(GOOD))
    safe.finish()
    assert list_consents(GOOD, BETTER) == {"rollback": 200}


def test_the_version_of_a_workload_is_its_image_tag(site):
    body = {"candidateReplicaSet": "new", "baselineReplicaSet": "old"}
    assert site.http.post(PATH, json=body).json()["reason"] == "UnknownWorkload"
    site.run(REPLICA_SET, "old")
    images = {"host:5000/a:v2": "v2", "a:v2@sha256:00": "v2", "host:5000/a": "", "a@sha256:00": ""}
    for image, version in images.items():
        site.run(REPLICA_SET, "new", image=image)
        assert site.http.post(PATH, json=body).json()["candidate"] == version


def test_the_argo_template_succeeds_only_on_safe():
    (metric,) = load("argo-analysis.yaml", "AnalysisTemplate")["metrics"]
    assert metric["successCondition"] == 'result.verdict == "Safe"'
    assert metric["failureCondition"] == 'result.verdict == "Harm" || result.rollback == true'
    assert (metric["failureLimit"], metric["consecutiveSuccessLimit"]) == (0, 1)
    assert metric["inconclusiveLimit"] == metric["count"] - 1
    step = load("argo-rollout.yaml", "Rollout")["strategy"]["canary"]["steps"][-1]
    arguments = {one["name"]: one.get("valueFrom") for one in step["analysis"]["args"]}
    for side, source in {"candidate": "Latest", "baseline": "Stable"}.items():
        assert arguments[f"{side}-hash"] == {"podTemplateHashValue": source}
        assert f"args.{side}-hash" in metric["provider"]["web"]["jsonBody"][f"{side}ReplicaSet"]


def test_the_argo_rollout_splits_requests_instead_of_connections():
    kinds = ("Rollout", "VirtualService", "DestinationRule")
    rollout, service, rule = (load("argo-rollout.yaml", kind) for kind in kinds)
    istio, (route,) = rollout["strategy"]["canary"]["trafficRouting"]["istio"], service["http"]
    subsets = [istio["destinationRule"][f"{side}SubsetName"] for side in ("stable", "canary")]
    assert istio["virtualService"]["routes"] == [route["name"]]
    assert [one["destination"]["subset"] for one in route["route"]] == subsets
    assert [one["name"] for one in rule["subsets"]] == subsets


def test_corrected_labels_overturn_the_verdict_on_logs(tmp_path, http):
    with open_site(tmp_path) as logs, run_verdict_server(logs.home, exposed=False) as port:

        def read():
            url = f"http://127.0.0.1:{port}/v1/verdicts/default/fraud?candidate=2&baseline=1"
            return "{verdict} {reason}".format_map(http.get(url).json())

        logs.apply()
        ids, predictions = logs.draw(2000, error_rate=0)
        stable = logs.flip(predictions, 0.1)
        logs.log("1", ids, stable)
        logs.log("2", ids, predictions, mirrored=True)
        logs.run()
        assert read() == "Safe GatesSafe"
        status = parse_status(logs.home.rollouts.find("fraud"))
        assert Intervals().until_next_pass(Decision(status=status)) == timedelta(seconds=15)
        logs.ledger.append_labels(
            Label(request_id=str(one), row=0, label=str(label), at=logs.now, correction=True)
            for one, label in zip(ids, stable, strict=True)
        )
        logs.run()
        assert read() == "Pending Overturned", "recent corrections are provisional"
        logs.run(600)
        assert read() == "Harm Overturned"
        logs.apply("2", "0")
        assert read() == "Pending OtherBaseline"


def test_a_pending_verdict_names_its_holds(site):
    site.start(BETTER, maxDuration="1h")
    site.until("fraud", lambda status: status["code"] == "WaitingForGates")
    answer = site.http.get(PATH, params={"candidate": BETTER, "baseline": GOOD}).json()
    (hold,) = answer["holds"]
    assert (hold["kind"], hold["subjects"]) == ("Analysis", ["errors"])
    assert hold["remedy"] in answer["message"]


@pytest.mark.parametrize(("concern", "is_harm"), [("Harm", True), ("FlagsMoved", False)])
def test_harm_that_waits_for_a_user_needs_a_rollback(site, concern, is_harm):
    site.start(BETTER, maxDuration="1h")
    site.edit_status(holds=[{"kind": "Finding", "key": f"2/finding/recall/{concern}"}])
    assert site.needs_rollback() == is_harm
