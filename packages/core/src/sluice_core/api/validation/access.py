"""Rules about `spec.access`."""

from collections.abc import Callable, Iterator
from datetime import timedelta

from sluice_core.api.access import Access
from sluice_core.api.v1alpha1 import Spec
from sluice_core.api.validation.rule import Rule


def _has_long_periods(access: Access) -> bool:
    limits = access.limits
    rates = (limits.per_client, limits.total, *limits.clients) if limits else ()
    return all(rate.per >= timedelta(seconds=1) for rate in rates if rate)


_CONDITIONS: tuple[tuple[str, str, str, Callable[[Access], bool], str], ...] = (
    (
        "access-says-who-may-ask",
        "spec.access",
        "self.anonymous != (has(self.tokens) || has(self.oidc))",
        lambda given: given.anonymous != bool(given.tokens or given.oidc),
        (
            "access must be either authenticated or anonymous; set tokens: {}, oidc or both, or set"
            " only anonymous: true"
        ),
    ),
    (
        "allowed-clients-need-tokens",
        "spec.access",
        "!self.anonymous || !has(self.allowedClients)",
        lambda given: not given.anonymous or given.allowed_clients is None,
        "allowedClients requires authentication; remove it, or use tokens instead of anonymous",
    ),
    (
        "oidc-has-one-source-of-keys",
        "spec.access.oidc",
        "has(self.jwks) ? !has(self.jwksUri) && !has(self.caBundle) : has(self.jwksUri)",
        lambda given: (
            (oidc := given.oidc) is None
            or (not (oidc.jwks_uri or oidc.ca_bundle) if oidc.jwks else bool(oidc.jwks_uri))
        ),
        (
            "exactly one source of keys is required; set either jwksUri (optionally with caBundle)"
            " or jwks"
        ),
    ),
    (
        "limit-periods-are-long-enough",
        "spec.access.limits",
        (
            "(!has(self.perClient) || duration(self.perClient.per) >= duration('1s'))"
            " && (!has(self.total) || duration(self.total.per) >= duration('1s'))"
            " && (!has(self.clients) || self.clients.all(c, duration(c.per) >= duration('1s')))"
        ),
        _has_long_periods,
        "per must be at least 1s; to spread requests evenly, use a small burst instead",
    ),
)
"""The name, field path, CEL expression, Python predicate and message of each rule."""


def validate_access(access: Access) -> Iterator[str]:
    """Yield a message for each violated access rule, independent of the rest of the spec."""
    yield from (f"{at}: {message}" for _, at, _, holds, message in _CONDITIONS if not holds(access))
    yield from check_unique_clients(access)


def check_unique_clients(access: Access | None) -> Iterator[str]:
    """Report clients with two limits. The API server enforces this through list map keys."""
    names = [one.name for one in access.limits.clients] if access and access.limits else []
    for i, name in enumerate(names):
        if name in names[:i]:
            yield (
                f"spec.access.limits.clients[{i}] ({name}): the client is listed twice; remove one"
                " entry"
            )


def _build_rule(
    name: str, at: str, cel: str, holds: Callable[[Access], bool], message: str
) -> Rule:
    def check(spec: Spec) -> Iterator[str]:
        if spec.access and not holds(spec.access):
            yield f"{at}: {message}"

    return Rule(name=name, at=at, cel=cel, message=message, check=check)


ACCESS = tuple(_build_rule(*condition) for condition in _CONDITIONS)
