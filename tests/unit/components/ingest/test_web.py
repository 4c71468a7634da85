"""HTTP files and APIs are read completely, or one error explains why not."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from sluice_components.errors import SourceError, StoreUnavailableError
from sluice_components.ingest import web
from sluice_components.ingest.http_client import HttpClient
from sluice_components.ingest.open_source import read_source
from sluice_components.project.source import Source
from support.messages import raises

JSON = {"content-type": "application/json"}


class Server:
    """A server that returns the responses that a test has set up and records the requests."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.answers = {}
        """Responses by path and query. The last response of each list is repeated."""
        self.asked = []

    def lay(self, path, body, status=200, **headers):
        text = body if isinstance(body, bytes) else json.dumps(body).encode()
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        self.answers.setdefault(path, []).append((status, text, named))
        return self.url + path


@contextmanager
def serving():
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            server.asked.append((self.path, self.headers.get("Authorization")))
            answers = server.answers.get(self.path, [(404, b"", {})])
            status, body, headers = answers.pop(0) if len(answers) > 1 else answers[0]
            self.send_response(status)
            for name, value in {"content-length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)
            self.close_connection = len(body) != int(headers.get("content-length", len(body)))

        def log_message(self, *_) -> None:
            """Suppress logging."""

    http = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    http.daemon_threads = True
    server = Server(http.server_port)
    thread = threading.Thread(target=http.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield server
    finally:
        http.shutdown()
        thread.join()
        http.server_close()


@pytest.fixture
def server():
    with serving() as running:
        yield running


def ages(path, **keys):
    return read_source("", Source(path=path, **keys), ["age"]).table["age"].to_pylist()


def people(*numbers):
    return [{"age": number} for number in numbers]


def test_a_remote_file_is_read_like_a_local_one(server):
    assert ages(server.lay("/people.csv", b"age;city\n31;Ulm\n")) == ["31"]
    lines = server.lay("/people.jsonl", b'{"age": 31}\n{"age": 32}\n')
    assert ages(lines) == [31, 32]


def test_pagination_follows_link_headers_urls_and_cursors(server):
    first = server.lay("/a?n=2", people(1, 2), link='</a?n=2&p=2>; rel="next", </a>; rel="last"')
    server.lay("/a?n=2&p=2", people(3))
    assert ages(first) == [1, 2, 3]
    first = server.lay("/b", {"count": 2, "next": "/b?p=2", "results": people(4)})
    server.lay("/b?p=2", {"count": 2, "next": None, "results": people(5)})
    assert ages(first) == [4, 5]
    first = server.lay("/c?n=1", {"meta": {"next_cursor": "x y"}, "data": {"items": people(6)}})
    server.lay("/c?n=1&after=x+y", {"meta": {"next_cursor": ""}, "data": {"items": people(7)}})
    names = ("`meta.next_cursor`", "'x y'", "`pages: ")
    with raises(SourceError, "MissingPagination", *names) as error:
        ages(first)
    assert "x y" not in error.value.without_data
    assert ages(first, pages={"next": "meta.next_cursor", "parameter": "after"}) == [6, 7]


@pytest.mark.slow
@pytest.mark.parametrize("ending", [(200, []), (404, {"detail": "no such page"})])
def test_numbered_pages_end_with_one_that_is_empty_or_absent(server, ending):
    first = server.lay("/a?offset=0", {"total": 3, "rows": people(1, 2)})
    server.lay("/a?offset=2", {"total": 3, "rows": people(3)})
    server.lay("/a?offset=3", {"total": 3, "rows": ending[1]}, ending[0])
    assert ages(first, pages={"parameter": "offset", "step": 2}) == [1, 2, 3]
    with raises(SourceError, "MissingPagination", " 2", "`total`", " 3"):
        ages(first)
    assert ages(first, pages={}) == [1, 2]


def test_an_unchanged_cursor_is_followed_to_the_end_and_a_loop_is_refused(server):
    first = server.lay("/a?mark=*", {"next": "x", "docs": people(1, 2)})
    server.lay("/a?mark=x", {"next": "x", "docs": people(3)})
    server.lay("/a?mark=x", {"next": "x", "docs": people(4)})
    server.lay("/a?mark=x", {"next": "x", "docs": []})
    cursor = {"next": "next", "parameter": "mark"}
    assert ages(first, pages=cursor) == [1, 2, 3, 4]
    server.lay("/b?mark=0", {"next": "x", "docs": people(1)})
    server.lay("/b?mark=x", {"next": "0", "docs": people(2)})
    with raises(SourceError, "PaginationLoop"):
        ages(f"{server.url}/b?mark=0", pages=cursor)


def test_a_repeated_last_page_is_accepted_if_the_total_is_reached(server):
    for page, numbers in enumerate([(1, 2), (3, 4), (5,), (5,)], 1):
        server.lay(f"/a?p={page}", {"total": 5, "rows": people(*numbers)})
        server.lay(f"/b?p={page}", {"total": 9, "rows": people(*numbers)})
    assert ages(f"{server.url}/a?p=1", pages={"parameter": "p"}) == [1, 2, 3, 4, 5]
    with raises(SourceError, "RepeatedPage"):
        ages(f"{server.url}/b?p=1", pages={"parameter": "p"})


def test_busy_responses_and_broken_connections_are_retried(server, tmp_path):
    address = server.lay("/a", b"", 429, retry_after="7")
    server.lay("/a", b"", 503)
    server.lay("/a", b"age\n", content_length="99")
    server.lay("/a", b"age\n31\n")
    pauses = []
    client = HttpClient(Source(path=address), sleep=pauses.append)
    client.download(address, tmp_path / "a")
    assert (tmp_path / "a").read_bytes() == b"age\n31\n"
    assert pauses == [7.0, 1.0, 2.0]


def test_a_server_that_stays_busy_is_reported(server, tmp_path):
    client = HttpClient(Source(path=server.lay("/a", b"", 503)), sleep=lambda _: None)
    with raises(StoreUnavailableError, "ServerUnavailable", "503 Service Unavailable"):
        client.download(client.address, tmp_path / "a")
    server.lay("/b", b"", 429, retry_after="7200")
    with raises(SourceError, "RetryAfterTooLong", "120 minutes"):
        client.download(f"{server.url}/b", tmp_path / "a")


@pytest.mark.parametrize("header", [{"transfer_encoding": "chunked"}, {"content_encoding": "gzip"}])
def test_a_malformed_response_is_reported_without_its_content(server, tmp_path, header):
    client = HttpClient(
        Source(path=server.lay("/a", b"Ulm;31\r\n", **header)), sleep=lambda _: None
    )
    with raises(StoreUnavailableError, "ServerUnavailable") as error:
        client.download(client.address, tmp_path / "a")
    assert "Ulm" not in str(error.value)


def test_credentials_are_not_sent_to_other_servers(server, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "sesame")
    with serving() as other:
        elsewhere = other.lay("/moved", people(1), link='</more>; rel="next"')
        other.lay("/more", people(2))
        first = server.lay("/a?k=sesame", b"", 302, location=elsewhere)
        keys = {"Authorization": "Bearer $SHOP_TOKEN"}
        assert ages(first.replace("sesame", "$SHOP_TOKEN"), http_headers=keys) == [1, 2]
    assert server.asked == [("/a?k=sesame", "Bearer sesame")]
    assert other.asked == [("/moved", None), ("/more", None)]


@pytest.mark.parametrize(
    ("body", "keys", "code", "names"),
    [
        (b"<!DOCTYPE html><p>Sign in", {}, "NotATable", ()),
        ([], {}, "NoRows", ()),
        ({"a": people(1), "b": people(2)}, {}, "AmbiguousRows", ("`rows: a`", "`rows: b`")),
        ({"a": 1}, {"rows": "a"}, "InvalidRowsPath", ("`a`", "`rows`")),
        (b"age\n1\n", {"rows": "a"}, "ResponseNotJson", ("`rows`", "`pages`")),
        ({"next": "/a", "a": people(1)}, {}, "PaginationLoop", ()),
        (people(1), {"pages": {"parameter": "p"}}, "MissingPageParameter", ("`p`", "`?p=1`")),
    ],
)
def test_a_response_that_is_not_a_table_is_reported_with_a_remedy(server, body, keys, code, names):
    with raises(SourceError, code, *names):
        ages(server.lay("/a", body), **keys)


def test_endless_pagination_is_refused(server, monkeypatch):
    monkeypatch.setattr(web, "MOST_PAGES", 3)
    first = server.lay("/a?p=1", people(1))
    for page in (2, 3, 4):
        server.lay(f"/a?p={page}", people(1 if page == 4 else page))
    with raises(SourceError, "TooManyPages", " 3"):
        ages(first, pages={"parameter": "p"})
    server.lay("/b?p=1", people(1))
    server.lay("/b?p=2", people(1))
    with raises(SourceError, "RepeatedPage", "`pages.parameter`"):
        ages(f"{server.url}/b?p=1", pages={"parameter": "p"})


def test_failed_authentication_and_a_wrong_url_have_different_errors(server):
    with raises(SourceError, "AuthenticationFailed", "401 Unauthorized", "`http_headers: "):
        ages(server.lay("/a", b"", 401))
    with raises(SourceError, "PageNotFound", "404 Not Found"):
        ages(f"{server.url}/b")


@pytest.mark.parametrize(
    ("envelope", "headers"),
    [
        ({"done": False, "nextRecordsUrl": "/b"}, {}),
        ({"paging": {"next": {"after": "2", "link": "/b"}}}, {}),
        ({"@odata.nextLink": "b?$skip=2"}, {}),
        ({"hydra:view": {"hydra:next": "/b"}}, {}),
        ({"_links": {"next": {"href": "/b"}}}, {}),
        ({"meta": {"pagination": {"links": {"next": "/b"}}}}, {}),
        ({"link": [{"relation": "self", "url": "/a"}, {"relation": "next", "url": "/b"}]}, {}),
        ({}, {"link": '</a?f=x,y>; rel="first", </b>; title="a, b"; rel="last next"'}),
    ],
)
def test_a_next_url_is_followed_from_any_usual_place(server, envelope, headers):
    server.lay("/b", {"rows": people(3)})
    server.lay("/b?$skip=2", {"rows": people(3)})
    assert ages(server.lay("/a", {**envelope, "rows": people(1, 2)}, **headers)) == [1, 2, 3]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("envelope", "headers", "name"),
    [
        ({"offset": "itr7/rec2"}, {}, "offset"),
        ({"last": False}, {}, "last"),
        ({"totalElements": 3}, {}, "totalElements"),
        ({"page": {"totalPages": 2}}, {}, "page.totalPages"),
        ({"@odata.count": "3"}, {}, "@odata.count"),
        ({"has_more": True}, {}, "has_more"),
        ({"total": {"value": 3, "relation": "eq"}}, {}, "total.value"),
        ({"_scroll_id": "c2Nhbg"}, {}, "_scroll_id"),
        ({"paging": {"next": {"after": "2"}}}, {}, "paging.next.after"),
        ({"LastEvaluatedKey": {"id": {"N": "2"}}}, {}, "LastEvaluatedKey"),
        ({"exceededTransferLimit": True}, {}, "exceededTransferLimit"),
        ({"offset": 0, "limit": 2}, {}, "limit"),
        ({}, {"X_Total_Count": "3"}, "X-Total-Count"),
        ({}, {"X_WP_TotalPages": "2"}, "X-WP-TotalPages"),
        ({}, {"X_Next_Page": "2"}, "X-Next-Page"),
        ({}, {"Content_Range": "0-1/3"}, "Content-Range"),
        ({}, {"X_Pagination": '{"TotalCount": 3}'}, "X-Pagination"),
    ],
)
def test_a_hint_of_further_pages_that_is_not_followed_is_an_error(server, envelope, headers, name):
    address = server.lay("/a", {**envelope, "rows": people(1, 2)}, **headers)
    with raises(SourceError, "MissingPagination", f"`{name}`", "`pages: "):
        ages(address)
    assert ages(address, pages={"ignore": [name]}) == [1, 2]


@pytest.mark.parametrize(
    ("envelope", "headers"),
    [
        ({"done": True, "totalSize": 2}, {}),
        ({"last": True, "totalPages": 1, "pageable": {"offset": 0, "pageSize": 2}}, {}),
        ({"pageInfo": {"hasNextPage": False, "endCursor": "Y3Vy"}}, {}),
        ({"_shards": {"total": 5}, "timed_out": False, "_scroll_id": "c2Nhbg", "total": 2}, {}),
        ({"has_more": False, "next_cursor": "abc"}, {}),
        ({"next_cursor": 0, "nextSyncToken": "abc", "next_update": "2027-01-01"}, {}),
        ({"offset": 0, "limit": 100, "last_page": 1}, {}),
        ({"limit": 2, "next": None}, {}),
        ({}, {"Content_Range": "0-1/*", "X_RateLimit_Remaining": "59", "X_Next_Page": ""}),
        ({}, {"link": '</b>; rel="next"; results="false"'}),
    ],
)
def test_a_complete_response_is_accepted(server, envelope, headers):
    assert ages(server.lay("/a", {**envelope, "rows": people(1, 2)}, **headers)) == [1, 2]


def test_a_deeply_nested_connection_is_read_with_its_cursor(server):
    def page(numbers, **info):
        return {"data": {"shop": {"people": {"nodes": people(*numbers), "pageInfo": info}}}}

    first = server.lay("/a", page([1], hasNextPage=True, endCursor="x"))
    server.lay("/a?after=x", page([2], hasNextPage=False, endCursor="y"))
    server.lay("/a?after=y", page([], hasNextPage=False, endCursor=None))
    cursor = "data.shop.people.pageInfo.endCursor"
    with raises(SourceError, "MissingPagination", cursor):
        ages(first)
    assert ages(first, pages={"next": cursor, "parameter": "after"}) == [1, 2]
    with raises(SourceError, "MissingPagination", cursor):
        ages(first, pages={"next": "misspelled", "parameter": "after"})


def test_configured_pages_that_end_before_the_total_are_refused(server):
    first = server.lay("/a?page=1", {"total": 2, "rows": people(1)})
    with raises(SourceError, "MissingPagination", "`total`"):
        ages(first, pages={"parameter": "page"})
    server.lay("/a?page=2", {"error": "too many requests"})
    with raises(SourceError, "RequestFailed", "page 2", "`error`"):
        ages(first, pages={"parameter": "page"})


def test_an_empty_page_after_the_total_is_the_last_despite_its_link(server):
    first = server.lay("/a", {"total": 1, "next": "/b", "rows": people(1)})
    server.lay("/b", {"total": 1, "next": "/c", "rows": []})
    assert ages(first) == [1]


def test_a_cursor_may_be_in_a_header(server):
    first = server.lay("/a", people(1), X_Next_Cursor="x")
    server.lay("/a?c=x", people(2))
    assert ages(first, pages={"next": "X-Next-Cursor", "parameter": "c"}) == [1, 2]


def test_columns_are_not_mistaken_for_pagination(server):
    columns = {"age": {"0": 31}, "next": {"0": "/b"}, "total": {"0": 99}}
    assert ages(server.lay("/a", columns)) == [31]


def test_a_csv_response_with_further_pages_is_refused(server):
    assert ages(server.lay("/all", b"age\n31\n", X_Total_Count="1")) == ["31"]
    with raises(SourceError, "MissingPagination", "`Content-Range`"):
        ages(server.lay("/a", b"age\n31\n", Content_Range="0-0/2"))
    with raises(SourceError, "MissingPagination"):
        ages(server.lay("/b", b"age\n31\n", link="</c>; rel=next"))
