"""Find what a response's fields and headers reveal about further pages.

Names are compared without case and punctuation, so `has_more`, `hasMore` and the header
`X-Has-More` are the same field.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from sluice_core.text import format_count

from sluice_components.errors import SourceError
from sluice_components.ingest.page_position import find_full_page_parameter, is_usual_limit

_DEPTH: Final = 7
_ROWS: Final = (
    "(result|row|item|record|element|hit|object|doc|document|value|resource)s?|entry|entries|"
    "matches|data"
)
_PREFIX: Final = re.compile(
    r"^(\w*@\w+\.|odata\.|hydra:|opensearch:|(x-)?((wp|ms|pagination)-)|x-)"
)
_UNRELATED: Final = re.compile(
    r"shards|clusters|aggregations|aggs|facet.*|stats|statistics|totals|ratelimits?|quota|usage"
    r"|schema|prev|previous|first|self|request|params|parameters"
)
"""Objects whose counts and cursors do not describe the remaining rows."""
_NEXT: Final = re.compile(
    rf"next(page|batch|{_ROWS})?(url|uri|link|href|path|cursor(mark)?|(continuation)?token|offset"
    r"|marker|key|id|start(index)?|number|num|no|index|range|params)?"
    r"|continuation(token|marker)?|continue|lastevaluatedkey|sforcelocator|(link|page)next"
)
_NEXT_PART: Final = re.compile(r"href|url|uri|link|path|after|cursor|token|offset|page|startindex")
_POSITION: Final = re.compile(
    r"(end|after|page|last)?cursor|after(url|key)?|startingafter|scroll(id|param)|searchafter"
    r"|(page|paging|pagination|skip|resumption)token|pagingstate|bookmark|marker|querylocator"
)
"""Cursors that some APIs also send with the last page."""
_MORE: Final = re.compile(rf"(has|is)?(more|next)(pages?|{_ROWS})?(available|incollection)?")
_LAST: Final = re.compile(rf"(is)?(done|last(page|batch)?|endof(stream|list|{_ROWS}))")
_CUT: Final = re.compile(
    r"(is|results?)?(truncated|partial|incomplete)(results)?|exceededtransferlimit|timedout"
    r"|terminatedearly"
    rf"|remaining({_ROWS})(count)?|({_ROWS})remaining"
)
"""Fields that indicate missing rows if they are set, and prove nothing otherwise."""
_TOTAL: Final = re.compile(
    rf"(estimated)?total(num(ber)?(of)?)?({_ROWS})?(count|size|found|available)?|({_ROWS})total"
    r"|fullcount|found|(n|nb|num|number)(found|matched|hits)"
)
_FILTERED: Final = re.compile(r"filter(ed)?count|recordsfiltered")
"""Totals after a filter, which Directus and DataTables send next to that of the whole table."""
_METADATA: Final = re.compile(r"meta|pag|info|link|cursor|header|summary|result|response|total")
"""Parts of the names of objects that describe the rows instead of another collection."""
_DEFAULT_LIMIT: Final = 1000
"""The number of rows after which Socrata and Supabase end a response without saying so."""
_COUNT: Final = re.compile(rf"({_ROWS})?count|(count|nb|num|numberof)({_ROWS})")
"""Fields that hold the total in some APIs, and the size of the page in others."""
_PAGES: Final = re.compile(
    r"(total|num|nb|numberof|max)?pages|(total)?pages?(count|total)|(total|last|max)page"
)
_PAGE_SIZE: Final = re.compile(r"(page)?limit|(items|results)?perpage|pagesize|maxresults")
_LINK: Final = re.compile(r"<([^>]*)>([^<]*)")
_NEXT_RELATION: Final = re.compile(r';\s*rel\s*=\s*("([^"]*\s)?|\'?)next(?![\w-])', re.IGNORECASE)
"""Matches the parameters of the next page in a `Link` header. Source: RFC 8288."""
_RANGE: Final = re.compile(r"(bytes\W)?\D*(\d+)-(\d+)/(\d+)")
_ADDRESS: Final = re.compile(r"https?://|[/?]|[\w./()-]+\?[^=]+=")
_FLAGS: Final = {"true": True, "1": True, "yes": True, "false": False, "0": False, "no": False}
_NO_CURSOR: Final = frozenset({"", "none", "null", "nil", "false", "0", "-1", "*", "{}", "[]"})


@dataclass(frozen=True, slots=True, kw_only=True)
class _Field:
    place: str
    """The path of the field, or the name of the header."""
    name: str
    parent: str
    value: Any

    @property
    def number(self) -> int | None:
        found = re.fullmatch(r"(\d{1,18})(\.0)?", str(self.value))
        return int(found[1]) if found else None

    @property
    def flag(self) -> bool | None:
        return _FLAGS.get(str(self.value).lower())

    @property
    def is_set(self) -> bool:
        return str(self.value).lower() not in _NO_CURSOR

    @property
    def is_next(self) -> bool:
        is_part = _NEXT.fullmatch(self.parent) and _NEXT_PART.fullmatch(self.name)
        return bool(is_part or _NEXT.fullmatch(self.name)) and not isinstance(self.value, bool)


class PageHints:
    """The fields and headers of one response that describe its pagination."""

    def __init__(
        self,
        envelope: Any,
        headers: Mapping[str, str],
        rows: str = "",
        ignored: Collection[str] = (),
    ) -> None:
        """Collect the fields.

        Args:
            envelope: The JSON document around the rows, or None if there is none.
            headers: The response headers.
            rows: The path of the rows in the document.
            ignored: The paths of fields and the names of headers to disregard.
        """
        self._rows = rows
        self._own_total = re.compile(rf"total{_normalize(rows.rpartition('.')[2])}(count)?")
        self._ignored = ignored
        unwanted = {place.lower() for place in ignored}
        fields = (*_iter_headers(headers), *self._iter_fields(envelope, ()))
        self._fields = [field for field in fields if field.place.lower() not in unwanted]

    @property
    def link(self) -> str | None:
        """The next page's URL from the `Link` header."""
        headers = (one.value for one in self._fields if one.name == "link" and one.parent == ":")
        for address, parameters in _LINK.findall(",".join(headers)):
            if _NEXT_RELATION.search(parameters) and 'results="false"' not in parameters:
                return str(address)
        return None

    @property
    def address(self) -> str | None:
        """The next page's URL from any header or field with a conventional name."""
        values = (one.value for one in self._fields if one.is_next)
        return self.link or next(filter(is_address, values), None)

    @property
    def base(self) -> str | None:
        """The URL or path at which relative links start, as in Confluence's `_links.base`."""
        links = {one.name: one.value for one in self._fields if one.parent == "links"}
        values = (links.get(name) for name in ("base", "baseurl", "context"))
        return next(filter(is_address, values), None)

    @property
    def is_last(self) -> bool:
        """Whether a flag marks this page as the last one."""
        flags = [_read_more_flag(field) for field in self._fields]
        return False in flags and True not in flags

    @property
    def ends_stream(self) -> bool:
        """Whether the next URL is for future changes, as in Zendesk's incremental exports."""
        return any(one.name == "endofstream" and one.flag for one in self._fields)

    @property
    def links_forever(self) -> bool:
        """Whether even the pages after the last row have a next URL, as in CKAN's DataStore."""
        return any(one.name in {"includetotal", "totalwasestimated"} for one in self._fields)

    @property
    def has_default_limit(self) -> bool:
        """Whether the server may apply a limit without reporting it."""
        return any(one.name in {"soda2fields", "openrange"} for one in self._fields)

    @property
    def has_totals(self) -> bool:
        """Whether any field reports a number of rows."""
        return bool(self._find_totals() or self._find(_COUNT))

    def has_total(self, count: int) -> bool:
        """Return whether any field reports this number of rows."""
        return any(one.number == count for one in (*self._find_totals(), *self._find(_COUNT)))

    def may_be_cut(self, address: str, count: int) -> bool:
        """Return whether a response has a round number of rows and no sign that these are all."""
        # Servers offer byte ranges for stored files, not for the results of a query.
        is_whole = any(
            one.parent == ":" and (one.name, one.value) == ("acceptranges", "bytes")
            for one in self._fields
        )
        is_whole = is_whole or self._has_end(count) or self.has_total(count)
        return is_usual_limit(address, count) and not is_whole

    def require_total(self, name: str, count: int, pages: int) -> None:
        """Check the rows and pages that were received against the reported totals.

        Raises:
            SourceError: The response reports more rows or pages.
        """
        if any(one.name == "totalwasestimated" and one.flag for one in self._fields):
            return
        if any(one.number == count for one in self._find(_FILTERED)):
            return
        totals = [*self._find_totals(), *self._find(_COUNT)]
        own = [one for one in totals if self._describes_rows(one)]
        for field in own if self.is_complete(count, own) else totals:
            if (field.number or 0) > count:
                raise _report_total(name, format_count(count, "row"), field)
        for field in self._find(_PAGES):
            if (field.number or 0) > pages and not self.is_complete(count):
                raise _report_total(name, format_count(pages, "page"), field)

    def require_whole_search(self, name: str) -> None:
        """Check that Elasticsearch has searched all shards.

        Raises:
            SourceError: Hits may be missing.
        """
        for field in self._fields:
            if (field.parent, field.name) == ("shards", "failed") and field.number:
                raise SourceError(
                    f"{name}: the response is incomplete (`{field.place}` is {field.number})",
                    hint="try again later",
                    code="RequestFailed",
                )

    def require_no_default_limit(self, name: str, address: str, count: int) -> None:
        """Check that a response does not have exactly as many rows as its server's default limit.

        Raises:
            SourceError: It does.
        """
        query = dict(parse_qsl(urlsplit(address).query))
        limit = query.get("$limit") or query.get("limit")
        if count != _DEFAULT_LIMIT or limit == str(count):
            return
        for field in self._fields:
            if field.name == "soda2fields" and limit is None:
                remedy = "add a larger limit to the URL, such as `$limit=1000000`"
            elif field.name == "openrange":
                remedy = (
                    "add `?order=id&offset=0` to the URL, and set "
                    f"`pages: {{parameter: offset, step: {count}}}`"
                )
            else:
                continue
            raise SourceError(
                f"{name}: received exactly {count:,} rows, which is the default limit of this kind"
                f" of server; {remedy}",
                hint=f"if no rows are missing, set `pages: {{ignore: [{field.place}]}}`",
                code="MissingPagination",
            )

    def require_no_flag(self, name: str) -> None:
        """Check that no flag indicates further rows.

        Raises:
            SourceError: A flag does.
        """
        for field in self._fields:
            is_cut = _CUT.fullmatch(field.name) and (field.flag or field.number)
            if is_cut or _read_more_flag(field):
                cursors = (one for one in self._fields if one.is_set and _is_cursor(one))
                raise _report_more(name, field, next(cursors, None))

    def require_no_cursor(self, name: str, count: int) -> None:
        """Check that no field identifies a next page.

        Raises:
            SourceError: A field does.
        """
        for field in () if self.is_last else self._fields:
            is_end = self.is_complete(count) and (field.number or 0) >= count
            if field.is_next and field.is_set and not is_end:
                raise _report_more(name, field, field)

    def require_no_position(self, name: str, address: str, count: int, size: int) -> None:
        """Check that a page without any sign of the end has no cursor and is not full.

        Args:
            name: The page's name for messages.
            address: The page's URL, whose own cursor the response may repeat.
            count: The number of rows on all pages.
            size: The number of rows on this page.

        Raises:
            SourceError: More rows may follow.
        """
        for field in self._fields:  # Elasticsearch stops counting at 10,000 hits
            if (field.parent, field.name, field.value) == ("total", "relation", "gte"):
                raise _report_more(name, field, None)
        if not self._has_end(count):
            self._require_short_page(name, address, count, size)

    def _has_end(self, count: int) -> bool:
        has_end = any(
            one.is_next or (_PAGES.fullmatch(one.name) and one.number) for one in self._fields
        )
        return has_end or self.is_last or self.is_complete(count)

    def _require_short_page(self, name: str, address: str, count: int, size: int) -> None:
        sent = {value for _, value in parse_qsl(urlsplit(address).query)}
        for field in self._fields:
            is_cursor = _is_cursor(field) or (field.name == "offset" and field.number == count)
            if is_cursor and field.is_set and str(field.value) not in sent:
                raise _report_more(name, field, field)
        is_open = count == size and not any(map(_is_cursor, self._fields))
        for field in self._find(_PAGE_SIZE) if is_open else ():
            if field.number == size:
                raise _report_more(name, field, None)
        is_open = is_open and not any(one.name == "link" for one in self._fields)
        if is_open and (parameter := find_full_page_parameter(address, size, self._ignored)):
            raise _report_more(name, _Field(place=parameter, name="", parent="", value=size), None)

    def is_complete(self, count: int, among: Collection[_Field] | None = None) -> bool:
        """Return whether a total, not only the size of this page, equals the number of rows."""
        totals = (one for one in self._find_totals() if among is None or one in among)
        return any(field.number == count for field in totals)

    def _describes_rows(self, field: _Field) -> bool:
        """Return whether a field is next to the rows or in metadata, not in another collection."""
        parent = field.place.rpartition(".")[0]
        if field.parent in {"", ":"} or f"{self._rows}.".startswith(f"{parent}."):
            return True
        return _METADATA.search(field.parent) is not None

    def _find(self, pattern: re.Pattern[str]) -> list[_Field]:
        return [field for field in self._fields if pattern.fullmatch(field.name)]

    def _find_totals(self) -> list[_Field]:
        return [*self._find(_TOTAL), *self._find(self._own_total)]

    def _iter_fields(self, value: Any, keys: tuple[str, ...]) -> Iterator[_Field]:
        place = ".".join(keys)
        # Meta's APIs send `paging.cursors` with every page, and `paging.next` if rows remain.
        if (place == self._rows and isinstance(value, list)) or place == "paging.cursors":
            return
        names = ["", "", *map(_normalize, keys)]
        if _UNRELATED.fullmatch(names[-1]) and not f"{self._rows}.".startswith(f"{place}."):
            yield from _iter_failed_shards(value, place)
            return
        if is_link_list(value):
            yield from _iter_links(value, place)
        elif keys and not isinstance(value, dict | list):
            name = _combine(names[-2], names[-1])
            yield _Field(place=place, name=name, parent=names[-2], value=value)
        elif keys and _NEXT.fullmatch(names[-1]) and not _has_next_part(value):
            yield _Field(place=place, name=names[-1], parent=names[-2], value=value)
        elif len(keys) < _DEPTH and (isinstance(value, dict) or (value and not keys)):
            for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
                yield from self._iter_fields(inner, (*keys, str(key)))


def is_address(value: Any) -> bool:
    """Return whether a value is an absolute or relative URL instead of a cursor."""
    return isinstance(value, str) and _ADDRESS.match(value) is not None


def is_link_list(value: Any) -> bool:
    """Return whether a value is a list of links such as `{"rel": "next", "href": "…"}`."""
    return (
        isinstance(value, list)
        and bool(value)
        and all(
            isinstance(item, dict)
            and item.keys() & {"rel", "relation"}
            and item.keys() & {"href", "url", "uri"}
            for item in value
        )
    )


def _iter_links(links: list[dict[str, Any]], place: str) -> Iterator[_Field]:
    for position, link in enumerate(links):
        if _normalize(str(link.get("rel") or link.get("relation"))) in {"next", "nextpage"}:
            key = min(link.keys() & {"href", "url", "uri"})
            yield _Field(place=f"{place}.{position}.{key}", name="next", parent="", value=link[key])


def _iter_failed_shards(value: Any, place: str) -> Iterator[_Field]:
    if place == "_shards" and isinstance(value, dict):
        failed = value.get("failed")
        yield _Field(place="_shards.failed", name="failed", parent="shards", value=failed)


def _iter_headers(headers: Mapping[str, str]) -> Iterator[_Field]:
    for place, value in headers.items():
        name = _normalize(place)
        if name == "contentrange" and (found := _RANGE.match(value)):
            unit, first, last, total = found.groups()
            is_cut = int(last) - int(first) + 1 < int(total)
            name, meaning = ("partial", is_cut) if unit else ("total", total)
            yield _Field(place=place, name=name, parent=":", value=meaning)
        elif name == "contentrange" and value.endswith("/*"):
            yield _Field(place=place, name="openrange", parent=":", value=value)
        elif name == "pagination":
            for key, inner in _parse_object(value).items():
                yield _Field(place=place, name=_normalize(key), parent="", value=inner)
        else:
            yield _Field(place=place, name=name, parent=":", value=value)


def _parse_object(text: str) -> dict[str, Any]:
    with suppress(ValueError, TypeError, RecursionError):
        return dict(json.loads(text))
    return {}


def _normalize(key: str) -> str:
    return re.sub(r"[\W_]", "", _PREFIX.sub("", key.lower()))


def _combine(parent: str, name: str) -> str:
    """Return the meaning of a field that depends on its object, such as `total.value`."""
    special = {
        ("total", "value"): "total",
        ("pages", "total"): "pages",
        ("pages", "count"): "pages",
        ("summary", "total"): "",
    }
    return special.get((parent, name), name)


def _has_next_part(value: Any) -> bool:
    return isinstance(value, dict) and any(_NEXT_PART.fullmatch(_normalize(key)) for key in value)


def _read_more_flag(field: _Field) -> bool | None:
    """Return whether a flag indicates more pages, or None if the field is not such a flag."""
    is_boolean = isinstance(field.value, bool) or field.value in ("true", "false")
    if _LAST.fullmatch(field.name) and is_boolean:  # `last_page: 1` is a page number
        return not field.flag
    if _MORE.fullmatch(field.name) and (is_boolean or not field.name.startswith("next")):
        return field.flag
    return None


def _is_cursor(field: _Field) -> bool:
    if field.name == "offset":  # a number is the page's own position, and +02:00 is a time zone
        return isinstance(field.value, str) and field.value[:1].isalnum()
    return field.is_next or bool(_POSITION.fullmatch(field.name))


def _report_total(name: str, received: str, field: _Field) -> SourceError:
    return SourceError(
        f"{name}: received {received}, but `{field.place}` reports {field.number:,}",
        hint=_advise(field, None),
        code="MissingPagination",
    )


def _report_more(name: str, field: _Field, cursor: _Field | None) -> SourceError:
    fault, remedy = f"{name}: the response indicates more pages", _advise(field, cursor)
    # A URL may contain the key that was sent with the request.
    shown = "set" if is_address(field.value) or isinstance(field.value, dict) else repr(field.value)
    return SourceError(
        f"{fault} (`{field.place}` is {shown}); {remedy}",
        without_data=f"{fault}; {remedy}",
        code="MissingPagination",
    )


def _advise(field: _Field, cursor: _Field | None) -> str:
    if cursor is None:
        example = "`pages: {parameter: page}` and the first page in the URL (`?page=1` or 0)"
    elif is_address(cursor.value):
        example = f"`pages: {{next: {_quote(cursor.place)}}}`"
    else:
        example = f"`pages: {{next: {_quote(cursor.place)}, parameter: cursor}}`"
    return (
        f"configure pagination under the source, for example with {example}; if no rows are "
        f"missing, set `pages: {{ignore: [{_quote(field.place)}]}}`"
    )


def _quote(place: str) -> str:
    return place if re.fullmatch(r"\w[\w.-]*", place) else json.dumps(place)
