"""`sluice apply` and `sluice delete` on a real API server."""

from sluice.services.installation.cluster.objects import ClusterObjects
from sluice.services.installation.target import Target
from sluice_core.api.load import load, parse
from sluice_kube.resources import FIELD_MANAGER, MODEL_DEPLOYMENT
from sluice_operator.controller.desired_spec import document_of
from support.cli.command_line import sluice
from support.house import ROOT
from support.kube.sluice_kinds import install_kinds

SAMPLES = ROOT / "manifests" / "samples"


def test_each_apply_stores_the_spec_of_its_file(control_plane, namespace, tmp_path):
    install_kinds(control_plane)
    where = ("--kubeconfig", control_plane.kubeconfig, "-n", namespace)
    api = ClusterObjects(Target(kubeconfig=control_plane.kubeconfig)).api
    for sample in ("canary", "ab-test", "shadow-then-canary", "manual-approval", "canary"):
        wanted = load(SAMPLES / f"{sample}.yaml")
        done = sluice(tmp_path, "apply", "-f", SAMPLES / f"{sample}.yaml", *where)
        assert done.returncode == 0, done.stderr
        stored = api.get(MODEL_DEPLOYMENT, namespace, wanted.metadata.name)
        assert parse(document_of(stored)).spec == wanted.spec
    # the operator applies its finalizer, which would remove all other fields of its manager
    with control_plane.client() as client:
        path = f"/apis/sluice.dev/v1alpha1/namespaces/{namespace}/modeldeployments"
        owners = client.get(f"{path}/{wanted.metadata.name}").json()["metadata"]["managedFields"]
    assert FIELD_MANAGER not in {one["manager"] for one in owners}
    assert sluice(tmp_path, "delete", wanted.metadata.name, *where).returncode == 0
    assert api.get(MODEL_DEPLOYMENT, namespace, wanted.metadata.name) is None
