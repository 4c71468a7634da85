"""The installation that an operation acts on: a local state directory or a cluster."""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from sluice_base.text import Command, Phrase, Text

from sluice.services.installation.traits import CLUSTER, LOCAL, Traits

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient

    from sluice.services.installation.namespace_finder import NamespaceFinder

HOME = Path(".sluice")
DEFAULT_WORKSPACE = Path("build/sluice")


@dataclass(frozen=True, slots=True, kw_only=True)
class Backends:
    """The services that a Pod reaches directly, with its own credentials. An empty URL is none."""

    namespaces: frozenset[str]
    """The namespaces that use this ledger and registry. If empty, all do."""
    ledger: str = field(repr=False)
    ledger_token_file: Path
    registry: str = field(repr=False)
    feature_stores: Mapping[str, str] = field(repr=False, hash=False)
    """The URL of the online store of each namespace."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """A login to a cluster that several operations share."""

    api: "KubernetesClient"
    namespace: str
    """The namespace of a target that selects none."""
    finder: "NamespaceFinder"
    context: str = ""
    namespaces: frozenset[str] = frozenset()
    """The only namespaces that may be selected. If empty, any may be."""
    backends: Backends | None = None
    """If set, these are used instead of the user's port-forwards and Secrets."""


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
    workspace: Path | None = None
    """The workspace of local mode, if the user specified it for the console."""

    @property
    def is_cluster(self) -> bool:
        """Whether the target is a cluster. Other packages use `traits` or an `Installation`."""
        return bool(self.kubeconfig or self.context or self.namespace or self.session)

    @property
    def is_explicit(self) -> bool:
        """Whether the user selected the installation, instead of leaving the default."""
        return self.is_cluster or self.is_home_given

    @property
    def traits(self) -> Traits:
        """The facts that decide which options, rules and texts apply to the installation."""
        return CLUSTER if self.is_cluster else LOCAL

    @property
    def selectors(self) -> dict[str, str]:
        """The values that select the installation, by the name of their argument."""
        names = ("namespace", "context", "kubeconfig") if self.is_cluster else ("home",)
        return {name: str(value) for name in names if (value := getattr(self, name))}

    @property
    def backends(self) -> Backends | None:
        """The services to reach directly, if this process runs in the console's Pod."""
        return self.session.backends if self.session else None

    def format_command(self, *words: str) -> str:
        """Return a shell-quoted `sluice` command for the same target."""
        return shlex.join(["sluice", *words, *self._list_options(words)])

    def name_command(self, *words: str) -> str:
        """Return a command for the same target, as part of a message."""
        return Text("{}", Command(words, self._list_options(words)))

    def _list_options(self, words: tuple[str, ...]) -> list[str]:
        cluster = {"--kubeconfig": self.kubeconfig, "--context": self.context, "-n": self.namespace}
        options = [word for flag, value in cluster.items() if value for word in (flag, str(value))]
        if not options and self.home != HOME:
            options = ["--home", str(self.home)]
        if self.workspace and words == ("up",):
            options = ["--workspace", str(self.workspace), *options]
        return options


def format_hint(target: Target, *words: str) -> str:
    """Return a command in backticks for a message. If the target is a cluster, it selects it."""
    return (target if target.is_cluster else Target()).name_command(*words)


def name_namespace(name: str) -> Phrase:
    """Return how to select a namespace, as part of a message."""
    return Phrase(cli=f"`-n {name}`", python=f"`namespace={name!r}`")
