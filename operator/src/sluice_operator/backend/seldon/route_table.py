"""Parses the routes of all Seldon Core 2 deployments from one Envoy's config dump. No I/O.

Seldon matches the `seldon-model` header and names the serving model in `seldon-internal-model`
(`<model>_<version>`). Clusters identify servers, not models, and are ignored. Any structure that
Seldon does not produce is an error, because a wrong report is worse than none.

A thousand deployments produce about 25 MB of JSON. Parsing it at once would block all other threads
for a second and use ten times its size in memory, so it is parsed route by route. Only the few
routes that changed since the last dump are parsed.

Source: scheduler/pkg/envoy/resources/resource.go at 2.6.0, xdscache/resource.go at 2.10.2.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Any

from sluice_core.types import Routes

from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.traffic import WHOLE, to_percents

Json = Mapping[str, Any]

REQUESTED, ANSWERING, STICKY = "seldon-model", "seldon-internal-model", "x-seldon-route"
PREFIXES = frozenset({"/v2", "/inference.GRPCInferenceService"})


_ROUTES = re.compile(r'(?<!\\)"routes"\s*:\s*\[')
_BETWEEN = re.compile(r"[\s,]*")
_DECODER = json.JSONDecoder()
_HEAD_LENGTH = 512
"""The length of the route prefix that holds its protocol, model and sticky target."""
DATA, MIRROR = "listener_0", "listener_1"
"""The route tables for user requests and for mirrored requests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvoyRoute:
    """The destination of the requests that match a route."""

    requested: str
    """The model named in the request."""
    pinned: str = ""
    """The model that a sticky route pins its clients to. Empty for a normal route."""
    weights: Mapping[str, int] = field(default_factory=dict)
    """The percentage of traffic per model in a normal route."""
    mirror_percents: tuple[int, ...] = ()
    """The percentages of requests that are mirrored."""
    error: str = ""
    """Why the route is not in the form that Seldon produces. Empty if it is valid."""


def parse_route(route: Json) -> EnvoyRoute:
    """Parse one Envoy route.

    Raises:
        RouterError: The requested model cannot be determined.
    """
    asked = _requested_model(route)
    try:
        internal = _sticky_model(route)
        if internal:
            return EnvoyRoute(requested=asked, pinned=_pinned_model(route, internal))
        return EnvoyRoute(
            requested=asked, weights=_parse_weights(route), mirror_percents=_mirror_percents(route)
        )
    except (AttributeError, KeyError, IndexError, TypeError, ValueError) as cause:
        return EnvoyRoute(requested=asked, error=repr(cause))


def _requested_model(route: Json) -> str:
    try:
        matchers = route["match"]["headers"]
        (asked,) = (
            str(one["string_match"]["exact"]) for one in matchers if one["name"] == REQUESTED
        )
    except (KeyError, TypeError, ValueError) as error:
        name = route.get("name", "unnamed") if isinstance(route, dict) else route
        raise RouterError(
            f"Envoy has an unexpected route {name!r} that does not match exactly one {REQUESTED}"
            f" header: {error!r}",
            code="UnexpectedRoute",
        ) from error
    return asked


def _sticky_model(route: Json) -> str:
    """Return the internal model that a sticky route matches, or "" for a normal route."""
    match = route["match"]
    others = [one for one in match["headers"] if one["name"] != REQUESTED]
    if match["prefix"] not in PREFIXES or len(others) != 1 or others[0]["name"] != STICKY:
        raise ValueError(f"unexpected route match {match}")
    if others[0].get("present_match") is False:
        return ""
    internal = str(others[0]["string_match"]["contains"])
    if not internal.strip(":"):
        raise ValueError(f"match {match} selects no route")
    return internal.strip(":")


def _pinned_model(route: Json, internal: str) -> str:
    """Return the model that a sticky route leads to."""
    if _answering_model(route) != internal or "cluster" not in route["route"]:
        raise ValueError(f"the sticky route of {internal} leads to another destination")
    return _strip_version(internal)


def _parse_weights(route: Json) -> dict[str, int]:
    """Return the percentage of traffic per model, with all versions of a model combined."""
    shares: dict[str, int] = {}
    for cluster in route["route"]["weighted_clusters"]["clusters"]:
        model = _strip_version(_answering_model(cluster))
        shares[model] = shares.get(model, 0) + int(cluster.get("weight", 0))
    return to_percents(shares)


def _mirror_percents(route: Json) -> tuple[int, ...]:
    return tuple(
        _parse_percent(policy) for policy in route["route"].get("request_mirror_policies") or ()
    )


def _parse_percent(policy: Json) -> int:
    """Return a mirror policy's percentage: 100 without a fraction, 0 without a numerator."""
    fraction = policy.get("runtime_fraction", {}).get("default_value")
    if fraction is None:
        return WHOLE
    if fraction.get("denominator", "HUNDRED") != "HUNDRED":
        raise ValueError(f"mirror fraction {fraction} is not a percentage")
    return int(fraction.get("numerator", 0))


def _answering_model(part: Json) -> str:
    headers = [one["header"] for one in part["request_headers_to_add"]]
    (internal,) = (str(one["value"]) for one in headers if one["key"] == ANSWERING)
    return internal


def _strip_version(internal: str) -> str:
    """Remove the version from `<model>_<version>`. Model names contain no underscores."""
    model, separator, version = internal.rpartition("_")
    if not separator or not version.isdecimal():
        raise ValueError(f"{internal!r} is not <model>_<version>")
    return model


@dataclass(frozen=True, slots=True)
class ParsedRoute:
    """A route with the length and digest of the text that it was parsed from."""

    length: int
    digest: bytes
    route: EnvoyRoute


@dataclass(frozen=True, slots=True)
class RouteParser:
    """Parses the routes of one dump, reusing those that were in the previous dump.

    No JSON object is a prefix of another, so text that starts with a known route is that route.
    """

    before: Mapping[int, ParsedRoute]
    """The routes of the previous dump, by the hash of their first characters."""
    parsed: dict[int, ParsedRoute] = field(default_factory=dict)
    """The routes of this dump, by the same hash."""

    def parse(self, text: str, at: int) -> tuple[EnvoyRoute, int]:
        """Return the route that starts at an offset, and the offset at which it ends."""
        head = hash(text[at : at + _HEAD_LENGTH])
        known = self.before.get(head)
        if known is None or _digest(text[at : at + known.length]) != known.digest:
            route, end = _DECODER.raw_decode(text, at)
            known = ParsedRoute(end - at, _digest(text[at:end]), parse_route(route))
        self.parsed[head] = known
        return known.route, at + known.length


def _digest(text: str) -> bytes:
    return blake2b(text.encode(), digest_size=16).digest()


def parse_route_dump(text: str, parser: RouteParser) -> Iterator[tuple[str, list[EnvoyRoute]]]:
    """Yield the name and routes of each route table.

    Raises:
        ValueError: The text is not JSON.
        KeyError: The text is not a route dump. This can also raise AttributeError or TypeError.
        RouterError: The requested model of a route cannot be determined.
    """
    skeleton, lists = _split_dump(text, parser)
    found = iter(lists)
    for config in json.loads(skeleton).get("configs") or ():
        table = config["route_config"]
        hosts = table.get("virtual_hosts") or ()
        yield table["name"], [rule for host in hosts if "routes" in host for rule in next(found)]


def _split_dump(text: str, parser: RouteParser) -> tuple[str, list[list[EnvoyRoute]]]:
    """Return the dump with its route lists emptied, and the parsed lists in order."""
    kept: list[str] = []
    lists: list[list[EnvoyRoute]] = []
    done = 0
    while found := _ROUTES.search(text, done):
        kept.append(text[done : found.end()])
        rules, done = _parse_routes(text, found.end(), parser)
        lists.append(rules)
    kept.append(text[done:])
    return "".join(kept), lists


def _parse_routes(text: str, at: int, parser: RouteParser) -> tuple[list[EnvoyRoute], int]:
    """Return the routes in a JSON list, and the offset at which the list ends."""
    rules: list[EnvoyRoute] = []
    at = _skip_gap(text, at)
    while not text.startswith("]", at):
        rule, at = parser.parse(text, at)
        rules.append(rule)
        at = _skip_gap(text, at)
    return rules, at


def _skip_gap(text: str, at: int) -> int:
    gap = _BETWEEN.match(text, at)
    return gap.end() if gap else at


RoutesByModel = Mapping[str, Sequence[EnvoyRoute]]
"""Routes by requested model."""


class RouteTable:
    """How one Envoy routes the requests for each model."""

    def __init__(self, text: str, before: "RouteTable | None" = None) -> None:
        """Parse a dump of `dynamic_route_configs`.

        Args:
            text: The dump.
            before: The previous table from the same Envoy, which saves most of the parsing.

        Raises:
            RouterError: The dump is invalid, or has tables or routes that Seldon does not create.
        """
        self._routes: dict[str, Routes] = {}
        self._errors: dict[str, str] = {}
        parser = RouteParser(before.parsed if before else {})
        self.parsed: Mapping[int, ParsedRoute] = parser.parsed
        """The parsed routes, which the next table reuses."""
        tables: dict[str, RoutesByModel] = {DATA: {}, MIRROR: {}}
        try:
            for name, rules in parse_route_dump(text, parser):
                if name not in tables:
                    raise RouterError(
                        f"Envoy has an unexpected route table {name!r}", code="UnknownRouteTable"
                    )
                tables[name] = _group_by_model(rules)
        except (AttributeError, KeyError, StopIteration, TypeError, ValueError) as error:
            raise RouterError(
                f"cannot parse Envoy's route dump: {error!r}", code="InvalidRouteDump"
            ) from error
        for model in {*tables[DATA], *tables[MIRROR]}:
            self._note(model, tables[DATA].get(model, ()), tables[MIRROR].get(model, ()))

    def routes(self, deployment: str) -> Routes:
        """Return the traffic of a deployment's entry Model.

        A model that only a sticky route leads to has weight 0. The entry Model is omitted while it
        has no weight, because its sticky route leads to stable's package. Users call no other
        route: neither `<experiment>.experiment`, which Seldon 2.6.0 never clears, nor the routes of
        individual models.

        Raises:
            RouterError: The routes are not in the form that Seldon produces.
        """
        if deployment in self._errors:
            said = self._errors[deployment]
            raise RouterError(
                f"Envoy's routes for {deployment} are not in the form that Seldon creates: {said}",
                code="UnexpectedRoute",
            )
        return self._routes.get(deployment, Routes())

    def _note(self, model: str, data: Sequence[EnvoyRoute], mirror: Sequence[EnvoyRoute]) -> None:
        error = next((rule.error for rule in (*data, *mirror) if rule.error), "")
        try:
            self._routes[model] = Routes() if error else _merge_routes(model, data, mirror)
        except ValueError as cause:
            error = str(cause)
        if error:
            self._errors[model] = error


def merge_tables(tables: Sequence[Routes]) -> Routes:
    """Merge the routes of several Envoys. A model has traffic if any of them routes to it."""
    if all(table == tables[0] for table in tables):
        return tables[0]
    return Routes(
        weights=_largest_shares(table.weights for table in tables),
        mirror=_largest_shares(table.mirror for table in tables),
    )


def _merge_routes(model: str, data: Sequence[EnvoyRoute], mirror: Sequence[EnvoyRoute]) -> Routes:
    normal = [rule for rule in data if not rule.pinned]
    weights = _common_weights([rule.weights for rule in normal])
    for rule in data:
        if rule.pinned:
            weights.setdefault(rule.pinned, 0)
    if not weights.get(model):
        weights.pop(model, None)
    return Routes(weights=weights, mirror=_find_mirror(normal, mirror))


def _find_mirror(normal: Sequence[EnvoyRoute], mirror: Sequence[EnvoyRoute]) -> dict[str, int]:
    """Return the mirror, with the model from its route and the share from the data route."""
    copied = {percent for rule in normal for percent in rule.mirror_percents}
    models = {model for rule in mirror for model in rule.weights}
    if copied and not models:
        raise ValueError("requests are mirrored, but there is no mirror route")
    if len(models) > 1 or len(copied) > 1:
        raise ValueError(f"several mirrors: {sorted(models)}, {sorted(copied)} percent")
    return dict.fromkeys(models, max(copied, default=0))


def _common_weights(tables: Sequence[Mapping[str, int]]) -> dict[str, int]:
    """Return the weights of the REST and gRPC routes, which must be identical."""
    if any(table != tables[0] for table in tables):
        raise ValueError(f"REST and gRPC have different routes: {tables}")
    return dict(tables[0]) if tables else {}


def _largest_shares(tables: Iterable[Mapping[str, int]]) -> dict[str, int]:
    most: dict[str, int] = {}
    for table in tables:
        for name, share in table.items():
            most[name] = max(share, most.get(name, 0))
    return most


def _group_by_model(rules: Iterable[EnvoyRoute]) -> RoutesByModel:
    found: dict[str, list[EnvoyRoute]] = defaultdict(list)
    for rule in rules:
        found[rule.requested].append(rule)
    return found
