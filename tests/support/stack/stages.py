"""Two stages on the node: a namespace for staging, and the stack's own for production.

Staging has its own model server. To fit on two cores, it shares all other services.
"""

import json
import os
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from support.house import ROOT
from support.stack.image_pod import kubectl
from support.stack.installation import (
    FILES,
    HAS_SELDON,
    NAMESPACE,
    SLUICE,
    Object,
    Stack,
    delete_namespaces,
    install_double,
)
from support.stack.teams import log_in
from support.stack.training import LEDGER, STORE

STAGING = "staging"
HEAD = {"apiVersion": "sluice.dev/v1alpha1"}
PIPELINE = "sluice-pipeline"
ROLES = ("owner", "validator", "tester")


@dataclass(frozen=True, slots=True, kw_only=True)
class Stages:
    """Both stages, and the folder in which commands run."""

    production: Stack
    folder: Path

    @property
    def staging(self) -> Stack:
        """The namespace for staging."""
        return replace(self.production, namespace=STAGING)

    def run(self, *words: str, **variables: str) -> "subprocess.CompletedProcess[str]":
        """Run `sluice`, as the administrator unless the words have --kubeconfig."""
        environment = os.environ | {"KUBECONFIG": str(self.production.kubeconfig)} | variables
        return subprocess.run(
            [SLUICE, *words],
            capture_output=True,
            text=True,
            check=False,
            cwd=self.folder,
            env=environment,
        )

    def read(self, *words: str, **variables: str) -> Any:
        """Return the result of a command that must succeed."""
        done = self.run(*words, "-o", "json", **variables)
        assert done.returncode == 0, f"{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
        return json.loads(done.stdout)

    def install(self) -> Object:
        """Set up staging without waiting for Pods, and return the policy's entry for its key."""
        self.remove()  # after an interrupted run
        key: Object = self.read("key", "create", "staging.key", "--stage", STAGING)["entry"]
        secret = ("secret", "generic", "sluice-stage-key", "-n", NAMESPACE)
        kubectl("create", *secret, f"--from-file=key={self.folder / 'staging.key'}")
        kubectl("create", "namespace", STAGING)
        own, shared = (
            [f"--values={FILES / 'staging.yaml'}"],
            [f"--values={FILES / 'governed.yaml'}"],
        )
        if HAS_SELDON:
            install_double(STAGING)
        else:
            own += [
                "--set=global.backend=Kubernetes,gateway.install=true,gateway.resources.requests.cpu=10m"
            ]
            shared += [f"--set=operator.gateway.namespaces={{{NAMESPACE},{STAGING}}}"]
        self.production.install(*shared)
        for name in (LEDGER, STORE, PIPELINE):
            self._put("Secret", name, self.production.secret(name))
        addresses = self.production.get("configmap", PIPELINE)["data"]
        addresses |= {
            "MLFLOW_TRACKING_URI": f"http://sluice-mlflow.{NAMESPACE}:5000",
            "MLFLOW_S3_ENDPOINT_URL": f"http://{STORE}.{NAMESPACE}:8333",
            "AWS_ENDPOINT_URL": f"http://{STORE}.{NAMESPACE}:8333",
            "SLUICE_LEDGER_NAMESPACE": STAGING,
        }
        self._put("ConfigMap", PIPELINE, addresses)
        chart = str(ROOT / "helm" / "seldon")
        self.staging.helm("install", "sluice", chart, *own)
        return key

    def govern(self, name: str, **spec: Any) -> None:
        """Apply a GovernancePolicy as the administrator."""
        body = HEAD | {"kind": "GovernancePolicy", "metadata": {"name": name}, "spec": spec}
        self.production.apply(body)

    def log_in(self, role: str) -> Path:
        """Return the kubeconfig of ROLE@example.com, who has only that role in production."""
        user = f"{role}@example.com"
        binding = (role, f"--clusterrole=sluice-{role}", f"--user={user}", "-n", NAMESPACE)
        kubectl("create", "rolebinding", *binding)
        return log_in(self.production.kubeconfig, user, NAMESPACE)

    def remove(self) -> None:
        """Delete what is outside the stack's namespaces."""
        kubectl("delete", "governancepolicy", STAGING, "production", "--ignore-not-found")
        delete_namespaces(STAGING)

    def _put(self, kind: str, name: str, data: dict[str, str]) -> None:
        head = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
        self.staging.apply(head | {"data": data})
