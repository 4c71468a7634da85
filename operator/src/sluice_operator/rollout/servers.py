"""How the revisions of a user's own servers relate to each other."""

from sluice_base.allowlist import format_host
from sluice_core.api.server import Server, ServerRequest, ServerResponse
from sluice_core.phase import Outcome, Phase
from sluice_core.rules_version import SIXTH_RULES
from sluice_core.types import Observation, Revision

from sluice_operator.rollout.identity import describe_change
from sluice_operator.rollout.status import PauseReason, Status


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
