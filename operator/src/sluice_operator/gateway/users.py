"""Configures the Lua filter `users.lua`, which assigns users to revisions and counts them.

The filter runs only on the routes of a deployment that has a candidate.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from importlib.resources import files
from typing import Any

from sluice_core.types import DesiredTraffic, Routes

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.rollout.status import ALL_TRAFFIC, PauseReason
from sluice_operator.rollout.users import format_rollout_id

FILTER = "sluice.users"
USER_HEADER = "x-sluice-user"
EDGES_MS = (0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000)
"""Response times at which slow users are counted: the buckets of Envoy and of the model servers."""
STATS_TAGS = (
    {"tag_name": "rollout", "regex": r"\.sluice_users(\.rollout=([^.]+))"},
    {"tag_name": "count", "regex": r"\.sluice_users\..*(\.count=([^.]+))"},
)
"""For `stats_config.stats_tags` of the bootstrap: the labels of the filter's counters."""
PIN_PREFIX = "user"
"""Begins an `x-seldon-route` that the gateway has set, as opposed to a client."""
_PIN_HEADER, _SELDON_HEADER = "x-sluice-pin", "x-seldon-route"
_MAX_MODEL_VERSION = 16
"""Seldon matches any `:<model>_<version>:` within the header, so a pin lists the first versions.

The filter adds the version that it last saw in a response, which may be higher.
"""
_HTTP = "envoy.extensions.filters.http"


@dataclass(frozen=True, slots=True, kw_only=True)
class UserSplit:
    """How the users of one deployment are divided during one attempt."""

    deployment: str
    stable: str
    candidate: str
    attempt: int
    weight: int
    instance: str = ""
    """Differs for a recreated deployment, whose attempts have the same numbers again."""


def find_split(
    deployment: str, desired: DesiredTraffic, routes: Routes, instance: str
) -> UserSplit | None:
    """Return the split that matches the routes being written, or None without a candidate."""
    if desired.stable is None or desired.candidate is None:
        return None
    return UserSplit(
        deployment=deployment,
        stable=desired.stable.name,
        candidate=desired.candidate.name,
        attempt=desired.attempt,
        weight=routes.weights.get(desired.candidate.name, 0),
        instance=instance,
    )


def read_split(deployment: str, status: Mapping[str, Any], uid: str = "") -> UserSplit | None:
    """Return the split that the stored status of a ModelDeployment describes."""
    if not (status.get("stable") and status.get("candidate")):
        return None
    weight = status.get("traffic", {}).get("desiredWeight", 0)
    has_failed_over = weight and status.get("pause", {}).get("reason") == PauseReason.STABLE_AWAY
    return UserSplit(
        deployment=deployment,
        stable=status["stable"]["name"],
        candidate=status["candidate"]["name"],
        attempt=status.get("attempt", 0),
        weight=ALL_TRAFFIC if has_failed_over else weight,
        instance=uid,
    )


def build_filter() -> Json:
    """Return the HTTP filter. It must be last before the router, to see failures as they are."""
    script = files("sluice_operator.gateway").joinpath("users.lua").read_text(encoding="utf-8")
    script = script.replace("--[[EDGES_MS]]", ", ".join(map(str, EDGES_MS)))
    lua = build_typed(
        f"{_HTTP}.lua.v3.Lua",
        source_codes={FILTER: {"inline_string": script}},
        clear_route_cache=False,
    )
    return {"name": FILTER, "disabled": True, "typed_config": lua}


def build_local_config(split: UserSplit | None, route_header: str) -> Json:
    """Return `typed_per_filter_config` for routes that choose a revision by `route_header`."""
    if split is None:
        return {}
    pins = {"stable": split.stable, "candidate": split.candidate}
    return _build_config(split, route_header, route_header, pins)


def build_seldon_config(split: UserSplit | None) -> Json:
    """Return `typed_per_filter_config` for a virtual host in front of Seldon Core 2."""
    if split is None:
        return {}
    pins = {"stable": _format_pin(split.stable), "candidate": _format_pin(split.candidate)}
    return _build_config(split, _SELDON_HEADER, _PIN_HEADER, pins)


def pin_first_try(route: Json) -> Json:
    """Return a copy of a route for requests with a user. Only the first try sends the pin.

    After a rollback, Seldon drops the sticky route before the gateway has the new settings. It then
    responds with 404, and the retry follows Seldon's own weights.
    """
    mutations = [
        {"remove": _SELDON_HEADER},
        {"append": build_header(_SELDON_HEADER, f"%REQ({_PIN_HEADER})%")},
        {"remove": _PIN_HEADER},
    ]
    # The name of the cluster's upstream filter in helm/seldon/templates/_gateway.tpl.
    config = {
        "envoy.filters.http.header_mutation": build_typed(
            f"{_HTTP}.header_mutation.v3.HeaderMutationPerRoute",
            mutations={"request_mutations": mutations},
        )
    }
    has_user = {"name": USER_HEADER, "string_match": {"exact": ""}, "invert_match": True}
    return route | {
        "match": route["match"] | {"headers": [*route["match"].get("headers", ()), has_user]},
        "typed_per_filter_config": route.get("typed_per_filter_config", {}) | config,
    }


def _format_pin(revision: str) -> str:
    versions = (f"{revision}_{number}" for number in range(1, _MAX_MODEL_VERSION + 1))
    return ":".join((PIN_PREFIX, *versions, ""))


def _build_config(split: UserSplit, route_header: str, pin_header: str, pins: Json) -> Json:
    plan = {
        "deployment": split.deployment,
        "rollout": format_rollout_id(split.candidate, split.attempt),
        "instance": split.instance,
        "salt": f"{split.deployment}/{split.candidate}/",
        "stable": split.stable,
        "candidate": split.candidate,
        "weight": split.weight,
        "is_split": 0 < split.weight < ALL_TRAFFIC,
        "pin_header": pin_header,
        "pins": pins,
    }
    context = {"rollout": plan["rollout"], "route_header": route_header, "plan": plan}
    return {FILTER: build_typed(f"{_HTTP}.lua.v3.LuaPerRoute", name=FILTER, filter_context=context)}
