"""Builds the commands that results suggest, with the options for the checked cluster."""

import shlex
from dataclasses import dataclass
from pathlib import Path

SELDON_REPOSITORY = "https://seldonio.github.io/helm-charts"
SELDON_VERSION = "2.6.0"
LOG_LINES = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class SuggestedCommands:
    """Commands for one release in one cluster."""

    namespace: str
    release: str
    kubeconfig: Path | None = None
    context: str = ""

    def version(self) -> str:
        """Return the command that shows the Kubernetes version."""
        return self._kubectl("version")

    def list_contexts(self) -> str:
        """Return the command that lists the kubeconfig's contexts."""
        given = ["--kubeconfig", str(self.kubeconfig)] if self.kubeconfig else []
        return shlex.join(["kubectl", "config", "get-contexts", *given])

    def readyz(self) -> str:
        """Return the command that shows the API server's readiness checks."""
        return self._kubectl("get", "--raw", "/readyz?verbose")

    def whoami(self) -> str:
        """Return the command that shows the authenticated user."""
        return self._kubectl("auth", "whoami")

    def list_permissions(self) -> str:
        """Return the command that lists the user's permissions in the namespace."""
        return self._kubectl_in_namespace("auth", "can-i", "--list")

    def can_i(self, verb: str, resource: str) -> str:
        """Return the command that tests one permission in the namespace."""
        return self._kubectl_in_namespace("auth", "can-i", verb, resource)

    def describe(self, kind: str, name: str, namespace: str = "") -> str:
        """Return the command that describes an object and its events."""
        return self._kubectl_in_namespace("describe", kind, name, namespace=namespace)

    def scale_up(self, kind: str, name: str, namespace: str = "") -> str:
        """Return the command that gives a workload one replica."""
        return self._kubectl_in_namespace("scale", kind, name, "--replicas=1", namespace=namespace)

    def describe_cluster_scoped(self, kind: str, name: str) -> str:
        """Return the command that describes a cluster-scoped object."""
        return self._kubectl("describe", kind, name)

    def get(self, kind: str, selector: str = "", namespace: str = "") -> str:
        """Return the command that lists objects in a namespace."""
        matching = ["--selector", selector] if selector else []
        return self._kubectl_in_namespace("get", kind, *matching, namespace=namespace)

    def get_cluster_scoped(self, kind: str) -> str:
        """Return the command that lists cluster-scoped objects."""
        return self._kubectl("get", kind)

    def logs(self, of: str, container: str = "", *, previous: bool = False) -> str:
        """Return the command that shows the last log lines of a Pod, workload or Service."""
        which = ["--container", container] if container else []
        before = ["--previous"] if previous else []
        return self._kubectl_in_namespace("logs", of, *which, *before, "--tail", str(LOG_LINES))

    def port_forward(self, service: str, port: int | str, namespace: str = "") -> str:
        """Return the command that forwards a Service's port, without the API server's proxy."""
        return self._kubectl_in_namespace(
            "port-forward", f"service/{service}", f"{port}", namespace=namespace
        )

    def secret(self, name: str, keys: list[str]) -> str:
        """Return the command that creates a Secret from files named after its keys."""
        files = (f"--from-file={key}" for key in keys)
        return self._kubectl_in_namespace("create", "secret", "generic", name, *files)

    def apply_crds(self) -> str:
        """Return the command that applies this version's CRDs."""
        return self._kubectl("apply", "--server-side", "--force-conflicts", "-f", "manifests/crd")

    def apply_policies(self) -> str:
        """Return the command that applies this version's admission policies and roles."""
        files = "manifests/policy"
        return self._kubectl("apply", "--server-side", "--force-conflicts", "-f", files)

    def install(self) -> str:
        """Return the command that installs the release."""
        return self._helm("upgrade", "--install", self.release, "helm/sluice", "--create-namespace")

    def upgrade(self, chart: str = "sluice", *options: str) -> str:
        """Return the command that upgrades the release to this version and reuses its values."""
        values = ("--reset-then-reuse-values", *options)
        return self._helm("upgrade", "--install", self.release, f"helm/{chart}", *values)

    def history(self) -> str:
        """Return the command that shows the release's Helm history."""
        return self._helm("history", self.release)

    def values(self) -> str:
        """Return the command that shows the release's values."""
        return self._helm("get", "values", self.release)

    def list_releases(self) -> str:
        """Return the command that lists the Helm releases in the namespace."""
        return self._helm("list", "--all")

    def install_seldon(self, chart: str) -> str:
        """Return the command that installs one of Seldon's official charts."""
        where = ("--repo", SELDON_REPOSITORY, "--version", SELDON_VERSION)
        values = ("--values", "helm/seldon/official/setup.values.yaml")
        mine = values if chart.endswith("setup") else ()
        return self._helm("upgrade", "--install", chart, chart, *where, *mine)

    def _kubectl_in_namespace(self, *words: str, namespace: str = "") -> str:
        return self._kubectl(*words, "--namespace", namespace or self.namespace)

    def _kubectl(self, *words: str) -> str:
        login = ["--kubeconfig", str(self.kubeconfig)] if self.kubeconfig else []
        which = ["--context", self.context] if self.context else []
        return shlex.join(["kubectl", *words, *login, *which])

    def _helm(self, *words: str) -> str:
        login = ["--kubeconfig", str(self.kubeconfig)] if self.kubeconfig else []
        which = ["--kube-context", self.context] if self.context else []
        return shlex.join(["helm", *words, "--namespace", self.namespace, *login, *which])
