"""Read an HTTP source: a file or a paginated API."""

import json
import logging
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, unquote_plus, urlencode, urljoin, urlsplit

import pyarrow as pa

from sluice_components.errors import SourceError
from sluice_components.ingest.http_client import AbsentPageError, Answer, HttpClient
from sluice_components.ingest.page_hints import PageHints, is_address, is_link_list
from sluice_components.ingest.page_position import Records, drop_overlap, is_short, require_step
from sluice_components.ingest.pieces import write_pieces
from sluice_components.project.source import Pages, Source
from sluice_components.table.file import TableFile, find_type, read_head
from sluice_components.table.format import FileType
from sluice_components.table.json_numbers import parse_float
from sluice_components.table.records import build_table, find_records
from sluice_components.table.stream import iter_pieces

MOST_PAGES: Final = 10_000
_ROWS: Final = 50_000
"""The number of rows held in memory at once."""
_TEXTS: Final = frozenset({FileType.CSV, FileType.JSON})
_BLANKS: Final = b"\xef\xbb\xbf \t\r\n"
_DEPTHS: Final = (3, 6)
"""The nesting depths to which a response is searched for rows, one after the other."""
_ERRORS: Final = ("error", "errors", "errorMessages", "error_message", "errorMessage", "fault")
_MAY_BE_CUT: Final = (
    "warning: %s: received exactly %s rows, so the server may have applied a default limit; if "
    "rows are missing, request a larger limit in the URL, or configure `pages` under the source; "
    "if these are all rows, set `pages: {}`"
)
_FAILURES: Final = {
    "ok": "false",
    "success": "false",
    "status": "error|fail(ed|ure)?",
    "message": ".*(rate limit|too many|quota|throttl|time(d )?out|unauthori|expired|error).*",
}
"""The fields and values with which a response without rows reports a failure."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Page:
    """One response from an API."""

    name: str
    """The name used in messages."""
    asked: str
    """The requested URL."""
    answer: Answer
    document: Any
    place: str | None
    """The path of the rows, or None if the document has no list of objects."""
    records: Records
    hints: PageHints


def save_answer(source: Source, client: HttpClient, to: Path) -> None:
    """Download an HTTP source: either the file itself or the rows of all pages.

    Raises:
        SourceError: The server rejects the request, its responses are not a table, or they indicate
            rows that were not received.
        StoreUnavailableError: The server does not respond.
    """
    answer = client.download(client.address, to)
    document = _read_document(client.name, to)
    if document is not None:
        first = _parse_page(source, client.name, client.address, answer, document)
        records = _iter_records(source.pages, _follow(source, client, first, to))
        write_pieces(_build_pieces(records, client.name), to, client.name, source.max_unpacked)
    elif source.rows is not None or _is_configured(source.pages):
        raise SourceError(
            f"{client.name}: the response is not JSON, so `rows` and `pages` do not apply",
            hint="remove them, or check the URL",
            code="ResponseNotJson",
        )
    elif not _is_unchecked(source.pages):
        _require_whole_file(source, client.name, answer, to)


def _require_whole_file(source: Source, name: str, answer: Answer, path: Path) -> None:
    """Reject a file, such as CSV or JSON Lines, whose headers indicate further pages."""
    hints = PageHints(None, answer.headers, ignored=_list_ignored(source.pages))
    if hints.address is not None:
        raise SourceError(
            f"{name}: the response links to more pages, but only the pages of a JSON document can"
            " be followed",
            hint="request JSON, or all rows in one file",
            code="MissingPagination",
        )
    hints.require_no_flag(name)
    hints.require_no_cursor(name, 0)
    count = 0
    if hints.has_totals or hints.has_default_limit:
        size, limit = path.stat().st_size, source.max_unpacked
        file = TableFile(name=name, open=lambda: path.open("rb"), size=size, limit=limit)
        count = sum(map(len, iter_pieces(file, source, ())))
    hints.require_total(name, count, 1)
    hints.require_no_default_limit(name, answer.address, count)


def _parse_page(source: Source, name: str, asked: str, answer: Answer, document: Any) -> _Page:
    place = _find_rows(name, document) if source.rows is None else source.rows
    records = find_records(document) if place is None else _pick_rows(name, document, place)
    # In a document that consists of columns, `total` and `next` are column names.
    is_columns = place is None and records and all(isinstance(v, dict) for v in document.values())
    hints = PageHints(
        None if is_columns else document, answer.headers, place or "", _list_ignored(source.pages)
    )
    return _Page(
        name=name,
        asked=asked,
        answer=answer,
        document=document,
        place=place,
        records=records,
        hints=hints,
    )


def _read_document(name: str, path: Path) -> Any:
    """Return a file's JSON document, or None for any other format, including JSON Lines."""
    file = TableFile(name=name, open=lambda: path.open("rb"), size=path.stat().st_size)
    if find_type(file) not in _TEXTS or read_head(file, 64).lstrip(_BLANKS)[:1] not in {b"[", b"{"}:
        return None
    try:
        return json.loads(path.read_bytes(), parse_float=parse_float)
    except (ValueError, RecursionError):
        return None


def _follow(source: Source, client: HttpClient, first: _Page, file: Path) -> Iterator[_Page]:
    """Yield pages while each leads to another. For numbered pages, the caller must stop."""
    pages, page, asked, number = source.pages, first, {client.address}, 1
    count = 0
    while True:
        yield page
        count += len(page.records)
        following = _find_next(pages, page)
        if following is None:
            return
        if following in asked and not _keeps_cursor(pages, page, following):
            raise SourceError(
                f"{page.name} links back to an earlier page",
                hint="check `pages`",
                code="PaginationLoop",
            )
        if number == MOST_PAGES:
            raise SourceError(
                f"{page.name} is not the last page, and the limit is {MOST_PAGES:,} pages",
                hint="request larger pages, or check `pages`",
                code="TooManyPages",
            )
        asked.add(following)
        number += 1
        name = f"{client.name}: page {number}"
        try:
            answer = client.download(following, file)
        except SourceError as error:
            # Some servers signal the end of the pages with 404, and others with 400, 416 or 422.
            is_done = page.hints.is_last or page.hints.is_complete(count)
            is_end = isinstance(error, AbsentPageError) or (
                is_done and error.code == "UnexpectedStatus"
            )
            if is_end and _are_numbered(pages):
                return
            raise
        document = _read_document(name, file)
        if document is None:
            raise SourceError(
                f"{name} is not JSON, although the first page was",
                hint="try again later",
                code="ResponseNotJson",
            )
        source = source.model_copy(update={"rows": page.place})
        page = _parse_page(source, name, following, answer, document)


def _keeps_cursor(pages: Pages | None, page: _Page, following: str | None) -> bool:
    """Return whether the cursor is unchanged: the server tracks the position or is done.

    Source: Apache Solr Reference Guide, Fetching a Large Number of Sorted Results: Cursors
    """
    has_cursor = pages is not None and pages.next is not None and pages.parameter is not None
    return has_cursor and following == page.asked


def _are_numbered(pages: Pages | None) -> bool:
    return pages is not None and pages.next is None and pages.parameter is not None


def _is_configured(pages: Pages | None) -> bool:
    return pages is not None and (pages.next is not None or pages.parameter is not None)


def _is_unchecked(pages: Pages | None) -> bool:
    """Return whether `pages: {}` states that only a `Link` header indicates more rows."""
    return pages is not None and not _is_configured(pages) and not pages.ignore


def _list_ignored(pages: Pages | None) -> tuple[str, ...]:
    return (pages.ignore if pages else None) or ()


def _iter_records(settings: Pages | None, pages: Iterable[_Page]) -> Iterator[Records]:
    """Yield each page's rows until the last page, which may be empty or repeat forever."""
    filled: _Page | None = None
    counted: _Page | None = None  # some APIs report the total only on the first page
    count = number = 0
    for page in pages:
        number += 1
        records = _find_new_rows(settings, filled, page, count)
        if records is None:
            break
        if not records:
            if count and page.hints.is_complete(count):
                return  # some APIs link to ever further empty pages
            _require_no_error(settings, page)
            if page.hints.links_forever or _ends_empty(settings, page):
                break
            continue
        yield records
        filled, count = page, count + len(records)
        counted = page if page.hints.has_totals else counted
    if not _is_unchecked(settings):
        if records is not None:
            _require_end(settings, page, count, number)
        (counted or filled or page).hints.require_total(page.name, count, number)


def _find_new_rows(
    settings: Pages | None, previous: _Page | None, page: _Page, count: int
) -> Records | None:
    """Return the rows that a page adds, or None if it repeats the last page."""
    if not _is_unchecked(settings):
        page.hints.require_whole_search(page.name)
    if previous is None or not page.records:
        return page.records
    numbered = settings if _are_numbered(settings) else None
    if page.records == previous.records:
        size = len(page.records)
        # A server may round an offset down to the start of its page.
        is_rounded = numbered is not None and is_short(numbered, size)
        if (size < count and (is_rounded or page.hints.has_total(count))) or (
            is_rounded and page.hints.is_complete(count)
        ):
            return None
        raise SourceError(
            f"{page.name} has the same rows as the previous page",
            hint="check `pages.parameter`",
            code="RepeatedPage",
        )
    if numbered is not None:
        require_step(page.name, numbered, previous.records, page.records)
    return drop_overlap(previous.records, page.records)


def _require_end(settings: Pages | None, last: _Page, count: int, number: int) -> None:
    """Reject a last page that indicates further ones."""
    last.hints.require_no_flag(last.name)
    if last.hints.links_forever and not last.records:
        return
    if not _is_configured(settings) or (last.records and not _are_numbered(settings)):
        last.hints.require_no_cursor(last.name, count)
    # A misspelled `pages.next` must not look like the end. On later pages, its absence is the end.
    if last.records and number == 1 and not _are_numbered(settings):
        last.hints.require_no_position(last.name, last.asked, count, len(last.records))
        last.hints.require_no_default_limit(last.name, last.asked, count)
        if settings is None and last.hints.may_be_cut(last.asked, count):
            last.hints.require_total(last.name, count, number)  # an error needs no warning
            log.warning(_MAY_BE_CUT, last.name, f"{count:,}")


def _require_no_error(settings: Pages | None, page: _Page) -> None:
    """Reject an error that the server returns with status 200, which looks like an empty page."""
    for name in () if page.records else (*_ERRORS, *_FAILURES):
        value = _pick_value(page.document, name)
        if name in _FAILURES:  # next to an empty list, they usually mean that no rows are left
            has_list = page.place is not None and _pick_value(page.document, page.place) == []
            value = not has_list and re.fullmatch(_FAILURES[name], str(value)[:300].lower())
        if value and name not in {page.place, *_list_ignored(settings)}:
            raise SourceError(
                f"{page.name}: the response has `{name}` instead of rows",
                hint="check the URL and the API's rate limit; if this marks the end, add `ignore:"
                f" [{name}]` to `pages`",
                code="RequestFailed",
            )


def _ends_empty(pages: Pages | None, page: _Page) -> bool:
    """Return whether an empty page marks the end. Otherwise, a filter may have emptied it."""
    return _are_numbered(pages) or _keeps_cursor(pages, page, _find_next(pages, page))


def _find_rows(name: str, document: Any) -> str | None:
    """Return the path of the only list of objects: empty for the root, None if there is none."""
    for depth in _DEPTHS:
        lists = {
            ".".join(keys): value
            for keys, value in _walk(document, depth)
            if isinstance(value, list) and value and all(isinstance(item, dict) for item in value)
        }
        places = [place for place in lists if not is_link_list(lists[place])] or list(lists)
        if len(places) > 1:
            choices = " or ".join(f"`rows: {place}`" for place in places)
            raise SourceError(
                f"{name}: the response has several lists",
                hint=f"select the one with the rows: {choices}",
                code="AmbiguousRows",
            )
        if places:
            return places[0]
    return None


def _pick_rows(name: str, document: Any, place: str) -> Records:
    found = _pick_value(document, place) or []
    if isinstance(found, list) and all(isinstance(item, dict) for item in found):
        return found
    raise SourceError(
        f"{name}: `{place}` in the response is not a list of objects",
        hint="check `rows` of the source",
        code="InvalidRowsPath",
    )


def _find_next(pages: Pages | None, page: _Page) -> str | None:
    """Return the URL of the next page, or None after the last page."""
    if pages is None or not _is_configured(pages):
        address = page.hints.link if _is_unchecked(pages) else page.hints.address
        if address is None or page.hints.ends_stream or (page.hints.is_last and not page.records):
            return None
        return resolve_link(page.answer.address, address, page.hints.base)
    if pages.next is not None:
        return _read_next(page, pages.next, pages.parameter)
    assert pages.parameter is not None
    number = dict(parse_qsl(urlsplit(page.answer.address).query)).get(pages.parameter, "")
    if not number.isdecimal():
        raise SourceError(
            f"{page.name}: the URL has no `{pages.parameter}` parameter",
            hint=f"add the first page number to `path`: `?{pages.parameter}=1`, or 0",
            code="MissingPageParameter",
        )
    # After a short page, the next offset shows whether the rows ended or the server cut the page.
    step = len(page.records) if is_short(pages, len(page.records)) else pages.step
    return _set_parameter(page.answer.address, pages.parameter, int(number) + step)


def resolve_link(current: str, link: str, root: str | None = None) -> str:
    """Return the absolute URL of a link. Behind a TLS proxy, a server often links to `http://`.

    Args:
        current: The URL of the page that has the link.
        link: An absolute or relative URL.
        root: The URL or path at which the response states that its relative links start.
    """
    if root is not None and not urlsplit(link).netloc:
        link = _apply_root(current, link, root)
    base, target = urlsplit(current), urlsplit(urljoin(current, link))
    if (base.scheme, target.scheme) == ("https", "http") and target.netloc == base.hostname:
        return target._replace(scheme="https", netloc=base.netloc).geturl()
    return urljoin(current, link)


def _apply_root(current: str, link: str, root: str) -> str:
    """Resolve a relative link, which may omit or include the path of the API's root."""
    here, start, parts = urlsplit(current), urlsplit(urljoin(current, root)), urlsplit(link)
    if urlsplit(urljoin(current, link)).path == here.path:
        return link
    prefix, path = start.path.rstrip("/"), f"/{parts.path.lstrip('/')}"
    is_direct = start.netloc == here.netloc and here.path.startswith(f"{prefix}/")
    if not is_direct and here.path.endswith(path):  # stay on the gateway, which has the credentials
        return here._replace(query=parts.query).geturl()
    path = path if path.startswith(f"{prefix}/") else prefix + path
    return start._replace(path=path, query=parts.query).geturl()


def _read_next(page: _Page, place: str, parameter: str | None) -> str | None:
    value = _pick_value(page.document, place)
    if value is None:
        value = page.answer.headers.get(place)
    if value is None or value is False or value == "":
        return None
    if parameter is not None:
        return _set_parameter(page.answer.address, parameter, value)
    if is_address(value):
        return resolve_link(page.answer.address, str(value), page.hints.base)
    fault = f"{page.name}: the response has more pages"
    remedy = (
        "configure pagination under the source, with the response field and the query parameter "
        f"for the cursor: `pages: {{next: {place}, parameter: cursor}}`"
    )
    raise SourceError(
        f"{fault} (`{place}` is {value!r}); {remedy}",
        without_data=f"{fault}; {remedy}",
        code="MissingPagination",
    )


def _set_parameter(address: str, name: str, value: Any) -> str:
    parts = urlsplit(address)
    # The other parameters keep their encoding, because OData does not read `+` as a space.
    pairs = filter(None, parts.query.split("&"))
    others = [pair for pair in pairs if unquote_plus(pair.partition("=")[0]) != name]
    return parts._replace(query="&".join([*others, urlencode({name: value})])).geturl()


def _walk(
    value: Any, depth: int, keys: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield a document's values with their paths, without descending into lists."""
    yield keys, value
    if isinstance(value, dict) and len(keys) < depth:
        for name, inner in value.items():
            yield from _walk(inner, depth, (*keys, name))


def _pick_value(value: Any, place: str) -> Any:
    """Return the value at a path such as `data.items` or `data.-1.id`, or None."""
    if not place:
        return value
    if isinstance(value, list):
        first, _, rest = place.partition(".")
        is_there = re.fullmatch(r"-?\d+", first) and -len(value) <= int(first) < len(value)
        return _pick_value(value[int(first)], rest) if is_there else None
    for name in value if isinstance(value, dict) else ():
        if place == name or place.startswith(f"{name}."):  # names may contain dots
            return _pick_value(value[name], place[len(name) + 1 :])
    return None


def _build_pieces(pages: Iterable[Records], name: str) -> Iterator[pa.Table]:
    waiting = Records()
    for records in pages:
        waiting += records
        if len(waiting) >= _ROWS:
            yield build_table(waiting, name)
            waiting = []
    if waiting:
        yield build_table(waiting, name)
