"""The pagination conventions of well-known APIs are read completely, or refused."""

import json
from urllib.parse import parse_qsl, urlsplit

import pyarrow.parquet as pq
import pytest
from sluice_components.errors import SourceError
from sluice_components.ingest.http_client import Answer
from sluice_components.ingest.web import resolve_link, save_answer
from sluice_components.project.source import Source

URL = "http://127.0.0.1/rows"


class Client:
    """Responds with the result of a function of the query, without a connection."""

    name = URL

    def __init__(self, query, respond, headers):
        self.address, self.respond, self.headers = f"{URL}?{query}", respond, headers

    def download(self, address, to):
        body = self.respond(dict(parse_qsl(urlsplit(address).query)))
        to.write_text(body if isinstance(body, str) else json.dumps(body))
        return Answer(address=address, headers=self.headers)


@pytest.fixture
def read(tmp_path):
    def run(respond, query="", headers=None, **keys):
        client = Client(query, respond if callable(respond) else lambda _: respond, headers or {})
        save_answer(Source(path=client.address, **keys), client, tmp_path / "rows")
        return pq.read_table(tmp_path / "rows")["id"].to_pylist()

    return run


def rows(*bounds):
    return [{"id": number} for number in range(*bounds)]


def refusal(read, *arguments, **keys):
    with pytest.raises(SourceError) as raised:
        read(*arguments, **keys)
    return f"{raised.value.code}: {raised.value}"


@pytest.mark.parametrize(("total", "step"), [(7, 10), (30, 10), (30, 3), (30, 1)])
def test_a_step_that_is_not_the_page_size_is_refused(read, total, step):
    def respond(query):
        return rows(total)[int(query["offset"]) :][:5]

    message = refusal(read, respond, "offset=0", pages={"parameter": "offset", "step": step})
    assert message.startswith("WrongPageStep")
    assert "`step: 5`" in message
    assert read(respond, "offset=0", pages={"parameter": "offset", "step": 5}) == [*range(total)]


def test_an_offset_may_be_rounded_or_filtered(read):
    pages = {"parameter": "offset", "step": 5}

    def rounded(query):
        return rows(7)[int(query["offset"]) // 5 * 5 :][:5]

    def filtered(query):
        return [row for row in rows(9)[int(query["offset"]) :][:5] if row["id"] % 2]

    assert read(rounded, "offset=0", pages=pages) == [*range(7)]
    assert read(filtered, "offset=0", pages=pages | {"ignore": ["offset"]}) == [1, 3, 5, 7]


def test_an_inclusive_cursor_does_not_duplicate_rows(read):
    def respond(query):
        return {"data": rows(8)[int(query.get("min_id", 0)) :][:3]}

    assert read(respond, pages={"next": "data.-1.id", "parameter": "min_id"}) == [*range(8)]


def test_equal_rows_without_unique_ids_are_kept(read):
    pages = {"1": [{"id": 1}, {"id": 1}], "2": [{"id": 1}], "3": []}
    assert read(lambda query: pages[query["p"]], "p=1", pages={"parameter": "p"}) == [1, 1, 1]


@pytest.mark.parametrize(
    ("body", "query", "headers", "name"),
    [
        (rows(1000), "", {"X-SODA2-Fields": '["id"]'}, "X-SODA2-Fields"),
        (rows(1000), "", {"Content-Range": "0-999/*"}, "Content-Range"),
        (rows(20), "per_page=20", {}, "per_page"),
        (rows(20), "offset=0&limit=20", {}, "limit"),
        ({"value": rows(2), "@iot.count": 3}, "", {}, "@iot.count"),
        ({"hits": rows(2), "found": 3}, "", {}, "found"),
        ({"hits": rows(2), "estimatedTotalHits": 3}, "", {}, "estimatedTotalHits"),
        ({"hits": rows(2), "total": {"value": 2, "relation": "gte"}}, "", {}, "total.relation"),
        ({"data": rows(2), "total": 2, "meta": {"total_count": 9}}, "", {}, "meta.total_count"),
    ],
)
def test_a_cut_response_is_refused(read, body, query, headers, name):
    message = refusal(read, body, query, headers)
    assert message.startswith("MissingPagination")
    assert name in message
    assert read(body, query, headers, pages={"ignore": [name]})


def test_a_csv_file_with_the_default_limit_is_refused(read):
    assert "$limit" in refusal(read, "id\n" + "1\n" * 1000, "", {"X-SODA2-Fields": '["id"]'})


def test_a_failed_shard_is_refused(read):
    assert "`_shards.failed`" in refusal(read, {"hits": rows(2), "_shards": {"failed": 1}})


@pytest.mark.parametrize(
    ("body", "query", "headers"),
    [
        (rows(999), "", {"X-SODA2-Fields": '["id"]'}),
        (rows(1000), "$limit=5000", {"X-SODA2-Fields": '["id"]'}),
        (rows(20), "limit=20", {}),
        (rows(19), "per_page=20", {}),
        (rows(20), "per_page=20", {"X-Total-Count": "20"}),
        ({"data": rows(2), "paging": {"cursors": {"before": "a", "after": "b"}}}, "", {}),
        ({"data": rows(2), "meta": {"total_count": 9, "filter_count": 2}}, "", {}),
        ({"issues": {"totalCount": 2, "nodes": rows(2)}, "stars": {"totalCount": 9}}, "", {}),
        ({"tickets": rows(2), "end_of_stream": True, "next_page": "?start_time=7"}, "", {}),
        ({"object": "list", "results": rows(2), "next_cursor": None, "has_more": False}, "", {}),
        ({"ok": True, "members": rows(2), "response_metadata": {"next_cursor": ""}}, "", {}),
        ({"startAt": 0, "maxResults": 50, "total": 2, "issues": rows(2)}, "", {}),
        ({"total_count": 2, "incomplete_results": False, "items": rows(2)}, "", {}),
    ],
)
def test_a_complete_response_is_accepted(read, body, query, headers):
    assert read(body, query, headers)


@pytest.mark.parametrize(
    "total", [{"include_total": False}, {"total_was_estimated": True, "total": 9}]
)
def test_endless_links_end_with_the_first_empty_page(read, total):
    def respond(query):
        start = int(query.get("offset", 0))
        links = {"next": f"?offset={start + 2}"}
        return {"result": {"records": rows(3)[start:][:2], "_links": links, **total}}

    assert read(respond) == [0, 1, 2]


def test_a_total_on_the_first_page_only_is_checked(read):
    first = {"@odata.count": 9, "@odata.nextLink": "?skip=2", "value": rows(2)}
    assert "`@odata.count`" in refusal(
        read, lambda query: {"value": rows(2, 4)} if query else first
    )


@pytest.mark.parametrize("failure", [{"success": False}, {"message": "API rate limit exceeded"}])
def test_a_failure_with_status_200_is_not_the_end(read, failure):
    def respond(query):
        return {"data": rows(2)} if query["p"] == "1" else failure

    assert refusal(read, respond, "p=1", pages={"parameter": "p"}).startswith("RequestFailed")


def test_an_error_status_is_the_end_only_after_the_total(read):
    def respond(query):
        if query["p"] != "1":
            raise SourceError("400 Bad Request", code="UnexpectedStatus")
        return rows(2)

    pages = {"parameter": "p"}
    assert read(respond, "p=1", {"X-WP-Total": "2"}, pages=pages) == [0, 1]
    assert refusal(read, respond, "p=1", {"X-WP-Total": "3"}, pages=pages).startswith("Unexpected")


def test_a_link_to_the_same_server_keeps_https():
    assert resolve_link("https://127.0.0.1/a", "http://127.0.0.1/b") == "https://127.0.0.1/b"
    assert resolve_link("https://127.0.0.1/a", "http://localhost/b") == "http://localhost/b"


@pytest.mark.parametrize(
    ("body", "query"), [(rows(100), ""), (rows(1000), "$limit=5000"), ({"data": rows(50)}, "")]
)
def test_a_round_number_of_rows_causes_a_warning(read, caplog, body, query):
    count = len(read(body, query))
    (warning,) = caplog.messages
    assert f"exactly {count:,} rows" in warning
    read(body, query, pages={})
    assert caplog.messages == [warning]


@pytest.mark.parametrize(
    ("body", "query", "headers"),
    [
        (rows(101), "", {}),
        (rows(100), "$limit=100", {}),
        (rows(100), "", {"X-Total-Count": "100"}),
        (rows(100), "", {"Accept-Ranges": "bytes"}),
        ({"data": rows(100), "next": None}, "", {}),
    ],
)
def test_a_number_of_rows_that_is_explained_causes_no_warning(read, caplog, body, query, headers):
    assert read(body, query, headers)
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("current", "link", "root", "expected"),
    [
        ("a/wiki/rest/content", "/rest/content?s=2", "https://a/wiki", "a/wiki/rest/content?s=2"),
        ("a/wiki/rest/content", "/rest/scan?s=2", "/wiki", "a/wiki/rest/scan?s=2"),
        ("a/wiki/rest/content", "rest/content?s=2", "/wiki/", "a/wiki/rest/content?s=2"),
        ("a/wiki/v2/pages", "/wiki/v2/pages?s=2", "https://a/wiki", "a/wiki/v2/pages?s=2"),
        ("a/wiki/v2/pages", "?s=2", "https://a/wiki", "a/wiki/v2/pages?s=2"),
        ("b/7/wiki/v2/pages", "/wiki/v2/pages?s=2", "https://a/wiki", "b/7/wiki/v2/pages?s=2"),
        ("a/wiki/v2/pages", "https://a/more", "https://a/wiki", "a/more"),
    ],
)
def test_a_relative_link_starts_at_the_stated_root(current, link, root, expected):
    assert resolve_link(f"https://{current}", link, root) == f"https://{expected}"


@pytest.mark.parametrize("pages", [None, {"next": "_links.next"}])
def test_the_base_of_the_links_is_used(tmp_path, pages):
    links = {"base": "http://127.0.0.1/wiki", "next": "/content?start=2"}
    bodies = {
        "http://127.0.0.1/wiki/content": {"results": rows(2), "_links": links},
        "http://127.0.0.1/wiki/content?start=2": {"results": rows(2, 3), "_links": {}},
    }

    class Wiki:
        name = address = min(bodies)

        def download(self, address, to):
            to.write_text(json.dumps(bodies[address]))
            return Answer(address=address, headers={})

    save_answer(Source(path=Wiki.address, pages=pages), Wiki(), tmp_path / "rows")
    assert pq.read_table(tmp_path / "rows")["id"].to_pylist() == [0, 1, 2]
