"""`sluice token` with the Secrets of a real API server."""

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from sluice.services.installation.target import Target
from sluice.services.serving.tokens import create_token
from support.cli.command_line import sluice
from support.kube.sluice_kinds import install_kinds


def test_deployments_share_a_secret_and_no_edit_undoes_another(control_plane, namespace, tmp_path):
    def run(*words):
        where = ("--kubeconfig", control_plane.kubeconfig, "-n", namespace, "-o", "json")
        told = sluice(tmp_path, "token", *words, *where)
        return sorted(one["client"] for one in json.loads(told.stdout))

    install_kinds(control_plane)
    target = Target(kubeconfig=control_plane.kubeconfig, namespace=namespace)
    with ThreadPoolExecutor(4) as pool:
        create = partial(create_token, target)
        list(pool.map(create, ("churn", "fraud") * 2, "aabb"))
    assert run("revoke", "churn", "a") == ["a"]
    assert (run("list", "churn"), run("list", "fraud")) == (["b"], ["a", "b"])
