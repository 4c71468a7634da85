"""Configures the Lua filter `preview.lua`, which sends testers to the candidate.

The filter runs only on the routes of a deployment whose preview is open.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from importlib.resources import files
from typing import Any

from sluice_core.types import DesiredTraffic

from sluice_operator.gateway import fallback, users
from sluice_operator.gateway.envoy_api import Json, build_typed
from sluice_operator.gateway.policy import ADDRESS_CLAIMS, AccessPolicy, lower_address
from sluice_operator.rollout.status import OPEN_STAGES

FILTER, SERVER_FILTER = "sluice.preview", "sluice.server"
IS_TESTER: Json = {"filter": FILTER, "path": [{"key": "is_tester"}], "value": {"bool_match": True}}
"""Matches the requests of testers in a local route. Unlike a header, clients cannot send it."""
_LUA = "envoy.extensions.filters.http.lua.v3"


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewSettings:
    """Who reaches which revision during a preview."""

    candidate: str
    testers: tuple[str, ...]


def find_preview(desired: DesiredTraffic) -> PreviewSettings | None:
    """Return the open preview of the desired traffic, if any."""
    if desired.candidate is None or not desired.testers:
        return None
    return PreviewSettings(candidate=desired.candidate.name, testers=desired.testers)


def read_preview(status: Mapping[str, Any]) -> PreviewSettings | None:
    """Return the open preview in the stored status of a ModelDeployment, if any."""
    preview = status.get("preview") or {}
    if not (status.get("candidate") and preview.get("testers")):
        return None
    if preview.get("stage") not in OPEN_STAGES:
        return None
    return PreviewSettings(candidate=status["candidate"]["name"], testers=tuple(preview["testers"]))


def build_routing_filters() -> list[Json]:
    """Return the filters between authentication and the router, in order.

    The preview sets a header that is removed from client requests. The later filters skip requests
    with that header, so testers see the candidate's failures and do not count as users.
    """
    strip_headers, fall_back = fallback.build_filters()
    server, preview = (
        _build_script(SERVER_FILTER, "server.lua"),
        _build_script(FILTER, "preview.lua"),
    )
    return [strip_headers, server, preview, fall_back, users.build_filter()]


def _build_script(name: str, file: str) -> Json:
    script = files("sluice_operator.gateway").joinpath(file).read_text(encoding="utf-8")
    lua = build_typed(
        f"{_LUA}.Lua", source_codes={name: {"inline_string": script}}, clear_route_cache=False
    )
    return {"name": name, "disabled": True, "typed_config": lua}


def build_route_config(
    preview: PreviewSettings | None, policy: AccessPolicy | None, *, for_seldon: bool = False
) -> Json:
    """Return `typed_per_filter_config` for a deployment's routes, which may be empty."""
    if preview is None:
        return {}
    ignores_case = policy and policy.oidc and policy.oidc.client_claim in ADDRESS_CLAIMS
    settings: Json = {
        "testers": [lower_address(one) if ignores_case else one for one in preview.testers],
        "is_authenticated": policy is not None and not policy.anonymous,
    }
    if for_seldon:
        settings["seldon_model"] = preview.candidate
    context = {"preview": settings}
    return {FILTER: build_typed(f"{_LUA}.LuaPerRoute", name=FILTER, filter_context=context)}
