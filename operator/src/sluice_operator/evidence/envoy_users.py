"""Reads the counters of the user filter from the local Envoy."""

import json
from collections import Counter

import httpx
from sluice_base.network import open_client
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.by_user import GatewayCounts
from sluice_operator.evidence.envoy import LAUNCH, TIMEOUT_SECONDS, parse_stats


class EnvoyUserCounters:
    """`GatewayCounters` whose cursor holds Envoy's launch and the values that were counted."""

    def __init__(self, admin_url: str) -> None:
        self._client = open_client(httpx.Client, base_url=admin_url, timeout=TIMEOUT_SECONDS)

    def read_users(self, rollout: str, cursor: str, *, one_replica: bool = False) -> GatewayCounts:
        """See `GatewayCounters.read_users`."""
        wanted = rf"^{LAUNCH}$|\.sluice_users\.rollout={rollout}\."
        try:
            response = self._client.get("/stats", params={"filter": wanted, "format": "json"})
            values = dict(parse_stats(response.raise_for_status().json()).values)
        except (httpx.HTTPError, ValueError, KeyError) as error:
            message = f"Envoy at {self._client.base_url} does not respond: {error!r}"
            raise ExternalError(message, code="EnvoyUnreachable") from error
        launch = values.pop(LAUNCH, "")
        totals = Counter({name.rpartition("=")[2]: value for name, value in values.items()})
        last_launch, counted = json.loads(cursor) if cursor else (launch, {})
        return GatewayCounts(
            totals=(totals,),
            gains=totals - Counter(counted if last_launch == launch else {}),
            cursor=json.dumps([launch, totals], separators=(",", ":"), sort_keys=True),
        )

    def close(self) -> None:
        """Close the connection."""
        self._client.close()
