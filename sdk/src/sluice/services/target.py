"""The installation that an operation acts on: a local state directory or a cluster."""

import shlex
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient

HOME = Path(".sluice")
DEFAULT_WORKSPACE = Path("build/sluice")


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """A login to a cluster that several operations share."""

    api: "KubernetesClient"
    namespace: str
    """The namespace of a target that selects none."""
    context: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The installation that a command acts on: a local state directory or a cluster."""

    home: Path = HOME
    kubeconfig: Path | None = None
    context: str = ""
    namespace: str = ""
    is_home_given: bool = field(default=False, compare=False)
    """Whether the user specified the state directory, with --home or SLUICE_HOME."""
    session: Session | None = field(default=None, repr=False)
    """The login to use instead of the kubeconfig."""

    @property
    def is_cluster(self) -> bool:
        """Whether the target is a cluster."""
        return bool(self.kubeconfig or self.context or self.namespace or self.session)

    def format_command(self, *words: str) -> str:
        """Return a shell-quoted `sluice` command for the same target."""
        cluster = {"--kubeconfig": self.kubeconfig, "--context": self.context, "-n": self.namespace}
        options = [word for flag, value in cluster.items() if value for word in (flag, str(value))]
        if not options and self.home != HOME:
            options = ["--home", str(self.home)]
        return shlex.join(["sluice", *words, *options])


def format_hint(target: Target, *words: str) -> str:
    """Return a command in backticks for a message. If the target is a cluster, it selects it."""
    return f"`{(target if target.is_cluster else Target()).format_command(*words)}`"
