"""The facts in which local mode and a cluster differ. Unlike `Installation`, they load quickly."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """The reasons why an option, a rule or a text applies to only one kind of installation.

    Behaviour that both kinds have, each in its own way, belongs in `Installation` instead.
    """

    has_namespaces: bool
    """Objects belong to namespaces, among which a user chooses."""
    authenticates_users: bool
    """The installation establishes who a user is. Otherwise, it records the name that is given."""
    is_shared: bool
    """Other teams write specs too, and use the same ledger and online store."""
    reads_local_files: bool
    """It uses this machine's files: the state directory, a workspace and package folders."""
    runs_pods: bool
    """It runs containers on Kubernetes, with Kubeflow and Prometheus, and the doctor checks it."""
    needs_start: bool
    """A user starts and stops it, with `sluice up` and `sluice down`."""


LOCAL: Final = Traits(
    has_namespaces=False,
    authenticates_users=False,
    is_shared=False,
    reads_local_files=True,
    runs_pods=False,
    needs_start=True,
)
CLUSTER: Final = Traits(
    has_namespaces=True,
    authenticates_users=True,
    is_shared=True,
    reads_local_files=False,
    runs_pods=True,
    needs_start=False,
)
