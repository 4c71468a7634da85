"""Limits apply before a body is parsed, and requests wait for memory."""

import asyncio
import gzip
import json
from functools import partial
from http import HTTPStatus

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_serving import admission, http_body, limits, memory_budget, middleware
from sluice_serving.errors import HttpError, RejectedRequestError
from sluice_serving.memory_budget import MemoryBudget, Share
from sluice_serving.relay.bodies import parse_document
from sluice_serving.served_model import ServedModel
from support.serving.in_process import post

TEXTS = st.text('"\\,:[]{} a', max_size=6)
DOCUMENTS = st.recursive(
    TEXTS | st.integers(),
    lambda inner: st.lists(inner, min_size=1) | st.dictionaries(TEXTS, inner, min_size=1),
    max_leaves=15,
)


def measure(document):
    """The number of values as the limit counts them, and the depth."""
    if not isinstance(document, list | dict):
        return int(isinstance(document, str)), 0
    items = [*document, *document.values()] if isinstance(document, dict) else document
    values, depths = zip(*map(measure, items), strict=True)
    return sum(values) + len(document) - 1 + limits.VALUES_PER_CONTAINER, max(depths) + 1


@given(st.lists(DOCUMENTS, min_size=1, max_size=3), st.integers(1, 9), st.sampled_from([None, 1]))
def test_the_limits_on_values_and_depth_are_exact_whatever_strings_contain(document, part, indent):
    text, (values, depth) = json.dumps(document, indent=indent).encode(), measure(document)
    for name, exact in {"MAX_VALUES": values, "MAX_DEPTH": depth}.items():
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(limits, "_PART_BYTES", part)
            patch.setattr(limits, "_SHORT_BYTES", 8)
            patch.setattr(limits, name, exact)
            limits.check_json_size(text)
            patch.setattr(limits, name, exact - 1)
            with pytest.raises(RejectedRequestError):
                limits.check_json_size(text)


ROW_LISTS = [
    "ROWS",
    '{"instances": ROWS, "other": [1, 2, 3], "id": "a"}',
    '{"id": "[{,", "outputs": [{"name": "a"}, {"name": "b"}], "dataframe_records": ROWS}',
    '{"dataframe_split": {"columns": ["a", "b", "c"], "data": ROWS}}',
    '{"dataframe_split": {"index": ROWS, "data": [1, 2, 3]}}',
    '{"inputs": ROWS}',
    '{"inputs": {"città": ROWS, "b": [1, 2, 3]}}',
    '{"instances": [{"citt\\u00e0": ROWS}]}',
    '{"inputs": [{"name": "città", "shape": [9, 1], "data": ROWS}, {"name": "b"}]}',
    '{"inputs": [{"data": ROWS, "datatype": "FP64", "name": "città"}]}',
]
OTHER_LISTS = [
    '{"città": 1, "unused": ROWS}',
    '{"unused": {"instances": ROWS}}',
    '{"inputs": {"unused": ROWS}}',
    '{"instances": [{"città": 1, "unused": ROWS}]}',
    '{"inputs": [{"name": "matrix", "data": ROWS}, {"name": "città"}]}',
    '{"inputs": [{"name": "\\x", "data": ROWS}]}',
    '{"dataframe_split": {"columns": ROWS}}',
]


def check_rows_of(template, rows, most, part=1 << 20):
    """Check a body whose list `rows` continues after the head."""
    text = template.replace("ROWS", json.dumps(rows, indent=1)).encode() + b" " * 1000
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "HEAD_BYTES", template.encode().index(b"ROWS") + 5)
        patch.setattr(limits, "_PART_BYTES", part)
        patch.setattr(limits, "MAX_VALUES", 1000)
        patch.setattr(limits, "MAX_ROWS", most)
        return limits.check_json_size(text, ["città"])


@given(st.sampled_from(ROW_LISTS), st.lists(DOCUMENTS, min_size=2, max_size=4), st.integers(1, 9))
def test_the_count_of_rows_is_exact_whatever_they_contain(template, rows, part):
    check_rows_of(template, rows, len(rows), part)
    with pytest.raises(RejectedRequestError, match=f"has {len(rows)} rows"):
        check_rows_of(template, rows, len(rows) - 1, part)


@pytest.mark.parametrize("template", ROW_LISTS)
def test_rows_are_counted_before_they_are_parsed(template):
    with pytest.raises(RejectedRequestError, match="has 7 rows"):
        check_rows_of(template, ["]}]}"] * 7, most=6)


@pytest.mark.parametrize("template", OTHER_LISTS)
def test_other_long_lists_are_not_counted_as_rows(template):
    assert check_rows_of(template, [1] * 7, most=6) > 7


def test_a_relay_reads_one_long_vector_for_another_server():
    clip = b'{"inputs": [%b0.5]}' % (b"0.5," * limits.MAX_ROWS)
    assert len(parse_document(clip, {})["inputs"]) == limits.MAX_ROWS + 1


def test_the_row_limit_falls_with_many_classes_and_rises_with_the_body_limit(monkeypatch):
    limits.check_rows(1_000_000, classes=2)
    with pytest.raises(RejectedRequestError, match="160,000"):
        limits.check_rows(200_000, classes=100)
    monkeypatch.setenv(limits.BODY_BYTES, str(2 * limits.MAX_BODY_BYTES))
    limits.check_rows(200_000, classes=100)


def test_requests_together_exceed_a_budget_by_at_most_one_and_all_finish():
    budget, held, totals = MemoryBudget(25, HTTPStatus.TOO_MANY_REQUESTS), {}, []

    async def upload(name):
        with Share(budget) as share:
            for size in range(1, 11):
                await share.take(1)
                held[name] = size
                totals.append(sum(held.values()))
                await asyncio.sleep(0)
            del held[name]

    async def upload_all():
        await asyncio.gather(*map(upload, range(20)))

    asyncio.run(upload_all())
    assert 25 < max(totals) <= 35
    assert (budget.free, budget.overdraft.locked()) == (25, False)


def test_a_request_that_waits_too_long_gets_the_status_of_the_budget(monkeypatch):
    monkeypatch.setattr(memory_budget, "WAIT_SECONDS", 0.01)
    budget = MemoryBudget(0, HTTPStatus.TOO_MANY_REQUESTS)
    asyncio.run(Share(budget).take(1))
    with pytest.raises(HttpError) as raised, Share(budget) as second:
        asyncio.run(second.take(1))
    assert (raised.value.status, budget.overdraft.locked()) == (429, True)


def test_a_stalled_upload_gives_its_memory_back(monkeypatch):
    monkeypatch.setattr(http_body, "STALL_SECONDS", 0.01)
    budget, messages = MemoryBudget(0, HTTPStatus.TOO_MANY_REQUESTS), asyncio.Queue()
    messages.put_nowait({"type": "http.request", "body": bytes(1 << 20), "more_body": True})
    with pytest.raises(HttpError) as raised, Share(budget) as share:
        asyncio.run(http_body.read_body(messages.get, {}, 1 << 30, share))
    assert (raised.value.status, budget.overdraft.locked()) == (408, False)


@pytest.mark.parametrize(("size", "is_blocked"), [(300 << 10, False), (9 << 20, True)])
def test_a_slow_model_delays_only_the_largest_requests_of_another(monkeypatch, size, is_blocked):
    monkeypatch.setattr(memory_budget, "WAIT_SECONDS", 0.01)
    monkeypatch.setattr(admission, "_PARSED", MemoryBudget(admission.MAX_SHARED_BYTES, 429))
    body, is_running = gzip.compress(b"{}" + b" " * size), asyncio.Event()

    async def predict(scope, _, send):
        if "slow" in scope["path"]:
            is_running.set()
            await asyncio.Future()
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b""})

    async def find_no_model(name, version):
        return None

    async def ask_both():
        app = partial(middleware.handle_request, predict, find_model=find_no_model)
        ask = partial(post, app, body, [(b"content-encoding", b"gzip")])
        slow = asyncio.create_task(ask("slow"))
        await asyncio.wait_for(is_running.wait(), 60)
        status, _ = await ask("fast")
        slow.cancel()
        return status

    assert asyncio.run(ask_both()) == (429 if is_blocked else 200)


def test_a_client_that_left_is_noticed_without_waiting_for_one_that_stayed():
    messages = asyncio.Queue()
    asyncio.run(http_body.require_client(messages.get))
    messages.put_nowait({"type": "http.disconnect"})
    with pytest.raises(http_body.DisconnectedError):
        asyncio.run(http_body.require_client(messages.get))


def test_an_invalid_body_limit_stops_the_model_from_loading(monkeypatch, tmp_path):
    monkeypatch.setenv(limits.BODY_BYTES, "128MB")
    with pytest.raises(HttpError, match="SLUICE_BODY_BYTES is '128MB'"):
        asyncio.run(ServedModel("loans", {}).load(tmp_path))
