"""Finds rollouts whose users the gateway assigns, although gates may be unable to count them."""

import math
from collections.abc import Callable, Mapping
from contextlib import suppress

from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object

from sluice_operator.controller.gateway.hosts import REFRESH_SECONDS, find_split
from sluice_operator.rollout.conditions import Condition
from sluice_operator.rollout.status import ALL_TRAFFIC
from sluice_operator.rollout.users import USERS_COUNTED, format_rollout_id

NOT_SCRAPED = "NotScraped"
"""The reason while only the gateway's Pods, and not the gates, have seen a named user."""
_NOT_SCRAPED = Condition(
    type=USERS_COUNTED,
    status=None,
    reason=NOT_SCRAPED,
    message="gates count requests instead of users until Prometheus has the gateway's metrics; if"
    " this persists, check that Prometheus scrapes the gateway",
)


class UserWatch:
    """Reads the gateway of one namespace while a rollout splits traffic there."""

    def __init__(self, find_named: Callable[[], frozenset[str]]) -> None:
        self._find_named, self._named, self._due = find_named, frozenset[str](), -math.inf

    def step(self, bodies: Mapping[str, Object], now: float) -> dict[str, Condition]:
        """Return the condition of each deployment whose requests name users."""
        rollouts = {
            name: format_rollout_id(split.candidate, split.attempt)
            for name, body in bodies.items()
            if (split := find_split(body)) and 0 < split.weight < ALL_TRAFFIC
        }
        if rollouts and now >= self._due:
            self._due = now + REFRESH_SECONDS
            with suppress(ClusterError):  # GatewayReady reports it
                self._named = self._find_named()
        return {name: _NOT_SCRAPED for name, one in rollouts.items() if one in self._named}
