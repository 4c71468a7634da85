"""The settings and nodes of the test cluster. No test here needs root or changes the machine."""

import os
import subprocess
from pathlib import Path

import pytest
from support.house import ROOT
from support.kube.control_plane import kubernetes_version, node_programs

NODE = ROOT / "tools" / "node"
PARTS = ("settings", "message", "cluster", "process", "share", "life", "control_plane", "build")


def shell(script: str, home: Path, **settings: str) -> subprocess.CompletedProcess[str]:
    lines = [f"NODE_SOURCE='{NODE}'", *(f". '{NODE}/parts/{part}.sh'" for part in PARTS), script]
    variables = {f"SLUICE_NODE_{key.upper()}": value for key, value in settings.items()}
    return subprocess.run(
        ["bash", "-euo", "pipefail", "-c", "\n".join(lines)],
        env=os.environ | {"SLUICE_NODE_HOME": str(home)} | variables,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.fixture
def three(tmp_path):
    """The home of a stopped cluster with three nodes."""
    (tmp_path / "state" / "pki").mkdir(parents=True)
    (tmp_path / "state" / "node-count").write_text("3\n")
    (tmp_path / "cluster").write_text("trio 172.30.7.0/24\n")
    return tmp_path


def test_the_default_node_shares_the_namespace_and_address_of_the_control_plane(tmp_path):
    done = shell("on_each_node eval 'echo $NODE_NAME $NAMESPACE $NODE_IP $API'", tmp_path)
    assert done.stdout == "node sluice-node 192.168.254.2 https://192.168.254.2:6443\n"


def test_several_nodes_share_no_name_address_or_folder(three):
    variables = "$NODE_NAME $NAMESPACE $NODE_IP $POD_CIDR $CGROUP $KUBELET $RUN $LOG"
    rows = shell(f"on_each_node eval 'echo {variables}'", three).stdout.splitlines()
    assert rows[1].split()[:4] == ["node-2", "trio.node-2", "172.30.7.12", "10.244.1.0/24"]
    assert {len(set(column)) for column in zip(*map(str.split, rows), strict=True)} == {3}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("name", "longer-than-a-link"),
        ("name", "trio.node-2"),
        ("subnet", "192.168.7.0/30"),
        ("subnet", "192.168.256.0/24"),
        ("subnet", "10.244.1.0/24"),
    ],
)
def test_an_invalid_setting_is_rejected(tmp_path, key, value):
    done = shell("check_settings", tmp_path, **{key: value})
    assert done.returncode == 1
    assert f"SLUICE_NODE_{key.upper()} is '{value}'" in done.stderr


def test_an_existing_cluster_cannot_be_renamed(three):
    assert shell("check_settings", three).returncode == 0
    assert "holds the cluster trio" in shell("check_settings", three, name="other").stderr


def test_a_cluster_keeps_its_selected_kubernetes_until_it_is_wiped(three, monkeypatch):
    assert shell("save_settings", three, kubernetes="v1.99.2").returncode == 0
    assert shell("refuse_other_kubernetes; echo $BIN", three).stdout == f"{three}/v1.99/bin\n"
    monkeypatch.setenv("SLUICE_NODE_HOME", str(three))
    assert node_programs() == three / "v1.99" / "bin"
    (three / "state" / "lock").touch()
    assert shell("wipe", three).returncode == 0
    assert shell("echo $KUBERNETES_VERSION", three).stdout.strip() == kubernetes_version()


def test_an_existing_cluster_does_not_start_with_another_kubernetes(three):
    stubs = "check_socket_folder() { true; }; need_packages() { exit 0; }"
    done = shell(f"{stubs}; up", three, kubernetes="v1.99.2")
    assert done.returncode == 1
    assert f"has Kubernetes {kubernetes_version()}: delete it" in done.stderr


@pytest.mark.parametrize("version", ["1.99.2", "v1.99", "latest"])
def test_an_invalid_kubernetes_version_builds_nothing(tmp_path, version):
    done = shell("install_prebuilt() { true; }; build kubectl", tmp_path, kubernetes=version)
    assert f"SLUICE_NODE_KUBERNETES is '{version}'" in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_the_module_of_a_selected_kubernetes_replaces_its_staged_libraries(tmp_path):
    upstream = "go 1.88.0\nreplace (\n\tk8s.io/new => ./staging/src/k8s.io/new\n)\n"
    (tmp_path / "upstream.mod").write_text(upstream)
    script = f"""
        go() {{ echo '{tmp_path}/upstream.mod'; }}
        mkdir -p "$BIN"; write_kubernetes_module; enter_module kubernetes; cat go.mod
    """
    assert shell(script, tmp_path, kubernetes="v1.99.2").stdout.splitlines()[1:5] == [
        "go 1.88.0",
        "require k8s.io/kubernetes v1.99.2",
        "replace k8s.io/new => k8s.io/new v0.99.2",
        "tool (",
    ]


@pytest.mark.parametrize(("link", "is_up"), [("lo", True), ("no-such-link", False)])
def test_kubectl_runs_only_while_the_link_to_the_node_exists(three, link, is_up):
    (three / "state" / "admin.kubeconfig").touch()
    script = 'mkdir -p "$BIN"; ln -s /bin/echo "$BIN/kubectl"; become_kubectl get pods'
    done = shell(script, three, name=link)
    assert (done.returncode == 0, "get pods" in done.stdout) == (is_up, is_up)
    assert ("the node is down" in done.stderr) != is_up


def test_the_name_of_another_network_interface_is_rejected(tmp_path):
    assert "the name lo is in use" in shell("refuse_foreign_cluster", tmp_path, name="lo").stderr


@pytest.mark.parametrize("count", ["0", "10", "three"])
def test_an_invalid_number_of_nodes_stops_nothing(three, count):
    done = shell(f"down() {{ echo stopped; }}; resize {count}", three)
    assert (done.returncode, done.stdout) == (1, "")


def test_only_a_different_number_of_nodes_stops_the_cluster(three):
    stubs = "down() { echo stopped; }; check_socket_folder() { true; }"  # tmp_path can be long
    done = shell(f"{stubs}; resize 3; node_count; resize 2; node_count", three)
    assert done.stdout.split() == ["3", "stopped", "2"]


def test_a_fault_needs_an_existing_node_among_several(three, tmp_path_factory):
    assert "there are: node node-2 node-3" in shell("on_named_node node-4 true", three).stderr
    single = tmp_path_factory.mktemp("single")
    assert "needs several nodes" in shell("on_named_node node true", single).stderr


def test_status_fails_for_a_disconnected_node_whose_processes_run(three):
    script = "pid_of() { echo 7; }; status"
    assert shell(script, three).returncode == 0
    (three / "state" / "node-2" / "run").mkdir(parents=True)
    (three / "state" / "node-2" / "run" / "disconnected").touch()
    done = shell(script, three)
    assert done.returncode == 1
    assert "node-2: is disconnected" in done.stdout


def test_missing_layers_are_linked_after_their_parents(three):
    script = """
        list_layers() {
          if [ $NODE_NAME = node ]; then printf '%s\\n' 'c b' 'b a' a d; else echo a; fi
        }
        on_node node-2 list_missing_layers
    """
    assert shell(script, three).stdout.splitlines() == ["b a", "c b", "d "]


def test_a_cluster_keeps_ipv6_until_it_is_wiped(tmp_path):
    (tmp_path / "state").mkdir()
    assert shell("check_ipv6 ''; save_settings", tmp_path, ipv6="true").returncode == 0
    done = shell("on_each_node eval 'echo $NODE_IP $POD_CIDR $DNS_IP'", tmp_path)
    assert done.stdout == "fd00:254::2 fd00:244::/64 fd00:96::a\n"


def test_an_existing_cluster_does_not_switch_to_ipv6(three):
    stubs = "check_socket_folder() { true; }; need_packages() { exit 0; }"
    done = shell(f"{stubs}; up", three, ipv6="true")
    assert (done.returncode, "needs a new cluster" in done.stderr) == (1, True)
