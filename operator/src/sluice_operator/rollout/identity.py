"""Remembers the model that each revision first had at its URL or URI, and detects another one.

A server's own version is certain. Answers to probes are not, because live features can change them.
The version of a package is its digest, which every engine then requires of the revision's servers.
A former stable revision repeats it as the second part, which a new attempt does not clear.
"""

from dataclasses import replace

from sluice_core.phase import Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import Revision, ServingStatus

from sluice_operator.rollout.status import Status

Identity = tuple[str, str]


def get_identity(status: Status, revision: Revision) -> Identity:
    """Return the first version and digest of a revision. An unknown one is empty."""
    known = dict(one.partition("=")[::2] for one in status.identities)
    return known.get(revision.name, "").partition("#")[::2]


def remember_identities(status: Status, serving: ServingStatus, rules: int) -> Status:
    """Keep the identity of each revision that can get traffic, and of each package in the history.

    A new attempt starts without one, unless its package has been stable.
    """
    if not (status.identities or serving.identities):
        return status
    loaded = (status.stable, status.candidate, status.previous, status.standby)
    former = [status.undo_target, status.earlier_undo_target]
    earlier: list[Revision | None] = []
    if rules >= PROOF_RULES:
        former += (one for one in status.promoted if not one.server)
        earlier = [status.anchor, *(one.revision for one in status.history)]
    kept = set()
    for one in filter(
        None, (*loaded, *former, *(one for one in earlier if one and not one.server))
    ):
        current = _get_current(serving, one)
        parts = (
            _remember_server(status, one, current)
            if one.server
            else _remember_package(status, one, current, was_stable=one in former)
        )
        if any(parts):
            kept.add(f"{one.name}={'#'.join(parts)}")
    return replace(status, identities=tuple(sorted(kept)))


def _remember_server(status: Status, revision: Revision, current: Identity) -> Identity:
    if revision == status.candidate and status.phase is Phase.PREPARING and not status.going_back:
        return "", ""
    version, digest = get_identity(status, revision)
    return version or current[0], digest or current[1]


def _remember_package(
    status: Status, revision: Revision, current: Identity, *, was_stable: bool
) -> Identity:
    served, former = get_identity(status, revision)
    if revision == status.candidate and not status.going_back:
        return "" if status.phase is Phase.PREPARING else served or current[0], former
    if revision == status.stable:
        return served or current[0], "" if status.phase is Phase.HEALTHY else former
    served = former or served or current[0]
    return served, served if was_stable else ""


def describe_change(
    status: Status, serving: ServingStatus, revision: Revision | None, *, by_probes: bool = True
) -> str:
    """Return what shows that the revision's URL has another model now, or ""."""
    if revision is None:
        return ""
    version, digest = get_identity(status, revision)
    new_version, new_digest = _get_current(serving, revision)
    is_replaced = version and new_version not in {"", version}
    if is_replaced and not revision.server:
        return f"{revision.uri} gave a server the package {new_version} instead of {version}"
    if not (revision.server and (url := revision.server.url)):
        return ""
    if is_replaced:
        return f"{url} now reports the model version {new_version} instead of {version}"
    if by_probes and digest and new_digest not in {"", digest}:
        return f"{url} no longer answers the probes as version {revision.server.version} did"
    return ""


def _get_current(serving: ServingStatus, revision: Revision) -> Identity:
    return serving.identities.get(revision.name, "").partition("#")[::2]
