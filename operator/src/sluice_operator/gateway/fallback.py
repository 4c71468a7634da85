"""`spec.fallback` and `spec.outputs` as settings of one Lua filter, `fallback.lua`. Pure.

The first try takes its route as ever, so that it counts for the revision that got it. Envoy's own
retries cannot do the rest: they make no answer, and do not count a try as a completed request.
"""

import json
from collections.abc import Mapping, Sequence
from datetime import timedelta
from importlib.resources import files
from typing import Any

from sluice_operator.api.fallback import Datatype, DefaultAnswer, Fallback
from sluice_operator.api.outputs import Outputs
from sluice_operator.gateway.envoy_api import Json
from sluice_operator.types import DesiredTraffic

FILTER = "sluice.fallback"
FALLBACK_HEADER = "x-sluice-fallback"
"""On a request, why a revision is asked in place of another; on a response, who answered."""
GATEWAY_HEADERS = (FALLBACK_HEADER, "x-sluice-deadline", "x-sluice-outputs")
"""Model servers believe these, so users must not send them."""
STATS_TAGS = (
    {"tag_name": "deployment", "regex": r"\.sluice_fallbacks(\.deployment=([^.]+))"},
    {"tag_name": "reason", "regex": r"\.sluice_fallbacks\..*(\.reason=([^.]+))"},
    {"tag_name": "answer", "regex": r"\.sluice_fallbacks\..*(\.answer=([^.]+))"},
)
"""For `stats_config.stats_tags` of the bootstrap: the labels of the counter of fallbacks."""
_FILTERS = "type.googleapis.com/envoy.extensions.filters.http"


def build_filters() -> list[Json]:
    """The HTTP filters that stand last before the router; the script runs where a route asks."""
    strip = {
        "@type": f"{_FILTERS}.header_mutation.v3.HeaderMutation",
        "mutations": {"request_mutations": [{"remove": name} for name in GATEWAY_HEADERS]},
    }
    script = files("sluice_operator.gateway").joinpath("fallback.lua").read_text(encoding="utf-8")
    lua = {
        "@type": f"{_FILTERS}.lua.v3.Lua",
        "source_codes": {FILTER: {"inline_string": script}},
        "clear_route_cache": False,
    }
    return [
        {"name": "sluice.gateway_headers", "typed_config": strip},
        {"name": FILTER, "typed_config": lua},
    ]


def build_route_config(
    deployment: str,
    fallback: Fallback | None,
    outputs: Outputs | None,
    revisions: Sequence[str],
    *,
    seldon_cluster: str = "",
) -> Json:
    """What each route of a deployment adds to its `typed_per_filter_config`; may be empty.

    Revisions are asked through `seldon_cluster`, or else each through its `format_cluster_name`.
    """
    if fallback is None and outputs is None:
        return {}
    context: Json = {"deployment": deployment}
    if outputs is not None:
        context["outputs"] = json.dumps(outputs.to_dict(), separators=(",", ":"))
    if fallback is not None:
        context["fallback"] = _build_fallback(fallback, revisions, seldon_cluster)
    kind = f"{_FILTERS}.lua.v3.LuaPerRoute"
    return {FILTER: {"@type": kind, "name": FILTER, "filter_context": context}}


def list_revisions(routing: DesiredTraffic) -> tuple[str, ...]:
    """Who is asked after a failure, in order; without a candidate it is stable that has failed."""
    order = (routing.stable if routing.candidate else None, routing.standby)
    return tuple(one.name for one in order if one is not None)


def read_revisions(status: Mapping[str, Any]) -> tuple[str, ...]:
    """As `list_revisions`, from the stored status of a ModelDeployment."""
    roles = ("stable", "standby") if status.get("candidate") else ("standby",)
    return tuple(status[role]["name"] for role in roles if status.get(role))


def format_cluster_name(revision: str) -> str:
    """A second cluster for the same server, whose counters no gate reads."""
    return f"{revision}_fallback"


def _build_fallback(fallback: Fallback, revisions: Sequence[str], seldon_cluster: str) -> Json:
    settings: Json = {
        "revisions": [
            {"name": name, "cluster": seldon_cluster or format_cluster_name(name)}
            for name in (revisions if fallback.previous else ())
        ]
    }
    if fallback.timeout is not None:
        settings["timeout_ms"] = fallback.timeout // timedelta(milliseconds=1)
    if fallback.default is not None:
        settings["default"] = _build_default(fallback.default)
    return settings


def _build_default(default: DefaultAnswer) -> Json:
    is_text = default.datatype is Datatype.BYTES
    literal = json.dumps(default.value) if is_text else default.value
    return {"datatype": default.datatype.value, "literal": literal}
