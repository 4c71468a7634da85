"""Configures the Lua filter `fallback.lua` from `spec.fallback` and `spec.outputs`.

The first attempt follows its normal route, so it counts for the revision that received it. Envoy's
own retries cannot implement the fallback, because they cannot generate a response and do not count
an attempt as a completed request.
"""

import json
from collections.abc import Mapping, Sequence
from datetime import timedelta
from importlib.resources import files
from typing import Any

from sluice_core.api.serving import Datatype, DefaultAnswer, Fallback, Outputs
from sluice_core.types import DesiredTraffic

from sluice_operator.gateway.envoy_api import Json, build_header

FILTER = "sluice.fallback"
FALLBACK_HEADER = "x-sluice-fallback"
"""On a request, the reason for the fallback, or `preview`. On a response, its source."""
GATEWAY_HEADERS = (
    *(FALLBACK_HEADER, "x-sluice-deadline", "x-sluice-outputs"),
    *("x-sluice-records", "x-sluice-admitted"),
)
"""Model servers trust these headers, so clients must not be able to send them."""
STATS_TAGS = (
    {"tag_name": "deployment", "regex": r"\.sluice_fallbacks(\.deployment=([^.]+))"},
    {"tag_name": "reason", "regex": r"\.sluice_fallbacks\..*(\.reason=([^.]+))"},
    {"tag_name": "answer", "regex": r"\.sluice_fallbacks\..*(\.answer=([^.]+))"},
)
"""The labels of the fallback counter, for `stats_config.stats_tags` in the bootstrap."""
_RETURN_REQUEST_ID = (
    {"append": build_header("x-request-id", "%REQ(x-request-id)%")},
    {"append": build_header("x-request-id", "%RESP(x-sluice-server-id)%")},
    {"remove": "x-sluice-server-id"},
)
"""Returns the request's ID, unless a relay passes that of its server. Envoy skips an empty value.

The option `always_set_request_id_in_response` would overwrite a server's ID after all filters.
"""
_FILTERS = "type.googleapis.com/envoy.extensions.filters.http"


def build_filters() -> list[Json]:
    """Return the fallback HTTP filters. The script runs only on routes that configure it."""
    strip = {
        "@type": f"{_FILTERS}.header_mutation.v3.HeaderMutation",
        "mutations": {
            "request_mutations": [{"remove": name} for name in GATEWAY_HEADERS],
            "response_mutations": list(_RETURN_REQUEST_ID),
        },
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
    outputs: Outputs | str | None,
    revisions: Sequence[str],
    *,
    seldon_cluster: str = "",
) -> Json:
    """Return the `typed_per_filter_config` for a deployment's routes, which may be empty.

    Fallback requests use `seldon_cluster` if set, and otherwise each revision's
    `format_cluster_name`. A text in `outputs` is `SettingsStatus.outputs_by_revision`.
    """
    if fallback is None and outputs is None:
        return {}
    context: Json = {"deployment": deployment}
    if isinstance(outputs, str):
        context["outputs"] = outputs
    elif outputs is not None:
        context["outputs"] = json.dumps(outputs.to_dict(), separators=(",", ":"))
    if fallback is not None:
        context["fallback"] = _build_fallback(fallback, revisions, seldon_cluster)
    kind = f"{_FILTERS}.lua.v3.LuaPerRoute"
    return {FILTER: {"@type": kind, "name": FILTER, "filter_context": context}}


def list_revisions(routing: DesiredTraffic) -> tuple[str, ...]:
    """Return the fallback revisions in order. Without a candidate, stable is what failed."""
    order = (routing.stable if routing.candidate else None, routing.standby)
    return tuple(one.name for one in order if one is not None)


def read_revisions(status: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the fallback revisions in order, from the stored status of a ModelDeployment."""
    roles = ("stable", "standby") if status.get("candidate") else ("standby",)
    return tuple(status[role]["name"] for role in roles if status.get(role))


def format_cluster_name(revision: str) -> str:
    """Return the name of a revision's cluster for fallbacks and testers, which no gate reads."""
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
