"""The example of a Spark Connect server on Kubernetes."""

import yaml
from support.house import ROOT

EXAMPLE = ROOT / "examples" / "production" / "spark" / "connect-server.yaml"


def test_the_server_and_its_executors_are_valid_and_meet_the_restricted_standard(
    control_plane, namespace
):
    label = "pod-security.kubernetes.io/warn=restricted"
    assert control_plane.kubectl("label", "namespace", namespace, label).returncode == 0
    objects = list(yaml.safe_load_all(EXAMPLE.read_text()))
    (settings,) = (one["data"] for one in objects if one["kind"] == "ConfigMap")
    executor = yaml.safe_load(settings["executor.yaml"])
    executor["spec"]["containers"][0]["image"] = "spark"
    template = {"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "executor"}}
    objects.append(template | {"template": {"spec": executor["spec"]}})
    options = ("--namespace", namespace, "--dry-run=server", "-f", "-")
    done = control_plane.kubectl("create", *options, stdin=yaml.safe_dump_all(objects))
    assert (done.returncode, done.stderr) == (0, "")
