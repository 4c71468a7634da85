"""Builds Envoy's token buckets for `spec.access.limits`.

The buckets are defined in filters, because each route would have its own, and they would refill at
every step of any rollout. Client limits and total limits use separate filters. Within one filter,
Envoy consumes from the slower bucket first, even if the other one then rejects the request.
"""

from collections.abc import Mapping

from sluice_core.api.access import RateLimit

from sluice_operator.gateway.envoy_api import Json, build_header, build_typed
from sluice_operator.gateway.policy import AccessPolicy

METADATA = "sluice.access"
"""The metadata where `identify_client.lua` stores `deployment` and `client`. No header sets it."""
LIMIT_HEADER = "x-sluice-limit"
"""Identifies the exceeded limit in a 429 response: `client` or `deployment`."""
MAX_BUCKETS = 10_000
"""The number of clients tracked per deployment. The least recently seen client is evicted."""
_ANY_CLIENT = ""


def build_client_limits(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the filter with a bucket for each client of each deployment."""
    buckets = []
    for key, policy in policies.items():
        if limits := policy.limits:
            named = {_ANY_CLIENT: limits.per_client, **{one.name: one for one in limits.clients}}
            buckets += [
                _build_bucket(limit, deployment=key, client=client)
                for client, limit in named.items()
                if limit
            ]
    return _build_filter(buckets, "deployment", "client")


def build_total_limits(policies: Mapping[str, AccessPolicy]) -> Json:
    """Build the filter with a bucket for each deployment."""
    buckets = [
        _build_bucket(policy.limits.total, deployment=key)
        for key, policy in policies.items()
        if policy.limits and policy.limits.total
    ]
    return _build_filter(buckets, "deployment")


def _build_bucket(limit: RateLimit, **entries: str) -> Json:
    return {
        "entries": [{"key": key, "value": value} for key, value in entries.items()],
        "token_bucket": {
            "max_tokens": limit.burst or limit.requests,
            "tokens_per_fill": limit.requests,
            "fill_interval": f"{limit.per.total_seconds():.3f}s",
        },
    }


def _build_filter(buckets: list[Json], *keys: str) -> Json:
    always = {"default_value": {"numerator": 100, "denominator": "HUNDRED"}}
    sources = (
        {"descriptor_key": key, "metadata_key": {"key": METADATA, "path": [{"key": key}]}}
        for key in keys
    )
    return build_typed(
        "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
        stat_prefix=f"{keys[-1]}_limit",
        filter_enabled=always,
        filter_enforced=always,
        rate_limits=[{"actions": [{"metadata": source} for source in sources]}],
        descriptors=buckets,
        max_dynamic_descriptors=MAX_BUCKETS,
        enable_retry_after_header=True,
        rate_limited_as_resource_exhausted=True,
        response_headers_to_add=[build_header(LIMIT_HEADER, keys[-1])],
    )
