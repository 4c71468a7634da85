"""The routes of every deployment of Seldon Core 2, parsed from one dump of one Envoy. Pure.

Seldon matches the header `seldon-model` and names the answering model in `seldon-internal-model`
(`<model>_<version>`). Clusters are servers, not models, and say nothing. What has another shape
than Seldon gives it is an error: a wrong report is worse than none.

A thousand deployments make some 25 MB of JSON. Read at once it would hold up every other thread for
a second and take ten times its size in memory; read route by route it does neither. Few routes
differ from one dump to the next: only those are parsed.

Source: scheduler/pkg/envoy/resources/resource.go at 2.6.0, xdscache/resource.go at 2.10.2.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Any

from sluice_operator.seldon.errors import RouterError
from sluice_operator.seldon.traffic import WHOLE, to_percents
from sluice_operator.types import Routes

Json = Mapping[str, Any]

REQUESTED, ANSWERING, STICKY = "seldon-model", "seldon-internal-model", "x-seldon-route"
PREFIXES = frozenset({"/v2", "/inference.GRPCInferenceService"})


_ROUTES = re.compile(r'(?<!\\)"routes"\s*:\s*\[')
_BETWEEN = re.compile(r"[\s,]*")
_DECODER = json.JSONDecoder()
_HEAD_LENGTH = 512
"""Characters of a route that hold its protocol, its model, and whose sticky route it is."""
DATA, MIRROR = "listener_0", "listener_1"
"""Route tables: what users meet, and where copies are sent on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvoyRoute:
    """Where the requests go that meet a route."""

    requested: str
    """The model that a request asks for."""
    pinned: str = ""
    """The model to which those are bound that it has answered before; empty in a normal route."""
    weights: Mapping[str, int] = field(default_factory=dict)
    """Percent per model of a normal route."""
    mirror_percents: tuple[int, ...] = ()
    """Percent of requests that are copied."""
    error: str = ""
    """Why it is no route that Seldon makes; empty if it is one."""


def parse_route(route: Json) -> EnvoyRoute:
    """The route in our words.

    Raises:
        RouterError: It cannot be said whose requests it takes.
    """
    asked = _requested_model(route)
    try:
        internal = _sticky_model(route)
        if internal:
            return EnvoyRoute(requested=asked, pinned=_pinned_model(route, internal))
        return EnvoyRoute(
            requested=asked, weights=_parse_weights(route), mirror_percents=_mirror_percents(route)
        )
    except (AttributeError, KeyError, IndexError, TypeError, ValueError) as odd:
        return EnvoyRoute(requested=asked, error=repr(odd))


def _requested_model(route: Json) -> str:
    try:
        matchers = route["match"]["headers"]
        (asked,) = (
            str(one["string_match"]["exact"]) for one in matchers if one["name"] == REQUESTED
        )
    except (KeyError, TypeError, ValueError) as odd:
        name = route.get("name", "without name") if isinstance(route, dict) else route
        raise RouterError(
            f"Envoy has a route {name!r} that does not ask for one {REQUESTED}: {odd!r}",
            code="UnexpectedRoute",
        ) from odd
    return asked


def _sticky_model(route: Json) -> str:
    """The internal model whose users meet this route; empty for a route that all others meet."""
    match = route["match"]
    others = [one for one in match["headers"] if one["name"] != REQUESTED]
    if match["prefix"] not in PREFIXES or len(others) != 1 or others[0]["name"] != STICKY:
        raise ValueError(f"match {match} is unknown")
    if others[0].get("present_match") is False:
        return ""
    internal = str(others[0]["string_match"]["contains"])
    if not internal.strip(":"):
        raise ValueError(f"match {match} selects no route")
    return internal.strip(":")


def _pinned_model(route: Json, internal: str) -> str:
    """The model behind a sticky route."""
    if _answering_model(route) != internal or "cluster" not in route["route"]:
        raise ValueError(f"sticky route of {internal} leads elsewhere")
    return _strip_version(internal)


def _parse_weights(route: Json) -> dict[str, int]:
    """Percent per model; versions of one model are one."""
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
    """A policy without fraction copies everything; a fraction without numerator copies nothing."""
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
    """`<model>_<version>` without the version; a model's name has no underscore."""
    model, separator, version = internal.rpartition("_")
    if not separator or not version.isdecimal():
        raise ValueError(f"{internal!r} is not <model>_<version>")
    return model


@dataclass(frozen=True, slots=True)
class ParsedRoute:
    """A route with the text that it was parsed from."""

    length: int
    digest: bytes
    route: EnvoyRoute


@dataclass(frozen=True, slots=True)
class RouteParser:
    """Parses the routes of one dump, but for those that were in the dump before.

    No JSON object is the beginning of another one: where the whole text of a known route stands,
    that route stands.
    """

    before: Mapping[int, ParsedRoute]
    """Routes of the dump before, by the hash of their first characters."""
    parsed: dict[int, ParsedRoute] = field(default_factory=dict)
    """Those of this one."""

    def parse(self, text: str, at: int) -> tuple[EnvoyRoute, int]:
        """The route that begins at a place, and where it ends."""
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
    """Each route table by name, with its rules.

    Raises:
        ValueError: Not JSON.
        KeyError: Not a dump of route tables; likewise AttributeError and TypeError.
        RouterError: A route that takes requests of which it cannot be said whose they are.
    """
    skeleton, lists = _split_dump(text, parser)
    found = iter(lists)
    for config in json.loads(skeleton).get("configs") or ():
        table = config["route_config"]
        hosts = table.get("virtual_hosts") or ()
        yield table["name"], [rule for host in hosts if "routes" in host for rule in next(found)]


def _split_dump(text: str, parser: RouteParser) -> tuple[str, list[list[EnvoyRoute]]]:
    """The dump with empty lists of routes, and what was in them, in order."""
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
    """The items of a list, and where it ends."""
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
"""Routes by the model that they are asked for."""


class RouteTable:
    """What one Envoy does with the requests for each model."""

    def __init__(self, text: str, before: "RouteTable | None" = None) -> None:
        """Read a dump of `dynamic_route_configs`.

        Args:
            text: The dump.
            before: What was read last from the same Envoy; saves most of the work.

        Raises:
            RouterError: It is none, or there are tables or routes that Seldon does not make.
        """
        self._routes: dict[str, Routes] = {}
        self._errors: dict[str, str] = {}
        parser = RouteParser(before.parsed if before else {})
        self.parsed: Mapping[int, ParsedRoute] = parser.parsed
        """Its routes, for the table that is read next."""
        tables: dict[str, RoutesByModel] = {DATA: {}, MIRROR: {}}
        try:
            for name, rules in parse_route_dump(text, parser):
                if name not in tables:
                    raise RouterError(
                        f"Envoy has a route table {name!r} unknown to us", code="UnknownRouteTable"
                    )
                tables[name] = _group_by_model(rules)
        except (AttributeError, KeyError, StopIteration, TypeError, ValueError) as odd:
            raise RouterError(
                f"not a dump of Envoy's routes: {odd!r}", code="InvalidRouteDump"
            ) from odd
        for model in {*tables[DATA], *tables[MIRROR]}:
            self._note(model, tables[DATA].get(model, ()), tables[MIRROR].get(model, ()))

    def routes(self, deployment: str) -> Routes:
        """The traffic of a deployment's entry Model.

        A model that only a sticky route leads to has weight 0; the entry Model itself is left out
        while it has no weight, since its sticky route leads to stable's package. Nothing else is
        asked by users: neither `<experiment>.experiment`, which Seldon 2.6.0 never clears, nor
        the routes of single models.

        Raises:
            RouterError: The routes have a shape that Seldon does not give them.
        """
        if deployment in self._errors:
            said = self._errors[deployment]
            raise RouterError(
                f"Envoy's routes for {deployment} are not Seldon's: {said}", code="UnexpectedRoute"
            )
        return self._routes.get(deployment, Routes())

    def _note(self, model: str, data: Sequence[EnvoyRoute], mirror: Sequence[EnvoyRoute]) -> None:
        error = next((rule.error for rule in (*data, *mirror) if rule.error), "")
        try:
            self._routes[model] = Routes() if error else _merge_routes(model, data, mirror)
        except ValueError as odd:
            error = str(odd)
        if error:
            self._errors[model] = error


def merge_tables(tables: Sequence[Routes]) -> Routes:
    """What several Envoys do together: whom any of them sends requests has traffic."""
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
    """The mirror's route names the model, the policy of the data route says how much."""
    copied = {percent for rule in normal for percent in rule.mirror_percents}
    models = {model for rule in mirror for model in rule.weights}
    if copied and not models:
        raise ValueError("requests are copied, but nothing says to whom")
    if len(models) > 1 or len(copied) > 1:
        raise ValueError(f"several mirrors: {sorted(models)}, {sorted(copied)} percent")
    return dict.fromkeys(models, max(copied, default=0))


def _common_weights(tables: Sequence[Mapping[str, int]]) -> dict[str, int]:
    """What REST and gRPC have in common, which is everything."""
    if any(table != tables[0] for table in tables):
        raise ValueError(f"REST and gRPC differ: {tables}")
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
