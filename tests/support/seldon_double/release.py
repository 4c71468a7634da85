"""The differences between the two releases of Seldon Core 2 that affect a rollout.

Source: https://github.com/SeldonIO/seldon-core at the tags v2.6.0 and v2.10.2, and runs of both,
see tests/contracts/seldon/README.md.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """One release of Seldon Core 2."""

    name: str
    route_timeout: str
    """The request timeout on every route; 0s means none."""
    retries: int
    """Retries of a weighted route after a 5xx response. Sticky routes never retry."""
    appends_experiment_route: bool
    """Whether each Experiment update is appended to the existing `<name>.experiment` route."""
    says_what_is_missing: bool
    """Whether the reason of an unschedulable Model names what the servers lack."""
    keeps_old_versions: bool
    """Whether old versions of a Model stay loaded while its route is split."""
    cluster_per_model: bool
    """Whether an Envoy cluster represents a version of a Model instead of a Server."""
    label_is_route: bool
    """Whether the metric label `model` is the requested Model instead of the responding one."""
    refusal_seconds: float
    """The delay until an Experiment reports its rejection. No other one is processed meanwhile."""
    gap_seconds: float
    """How long every route is missing after a restart of the scheduler."""
    keeps_server: bool
    """Whether a Model that requests more replicas than exist keeps those that are serving."""
    counts_available: bool
    """Whether the status of a Model reports the number of available replicas."""
    unread_bytes: int
    """Bytes of Model updates after which the operator gets none until it restarts; 0 for never."""
    server_condition: str
    """The Server condition that reports that its Pods are ready."""
    needs_infer_path: bool
    """Whether the agent rejects a path without `/infer`, such as that of the metadata."""


V2_6_0 = Release(
    name="2.6.0",
    route_timeout="60s",
    retries=0,
    appends_experiment_route=True,
    says_what_is_missing=True,
    keeps_old_versions=True,
    cluster_per_model=False,
    label_is_route=True,
    refusal_seconds=0.0,
    gap_seconds=2.4,
    keeps_server=False,
    counts_available=False,
    unread_bytes=65_536,
    server_condition="StatefulSetReady",
    needs_infer_path=False,
)
V2_10_2 = Release(
    name="2.10.2",
    route_timeout="0s",
    retries=5,
    appends_experiment_route=False,
    says_what_is_missing=False,
    keeps_old_versions=False,
    cluster_per_model=True,
    label_is_route=False,
    refusal_seconds=4.0,
    gap_seconds=0.0,
    keeps_server=True,
    counts_available=True,
    unread_bytes=0,
    server_condition="StatefulSetOrDeploymentReady",
    needs_infer_path=True,
)
RELEASES = {release.name: release for release in (V2_6_0, V2_10_2)}
