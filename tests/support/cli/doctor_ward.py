"""An installation for doctor tests: a release on a real API server, with simulated statuses."""

import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands

from support.charts.helm import CHARTS, run
from support.cli.real_commands import fault_of
from support.kube.control_plane import ControlPlane
from support.kube.control_plane_namespace import MERGE

READS = ("get", "describe", "auth", "version", "config")
"""Read-only kubectl commands that need no kubelet. These are actually run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ward:
    """A release and its administrator."""

    plane: ControlPlane
    client: httpx.Client
    namespace: str
    home: Path

    @property
    def remedy(self) -> SuggestedCommands:
        return SuggestedCommands(
            namespace=self.namespace, release="sluice", kubeconfig=self.plane.kubeconfig
        )

    def findings(self, *groups: Group) -> list[CheckResult]:
        """Return the doctor's findings, and check that every suggested command is valid."""
        found = list(diagnose(self.remedy, groups))
        for one in found:
            assert one.next_command or one.status is not CheckStatus.FAILURE, one
            assert not one.next_command or self.obeys(one.next_command) == "", one
        return found

    def ill(self, *groups: Group) -> dict[str, CheckResult]:
        """The failures, by object."""
        return {f.object: f for f in self.findings(*groups) if f.status is CheckStatus.FAILURE}

    def obeys(self, command: str) -> str:
        """Return what is wrong with a command. Read-only commands are actually run."""
        words = shlex.split(command)
        if fault := fault_of(command):
            return fault
        if words[0] == "kubectl" and words[1] in READS:
            done = self.plane.kubectl(*words[1:])
            no = words[1:3] == ["auth", "can-i"] and done.stdout.strip() == "no"
            return "" if done.returncode == 0 or no else done.stderr
        return ""

    def paint(self, group: str, plural: str, name: str, status: dict[str, Any]) -> None:
        """Write the status of an object, as its controller would."""
        path = f"{self.path(group, plural)}/{name}/status"
        done = self.client.patch(path, json={"status": status}, headers=MERGE)
        assert done.status_code == 200, done.text

    def path(self, group: str, plural: str) -> str:
        root = f"/apis/{group}" if "/" in group else f"/api/{group}"
        return f"{root}/namespaces/{self.namespace}/{plural}"

    def post(self, group: str, plural: str, body: dict[str, Any]) -> None:
        self.client.post(self.path(group, plural), json=body).raise_for_status()

    def carry_out(self, command: str, *more: str) -> None:
        """Run a finding's helm command from the charts folder, which must fix the problem."""
        plain = command.partition(" --namespace ")[0]
        self.helm(*shlex.split(plain.replace("helm/sluice", str(CHARTS / "sluice")))[1:], *more)
        painted(self)

    def helm(self, *arguments: str) -> str:
        """helm, logged in."""
        login = ("--kubeconfig", str(self.plane.kubeconfig), "--namespace", self.namespace)
        return run(*arguments, *login, home=self.home)


def painted(ward: Ward) -> None:
    """Every workload ready, and every claim bound."""
    for kind in ("deployments", "statefulsets"):
        for one in ward.client.get(ward.path("apps/v1", kind)).json()["items"]:
            count = one["spec"]["replicas"]
            status = {"readyReplicas": count, "replicas": count, "updatedReplicas": count}
            status |= {"observedGeneration": one["metadata"]["generation"]}
            ward.paint("apps/v1", kind, one["metadata"]["name"], status)
    for one in ward.client.get(ward.path("v1", "persistentvolumeclaims")).json()["items"]:
        bound = {"phase": "Bound", "capacity": {"storage": "1Gi"}}
        ward.paint("v1", "persistentvolumeclaims", one["metadata"]["name"], bound)
