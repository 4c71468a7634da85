"""Detects name collisions between namespaces that share a ledger or registry."""

import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT, Kind, Object, name_of, namespace_of, status_of

from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.registry.uri import parse_alias, parse_version
from sluice_operator.rollout.conditions import Condition

NAME_UNIQUE = "NameUnique"
NAME_TAKEN = "NameTaken"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sharing:
    """The services that all namespaces of an operator share."""

    by_name: tuple[str, ...] = ()
    """Display names of the services that identify a deployment by name alone."""
    champion: bool = False
    """Whether the operator sets the `champion` alias in a shared registry."""
    refuse: bool = False
    """Whether a new deployment waits while another namespace uses its names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Claim:
    """A name that at most one namespace should use."""

    clash: str
    advice: str


@dataclass(frozen=True, slots=True, kw_only=True)
class _Holder:
    claims: tuple[_Claim, ...]
    has_started: bool
    created: str


class Namesakes:
    """A thread-safe index of cached deployments by the names they use."""

    def __init__(self, store: ObjectCache, sharing: Sharing, notify: Callable[[Key], None]) -> None:
        self._store, self._sharing, self._notify = store, sharing, notify
        self._lock = threading.Lock()
        self._holders: dict[Key, _Holder] = {}
        self._keys: dict[_Claim, set[Key]] = defaultdict(set)
        store.listen(self._update)

    def build_conditions(self, key: Key) -> tuple[Condition, ...]:
        """Return a condition if a name collides. The reason `NameTaken` blocks the deployment."""
        with self._lock:
            own, rival = self._holders.get(key), min(self._find_rivals(key), default=None)
        if own is None or rival is None:
            return ()
        claim, (namespace, name) = own.claims[rival[0]], rival[1]
        is_refused = self._sharing.refuse and not own.has_started
        return (
            Condition(
                type=NAME_UNIQUE,
                status=False,
                reason=NAME_TAKEN if is_refused else "NameShared",
                message=f"ModelDeployment {namespace}/{name} {claim.clash}: {claim.advice}",
            ),
        )

    def _find_rivals(self, key: Key) -> Iterator[tuple[int, Key]]:
        """Yield the claim index and key of each holder in another namespace.

        Running deployments hold a claim. If none is running, the oldest one holds it.
        """
        own = self._holders.get(key)
        for number, claim in enumerate(own.claims if own else ()):
            keys = self._keys[claim]
            running = [one for one in keys if self._holders[one].has_started]
            holders = running or [min(keys, key=lambda one: (self._holders[one].created, one))]
            yield from ((number, one) for one in holders if one[0] != key[0])

    def _update(self, kind: Kind, changed: Object) -> None:
        if kind != MODEL_DEPLOYMENT:
            return
        key = namespace_of(changed), name_of(changed)
        with self._lock:
            body = self._store.get(MODEL_DEPLOYMENT, *key)
            before, now = self._holders.get(key), body and _read_holder(body, self._sharing)
            if before == now:
                return
            concerned = self._remove(key)
            if now:
                self._holders[key] = now
                for claim in now.claims:
                    self._keys[claim].add(key)
                    concerned |= self._keys[claim]
        for other in concerned:
            if other[0] != key[0]:
                self._notify(other)

    def _remove(self, key: Key) -> set[Key]:
        """Remove a deployment, and return the deployments that shared a claim with it."""
        holder, others = self._holders.pop(key, None), set()
        for claim in holder.claims if holder else ():
            self._keys[claim].discard(key)
            others |= self._keys[claim]
            if not self._keys[claim]:
                del self._keys[claim]
        return others


def _read_holder(body: Object, sharing: Sharing) -> _Holder:
    phase = status_of(body).get("phase", Phase.PENDING)
    return _Holder(
        claims=tuple(_list_claims(body, sharing)),
        has_started=phase != Phase.PENDING,
        created=body["metadata"].get("creationTimestamp", ""),
    )


def _list_claims(body: Object, sharing: Sharing) -> Iterator[_Claim]:
    if sharing.by_name:
        yield _Claim(
            clash=f"is also named {name_of(body)}, and {' and '.join(sharing.by_name)} cannot"
            " distinguish the two",
            advice="rename one, or give each namespace its own services (docs/operations/teams.md)",
        )
    model = (body.get("spec") or {}).get("model") or {}
    uri = str(model.get("uri", ""))
    registered = parse_alias(uri) or parse_version(uri)
    if sharing.champion and registered and model.get("setChampion") is not False:
        yield _Claim(
            clash=f"also moves the champion alias of the model {registered.name}",
            advice="register the model under another name, or set model.setChampion: false in one"
            " of the deployments",
        )
