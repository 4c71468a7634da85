"""The operator process signs for one namespace, and verifies the statement in another."""

import json

from sluice import create_key
from sluice_kube.resources import GOVERNANCE_POLICY, MODEL_DEPLOYMENT
from support.cli.command_line import sluice
from support.eventually import eventually
from support.models.package_making import trip_package
from support.operator.stage import NAMESPACE, stage_on
from support.rollout.clearance import policy_body
from support.signing import NO_OWNER


def test_a_model_is_promoted_to_another_namespace(control_plane, namespace, tmp_path):
    digest = trip_package(tmp_path)
    entry = create_key(tmp_path / "stage.key", name="staging", stage="staging").entry
    needs = {"owner": False, "acceptance": True, "stage": {"minSoak": "1s"}}
    policies = (
        policy_body("staging", namespaces=[NAMESPACE], stage="staging", classes=NO_OWNER),
        policy_body("production", namespaces=[namespace], keys=[entry], classes={"low": needs}),
    )
    model = {"uri": (tmp_path / "package").as_uri(), "digest": digest}
    cluster = "--kubeconfig", control_plane.kubeconfig, "-n", NAMESPACE

    def promote():
        done = sluice(tmp_path, "stage", "promote", "churn", *cluster, *destination, "-o", "json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def list_unmet():
        shown = stage.cluster.get(MODEL_DEPLOYMENT, namespace, "churn").get("status", {})
        assert "governance" in shown
        return {one["name"] for one in shown["governance"]["requirements"] if not one["met"]}

    with stage_on(control_plane, tmp_path, has_metrics=False) as stage:
        for body in policies:
            stage.cluster.create(
                GOVERNANCE_POLICY, body | {"spec": body["spec"] | {"minimumClass": "Low"}}
            )
        stage.start_operator(STAGE_KEY_FILE=str(tmp_path / "stage.key"))
        stage.apply("churn", model["uri"], model=model)
        manifest = (tmp_path / "churn.yaml").read_text()
        copy = manifest.replace(f"namespace: {NAMESPACE}", f"namespace: {namespace}")
        assert control_plane.kubectl("apply", "-f", "-", stdin=copy).returncode == 0
        eventually(lambda: list_unmet() == {"Acceptance", "Stage"}, within=60)

        destination = "--to-namespace", namespace
        statement = eventually(promote, within=120, every=1)["statement"]
        assert (statement["result"], statement["verifiedBy"]) == ("FirstModel", "staging")
        eventually(lambda: not list_unmet(), within=60)
