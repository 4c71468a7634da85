"""How the revisions of a user's own servers relate, and whether a model has been replaced.

A revision's identity is the model that it first had at its URL or URI. A server's own version is
certain. Answers to probes are not, because live features can change them. The version of a package
is its digest, which every engine then requires of the revision's servers. A former stable revision
repeats it as the second part, which a new attempt does not clear.
"""

from dataclasses import replace

from sluice_base.allowlist import format_host
from sluice_core.api.server import Server, ServerRequest, ServerResponse
from sluice_core.phase import Outcome, Phase
from sluice_core.rules_version import PROOF_RULES, SIXTH_RULES
from sluice_core.types import Observation, Revision, ServingStatus

from sluice_operator.rollout.status import PauseReason, Status

Identity = tuple[str, str]


def get_relayed(revision: Revision | None) -> Server | None:
    """Return the revision's server, if it is a URL or an image."""
    return revision.server if revision and revision.server and revision.server.is_relayed else None


def locate(server: Server) -> tuple[str | None, ...]:
    """Return what selects the model behind a URL. A Secret can do so with a header."""
    if not server.url:
        return ()
    request, url = server.request or ServerRequest(), server.url.rstrip("/")
    path = (url + (request.server_path or request.path)).split("/", 3)[3].rstrip("/")
    secret = server.secret_name if server.signs_in_callers(has_access=True) else None
    return format_host(url).replace("localhost", "127.0.0.1"), path, secret


def is_correction(status: Status, seen: Observation) -> bool:
    """Return whether the candidate needs no steps, as it is stable's own server."""
    is_checked = seen.clearance or status.new_inputs
    return not is_checked and is_same_server(status.stable, status.candidate, seen.rules)


def is_same_server(one: Revision | None, other: Revision | None, rules: int) -> bool:
    """Return whether two revisions differ at most in how they describe the same server."""
    old, new = get_relayed(one), get_relayed(other)
    return bool(old and new and _strip_description(old, rules) == _strip_description(new, rules))


def _strip_description(server: Server, rules: int) -> object:
    admission = ("other_paths", "credentials") if rules >= SIXTH_RULES else ()
    request = (server.request or ServerRequest()).model_dump(
        exclude={"example", "rows", "id", *admission}
    )
    return request, server.model_dump(
        exclude={"request", "response", "identity", "objective", "sample"}
    )


def list_other_readings(stable: Server, candidate: Server) -> list[str]:
    """Return the fields due to which the same response would be recorded differently."""
    old, new = (one.response or ServerResponse() for one in (stable, candidate))
    differs = {"prediction": old.prediction != new.prediction}
    if old.has_probabilities and new.has_probabilities:
        differs |= {
            "score": (old.score, old.confidence) != (new.score, new.confidence),
            "threshold": (old.threshold or 0.5) != (new.threshold or 0.5),
        }
    if old.score and new.score and old.classes and set(old.classes) == set(new.classes):
        differs |= {
            "classes": old.classes != new.classes,
            "positive": (old.positive or old.classes[-1]) != (new.positive or new.classes[-1]),
        }
    ids = {(one.request or ServerRequest()).id for one in (stable, candidate)}
    names = [f"response.{name}" for name, found in differs.items() if found]
    return [*names, "request.id"] if len(ids) > 1 else names


def find_retired_url(status: Status, seen: Observation) -> str:
    """Return the URL to which a rollback would move all clients, if its server is unavailable.

    Sluice cannot start that server, and its owner may have stopped it for good.
    """
    has_failed_over = status.pause and status.pause.reason is PauseReason.STABLE_AWAY
    target = status.stable if has_failed_over and status.weight else None
    target = status.previous if status.phase is Phase.BAKING else target
    if target and target.server and describe_change(status, seen.serving, target, by_probes=False):
        return f"version {target.server.version} at {target.server.url}"
    if not (target and target.server) or seen.serving.error or target.name in seen.serving.ready:
        return ""
    return target.server.url or ""


def describe_reuse(status: Status, seen: Observation, former: Revision | None) -> str:
    """Return which later version has taken the URL of a former stable revision, or ""."""
    if seen.rules < SIXTH_RULES or not ((old := get_relayed(former)) and old.url):
        return ""
    later: list[Revision] = []
    for one in reversed(status.history):
        if one.revision == former and one.outcome is Outcome.PROMOTED:
            # While it was stable, a candidate with its URL was rejected as a mistake in the spec.
            while later and later[-1] not in status.promoted:
                later.pop()
            break
        later.append(one.revision)
    servers = filter(None, map(get_relayed, (status.candidate, *later, status.stable)))
    new = next((one for one in servers if locate(one) == locate(old)), old)
    is_same = new.version == old.version
    return (
        "" if is_same else f"version {new.version} has replaced version {old.version} at {old.url}"
    )


def list_replaced(status: Status, seen: Observation) -> tuple[str, ...]:
    """Return the former stable revisions that must not be a fallback, as their URL was reused."""
    former = (status.standby, *status.promoted) if get_relayed(status.stable) else ()
    return tuple(one.name for one in former if one and describe_reuse(status, seen, one))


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
