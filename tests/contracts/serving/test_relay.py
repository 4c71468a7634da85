"""A relay process forwards requests unchanged, records them, and reports a bad server."""

import gzip
import http.client
import json
import ssl
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial

import httpx
import pandas as pd
import pytest
from sluice.services.own_server.probe import send_request
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.recorded_inputs import iterate_inputs
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, Schema
from sluice_package.seal import seal
from sluice_package.segments import SegmentColumn, Segments
from sluice_serving.relay.upstream import IDLE_SECONDS
from support.eventually import eventually
from support.gateway.front_site import build_certificate
from support.kube.control_plane_identity import Authority
from support.ledger.inputs import POLICY
from support.serving.process import free_ports, running
from support.serving.relay import BASE, GOOD, ROW, Relay, ScriptedServer, respond

LIMIT = 2 << 20
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
GZIP = "Content-Encoding: gzip"
EXAMPLE = {"example": json.dumps(ROW), "rows": "rows"}


def build_relay(folder, url, **fields):
    ledger = {"ledger": f"sqlite:///{folder}/ledger.db", "spool": str(folder / "spool")}
    return Relay(folder=folder, url=url, **ledger | fields)


def read_predictions(relay, request_id):
    with SqliteLedger(relay.folder / "ledger.db") as ledger:
        found = ledger.read_predictions("loans", 0).predictions
    return [one for one in found if one.request_id == request_id]


def read_summaries(ledger):
    return [json.loads(one) for one in ledger.read_summaries("loans", "loans-1", 0).bodies]


@pytest.fixture(scope="module")
def shared_server():
    with ScriptedServer() as server:
        yield server


@pytest.fixture
def server(shared_server):
    shared_server.script, shared_server.received = respond(), []
    return shared_server


@pytest.fixture(scope="module")
def relay(shared_server, tmp_path_factory):
    request = {"serverPath": "/v7/predict", "otherPaths": ["/feedback"], "id": "order"}
    limits = ["env", f"SLUICE_BODY_BYTES={LIMIT}", f"http_proxy={shared_server.url}"]
    folder, url = tmp_path_factory.mktemp("relay"), f"{shared_server.url}/base/"
    with running(build_relay(folder, url, request=request, limits=limits)) as started:
        yield started


def test_request_and_response_are_unchanged(relay, server):
    body, answer = gzip.compress(b"age,town\n30,a\n"), gzip.compress(GOOD)
    server.script = respond(
        answer, 201, GZIP, "X-A: 1", "X-A: 2", "Server: s", "X-Sluice-Status: 1"
    )
    kept = {"content-encoding": "gzip", "authorization": "Basic abc", "x-request-id": "same"}
    dropped = {"connection": "x-hop", "x-hop": "1", "x-sluice-user": "u", "x-envoy-internal": "1"}
    path, headers = f"{BASE}/predict?q=a%2Fb+c&q", kept | dropped | {"accept-encoding": "br, gzip"}
    with relay.client.stream("POST", path, content=iter([body]), headers=headers) as response:
        assert (response.status_code, b"".join(response.iter_raw())) == (201, answer)
    assert response.headers.multi_items() == [
        *(("content-encoding", "gzip"), ("x-a", "1"), ("x-a", "2"), ("server", "s")),
        *(("x-request-id", "same"), ("x-sluice-request-id", "same")),
        ("content-length", str(len(answer))),
    ]
    (got,) = server.received
    assert (got.target, got.body) == ("/base/v7/predict?q=a%2Fb+c&q", body)
    assert dict(got.headers) == kept | {
        "host": server.url.removeprefix("http://"),
        "accept": "*/*",
        "accept-encoding": "gzip",
        "user-agent": relay.client.headers["user-agent"],
        "content-length": str(len(body)),
    }


def test_prediction_is_recorded_under_the_id_that_the_caller_learns(relay, server):
    server.script = respond(GOOD, 200, "X-Request-Id: theirs")
    relay.predict(x_request_id="tester", x_sluice_fallback="preview")
    copy = {"x_sluice_mirror": "1", "x_forwarded_for": "caller,gateway"}
    headers = relay.predict(ROW | {"order": 17}, **copy).headers
    assert server.received[-1].headers["x-forwarded-for"] == "caller"
    assert (headers["x-request-id"], headers["x-sluice-request-id"]) == ("theirs", "17")
    assert "x-sluice-server-id" not in headers, "callers may send labels for x-request-id"
    (one,) = eventually(lambda: read_predictions(relay, "17"), within=20)
    assert (one.prediction, one.confidence, one.mirrored) == ("1", 0.75, True)
    assert not read_predictions(relay, "tester")


def test_monitor_gets_counts_without_a_sample(relay, server):
    relay.predict()
    with SqliteLedger(relay.folder / "ledger.db") as ledger:
        assert eventually(lambda: read_summaries(ledger), within=20)[0]["confidences"]["1"]


@pytest.mark.parametrize(
    "script",
    [
        [CHUNKED, b"%x\r\n%b\r\n0\r\nX-Trailer: 1\r\n\r\n" % (len(GOOD), GOOD)],
        [b"HTTP/1.0 200 OK\r\n\r\n", GOOD, None],
        [b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", *respond()],
        [b"".join(respond() + respond(b"not requested"))],
        respond(GOOD + b" " * (LIMIT // 2)),
        respond(gzip.compress(GOOD + b" " * (LIMIT // 2)), 200, GZIP),
    ],
    ids=["chunked", "until-close", "hints", "twice", "large", "compressed"],
)
def test_each_framing_of_a_response_is_read(relay, server, script):
    server.script = script
    for response in (relay.predict(), relay.predict()):
        assert (response.status_code, response.content.strip()) == (200, GOOD)


@pytest.mark.parametrize(
    ("status", "body", "header", "code"),
    [
        (200, b"<html>", "Content-Type: text/html", "InvalidJson"),
        (200, b"[" * 5000, "A: b", "InvalidJson"),
        (200, b'{"error": "busy"}', "A: b", "NothingSelected"),
        (200, b'{"y": [1, 1], "p": [1, 1]}', "A: b", "WrongPredictionCount"),
        (200, b'{"y": [7], "p": [1]}', "A: b", "UnlistedClass"),
        (200, b'{"y": [1], "p": [NaN]}', "A: b", "InvalidScore"),
        (200, gzip.compress(GOOD + b" " * LIMIT), GZIP, "ResponseTooLarge"),
        (200, GOOD, GZIP, "InvalidUpstreamResponse"),
        (307, b"", "Location: /elsewhere", "UpstreamRedirected"),
        (429, b"later", "Retry-After: 1", "UpstreamFailed"),
    ],
    ids=lambda value: "" if isinstance(value, bytes) else None,
)
def test_response_without_predictions_is_a_failure_but_stays_whole(
    relay, server, status, body, header, code
):
    server.script = respond(body, status, header)
    failed = relay.metric("sluice_requests_total", outcome="failed")
    with relay.client.stream("POST", f"{BASE}/predict", json=ROW) as response:
        assert (response.status_code, b"".join(response.iter_raw())) == (502, body)
    marks = [response.headers[f"x-sluice-{name}"] for name in ("status", "problem")]
    assert (marks, len(server.received)) == ([str(status), code], 1)
    assert relay.metric("sluice_requests_total", outcome="failed") == failed + 1
    assert server.url in relay.read("problem")


@pytest.mark.parametrize(
    ("script", "status", "code"),
    [
        ([None], 502, "UpstreamDisconnected"),
        ([respond()[0][:-1], None], 502, "UpstreamDisconnected"),
        ([b"not HTTP\r\n"], 502, "InvalidUpstreamResponse"),
        (respond(GOOD + b" " * LIMIT), 502, "ResponseTooLarge"),
        ([b"HTTP/1.1 200 OK\r\nA: ", b"a" * LIMIT], 502, "ResponseTooLarge"),
        ([], 504, "UpstreamTimeout"),
        ([CHUNKED, b"1\r\n[\r\n"], 504, "UpstreamTimeout"),
    ],
)
def test_incomplete_response_fails_without_a_second_request(relay, server, script, status, code):
    relay.predict()  # general clients repeat a request that fails on a reused connection
    server.script = script
    deadline = time.time() + (0.5 if status == 504 else 15)
    response = relay.predict(x_sluice_deadline=str(1000 * deadline))
    assert (response.status_code, response.headers["x-sluice-problem"]) == (status, code)
    server.script = respond()
    assert (relay.predict().status_code, len(server.received)) == (200, 3)


@pytest.mark.parametrize(("status", "outcome"), [(404, "rejected"), (503, "failed")])
def test_error_of_the_server_keeps_its_status(relay, server, status, outcome):
    server.script = respond(b"no", status)
    before = relay.metric("sluice_requests_total", outcome=outcome)
    assert relay.predict().status_code == status
    assert relay.metric("sluice_requests_total", outcome=outcome) == before + 1


def test_connection_that_the_server_may_be_closing_is_not_reused(relay, server):
    server.script = respond(b"", 500)
    relay.predict()
    server.script = respond()
    relay.predict()
    idle = time.monotonic() + IDLE_SECONDS
    eventually(lambda: time.monotonic() > idle, within=5)
    relay.predict()
    assert len({one.port for one in server.received}) == 3


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/docs/a%2Fb", 200),
        ("HEAD", "/predict", 200),
        ("PUT", "/feedback/1", 200),
        ("POST", "/feedbacks", 405),
        ("TRACE", "/feedback", 405),
        *(("GET", f"/{up}admin", 400) for up in ("../", "%2e%2E%2f", "%252e./", "..;/", "..%5c")),
    ],
)
def test_other_paths_are_uncounted_and_stay_below_the_base_url(relay, server, method, path, status):
    before = relay.metric("sluice_requests_total", outcome="ok")
    with closing(http.client.HTTPConnection("127.0.0.1", relay.http)) as link:
        link.request(method, BASE + path)
        assert link.getresponse().status == status
    assert [one[:2] for one in server.received] == [(method, f"/base{path}")] * (status == 200)
    assert relay.metric("sluice_requests_total", outcome="ok") == before


def test_redirect_within_the_server_stays_on_the_gateway(relay, server):
    inside = (f"{server.url}/base/docs/?a", "/base/docs/?a")
    secure = f"{server.url.replace('http', 'https')}/base/docs"
    for location in (*inside, secure, "/based/", "docs/", "//login.example/base/"):
        server.script = respond(b"", 307, f"Location: {location}")
        found = relay.client.get(f"{BASE}/docs").headers["location"]
        assert found == (f"{BASE}/docs/?a" if location in inside else location)


def test_cookie_follows_its_path_to_the_gateway(relay, server):
    given = ("a=1; Domain=127.0.0.1; path=/base/app", "b=2; Path=/base", "c=3; Path=/based")
    server.script = respond(b"", 200, *(f"Set-Cookie: {one}" for one in given))
    found = relay.client.get(f"{BASE}/login").headers.get_list("set-cookie")
    relay.client.cookies.clear()
    assert found == [f"a=1; path={BASE}/app", "b=2; Path=/", given[2]]


def test_other_paths_have_no_size_limit(relay, server):
    server.script = respond(body := bytes(range(256)) * (LIMIT // 32))
    assert relay.client.put(f"{BASE}/feedback", content=body).content == body
    assert server.received[0].body == body


def test_streamed_document_is_recorded_and_a_broken_stream_is_a_failure(relay, server):
    server.script = [CHUNKED, b"%x\r\n%b\r\n0\r\n\r\n" % (len(GOOD), GOOD)]
    assert relay.predict(ROW | {"stream": True, "order": 18}).headers["x-sluice-request-id"] == "18"
    eventually(lambda: read_predictions(relay, "18"), within=20)
    failed = partial(relay.metric, "sluice_requests_total", outcome="failed")
    before, server.script = failed(), [CHUNKED, b"1\r\na\r\n", None]
    with pytest.raises(httpx.RemoteProtocolError):
        relay.predict({"stream": True})
    eventually(lambda: failed() == before + 1)


@pytest.mark.parametrize(
    ("event", "outcome"),
    [
        (b'data: {"type":"error","errorText":"busy"}', "failed"),
        (b"event: response.failed\ndata: {}", "failed"),
        (b'data: {"error": true}', "failed"),
        (b'data: {"error": false}', "ok"),
        (b'data: {"type": "error_rate"}', "ok"),
    ],
)
def test_error_event_is_a_failure_and_does_not_hold_up_its_stream(relay, server, event, outcome):
    def script():
        yield CHUNKED + b"%x\r\n%b\r\n" % (len(event), event)
        assert arrived.wait(30)
        yield b"1\r\n\n\r\n0\r\n\r\n"

    count = partial(relay.metric, "sluice_requests_total", outcome=outcome)
    before, arrived, server.script = count(), threading.Event(), script()
    with relay.client.stream("POST", f"{BASE}/predict?stream=true") as response:
        assert next(response.iter_raw()) == event
        arrived.set()
    eventually(lambda: count() == before + 1)


def test_large_bodies_beyond_the_memory_budget_wait_for_their_turn(relay, server):
    padding = b" " * (LIMIT - 100)
    server.script = respond(GOOD + padding)
    with ThreadPoolExecutor(24) as pool:
        sent = pool.map(lambda _: relay.client.post(f"{BASE}/predict", content=padding), range(24))
        assert {one.status_code for one in sent} == {200}


def test_copy_does_not_wait_long_for_the_memory_that_a_hanging_server_holds(relay, server):
    server.script, body = [], b" " * LIMIT
    headers = {"x-sluice-mirror": "1", "x-sluice-deadline": str(1000 * (time.time() + 4))}
    post = partial(relay.client.post, content=body, headers=headers)
    with ThreadPoolExecutor(48) as pool:
        assert 503 in {one.status_code for one in pool.map(post, [f"{BASE}/predict"] * 48)}
    assert relay.metric("sluice_relay_failures_total", code="UpstreamBacklog") > 0


def test_relay_waits_for_a_readable_response_and_reports_a_later_outage(tmp_path):
    (port,) = free_ports(1)
    relay = build_relay(tmp_path, f"http://127.0.0.1:{port}", request=EXAMPLE).start()
    try:
        eventually(lambda: "Connection refused" in relay.read("waiting"), within=60)
        server = ScriptedServer(port)
        server.script = respond(json.dumps(ROW).encode(), 422, "Connection: close")
        with server:
            eventually(lambda: '{"age": *, "town": "*"}' in relay.read("waiting"), within=20)
            server.script = respond(b'{"label": 1}', 200, "Connection: close")
            eventually(lambda: "`y` matches nothing" in relay.read("waiting"), within=20)
            assert relay.status("/v2/health/ready") != 200
            server.script = respond(GOOD, 200, "Connection: close")
            assert relay.wait_ready().status("/v2/health/upstream") == 200
        assert relay.predict().headers["x-sluice-problem"] == "UpstreamUnreachable"
        eventually(lambda: relay.metric("sluice_relay_waiting") > 0, within=20)
        health = [relay.status(f"/v2/health/{one}") for one in ("live", "ready", "upstream")]
        assert health == [200, 200, 503]
        with ScriptedServer(port) as server:
            eventually(lambda: not relay.read("waiting"), within=20)
            assert server.received == []
    finally:
        relay.stop()


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"request": {"rows": "rows["}}, "request.rows `rows[` is not valid JMESPath"),
        (
            {"request": EXAMPLE | {"rows": "items"}},
            "`items` matches nothing in an object with rows",
        ),
        ({"parameters": {"credentials": "shop"}}, "the Secret shop is missing, or its key"),
    ],
)
def test_invalid_settings_are_refused_with_the_cause(tmp_path, server, fields, cause):
    relay = build_relay(tmp_path, server.url, **fields).start()
    try:
        assert cause in relay.wait_refused()
    finally:
        relay.stop()


def test_a_relay_reads_forms_and_pages(server, tmp_path):
    response = {"prediction": "text(@, 'Result:', '<')", "classes": ["no", "yes"]}
    request = {"example": "order=a&age=30", "rows": "@", "id": "order"}
    model = {"url": server.url, "request": request, "response": response}
    server.script = respond(b"<p>no</p><p>Result: yes</p>")
    with running(build_relay(tmp_path, server.url, parameters={"server": model})) as relay:
        assert server.received[0].headers["content-type"] == "application/x-www-form-urlencoded"
        post = partial(relay.client.post, f"{BASE}/predict", data={"order": "b/1", "age": 60})
        assert post().headers["x-sluice-request-id"] == "b/1"
        (found,) = eventually(lambda: read_predictions(relay, "b/1"))
        assert found.prediction == "yes"
        for page in (b"<p>Sign in</p>", b"Result: yes"):
            server.script = respond(page)
            assert post().headers["x-sluice-problem"] == "NothingSelected"


def test_a_relay_repeats_a_failed_test_request_by_get(server, tmp_path):
    request = {"method": "GET", "example": "?user=ada"}
    model = {"url": server.url, "request": request, "objective": {"goal": "feedback"}}
    server.script = respond(b"loading ada", 503)
    relay = build_relay(tmp_path, server.url, parameters={"server": model}).start()
    try:
        eventually(lambda: "503 loading *" in relay.read("waiting"), within=60)
        server.script = respond()
        relay.wait_ready()
    finally:
        relay.stop()


def test_the_relay_and_the_probe_accept_a_ca_without_key_identifiers(tmp_path):
    authority, tls = Authority.fresh(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.server("127.0.0.1").write(tmp_path, "tls"))
    secret = {"SLUICE_RELAY_HOSTS": "127.0.0.1:*", "ca.crt": authority.certificate.decode()}
    for key, text in secret.items():
        (tmp_path / key).write_text(text)
    with ScriptedServer(tls=tls) as server:
        relay = build_relay(tmp_path, server.url, parameters={"credentials": "."}).start()
        try:
            assert relay.wait_ready().predict().status_code == 200
        finally:
            relay.stop()
        assert send_request(server.url, ROW, secret)


def test_secret_supplies_the_ca_and_a_token_that_is_rotated_but_never_shown(tmp_path):
    tls, certificate = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), build_certificate("localhost")
    tls.load_cert_chain(*certificate.write(tmp_path, "tls"))
    (tmp_path / "SLUICE_RELAY_HOSTS").write_text("localhost:*")
    (tmp_path / "SLUICE_RELAY_TOKEN").write_text("first-token\n")
    with ScriptedServer(tls=tls) as server:
        url = f"https://localhost:{server.server_port}"
        fields = {"parameters": {"credentials": "."}, "request": {"credentials": "Secret"}}
        relay = build_relay(tmp_path, url, **fields).start()
        try:
            eventually(lambda: "untrusted certificate" in relay.read("waiting"), within=60)
            (tmp_path / "ca.crt").write_bytes(certificate.certificate)
            server.script = respond(b'{"y": "first-token"}')
            relay.wait_ready().predict(authorization="the caller's")
            assert server.received[0].headers.get_all("authorization") == ["Bearer first-token"]
            assert "UnlistedClass" in relay.read("problem")
            server.script = [*respond(GOOD + b" " * LIMIT, 200, "Connection: close"), None]
            assert relay.predict().status_code == 200
            server.script = respond(b"", 401)
            assert relay.predict().status_code == 502
            (tmp_path / "SLUICE_RELAY_TOKEN").write_text("second-token")
            eventually(
                lambda: relay.predict() and "second" in str(server.received[-1][2]), within=20
            )
        finally:
            relay.stop()
    assert "-token" not in relay.log


def test_identity_follows_the_version_and_the_probes_of_a_restarted_server(tmp_path):
    def serve(version, score, port=0):
        body = json.dumps({"p": score, "model": version}).encode()
        started = ScriptedServer(port)
        started.script = respond(body, 200, "Connection: close")
        return started

    with ExitStack() as stack:
        with serve(1, 0.75) as first:
            model = {"url": first.url, "response": {"score": "p", "classes": ["0", "1"]}}
            model["identity"] = {"field": "model", "probes": ["{}"]}
            relay = stack.enter_context(
                running(build_relay(tmp_path, first.url, parameters={"server": model}))
            )
            version, digest = relay.read("identity").split("#")
            assert (version, len(digest), len(first.received)) == ("1", 12, 2)
            first.script = respond(b'{"p": 0.5, "model": 2}', 200, "Connection: close")
            relay.predict()
            eventually(
                lambda: relay.metric("sluice_relay_identity", cause=f"2#{digest}") > 0, within=20
            )
        eventually(lambda: relay.read("waiting"), within=20)
        with serve(2, 0.8, first.server_port):
            eventually(lambda: not relay.read("waiting"), within=20)
        assert relay.read("identity") not in {"2#", f"2#{digest}"}


def write_sample(folder):
    types = {"age": "integer", "town": "string"}
    columns = tuple(Column(name=name, type=kind, nullable=True) for name, kind in types.items())
    contract = Contract(input=Schema(columns=columns), target="y", classes=("0", "1"))
    frame = pd.DataFrame({"age": range(100), "town": ["a", "b"] * 50, "y": [0, 1] * 50})
    towns = SegmentColumn(column="town", type="string", values={"a": "a", "b": "b"})
    (folder / "sluice/segments.json").parent.mkdir(parents=True)
    (folder / "sluice/segments.json").write_text(Segments(columns=(towns,)).model_dump_json())
    (folder / "MLmodel").touch()
    profile = profile_frame(frame, contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="")
    return {"uri": str(folder)}


def test_sample_adds_segments_summaries_reviews_and_recorded_inputs(tmp_path, server):
    sample = write_sample(tmp_path / "sample")
    review = DocumentKey(kind=DocumentKind.REVIEW_POLICY, deployment="loans", name="loans-1")
    rows = {"named": {"age": "30", "town": "a"}, "plain": [40.5, "b"], "unfit": ["old", "b"]}
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.set_recording("loans", POLICY)
        ledger.put_document(review, '{"random": 1}')
        with running(
            build_relay(tmp_path, server.url, request=EXAMPLE, parameters=sample)
        ) as relay:
            for name, row in rows.items():
                assert relay.predict({"rows": [row]}, x_request_id=name).status_code == 200
            assert relay.metric("sluice_relay_unreadable_requests_total") == 1
            eventually(lambda: ledger.read_reviews("loans", 0, labelled=False).rows, within=20)
        summaries = read_summaries(ledger)
        ages = [age for one in iterate_inputs(ledger, "loans") for age in one.columns["age"]]
    assert ages == [30, 40.5]
    assert [sum(one[key] for one in summaries) for key in ("rows", "refused")] == [2, 1]
    tags = [dict(one.segments) for name in rows for one in read_predictions(relay, name)]
    assert [name for one in tags for name in one.values()] == ["a", "b", "b"]


def test_binary_tensors_are_recorded_once_across_a_ledger_outage(tmp_path, server):
    def pack(key, datatype, shape, raw):
        tensor = {"name": "x", "datatype": datatype, "shape": shape}
        head = json.dumps({key: [tensor | {"parameters": {"binary_data_size": len(raw)}}]})
        return head.encode() + raw, str(len(head))

    answer, length = pack("outputs", "FP32", [2, 2], struct.pack("<4f", 0.25, 0.75, 1, 0))
    server.script = respond(answer, 200, f"Inference-Header-Content-Length: {length}")
    body, length = pack("inputs", "BYTES", [2, 1], b"\1\0\0\0a\1\0\0\0b")
    headers = {"inference-header-content-length": length, "x-request-id": "r"}
    model = {"url": server.url, "response": {"score": "outputs[0].data", "classes": ["no", "yes"]}}
    (tmp_path / "ledger.db").mkdir()
    with running(build_relay(tmp_path, server.url, parameters={"server": model})) as relay:
        assert relay.client.post(f"{BASE}/predict", content=body, headers=headers).content == answer
        eventually(lambda: relay.metric("sluice_ledger_ship_errors"), within=20)
        (tmp_path / "ledger.db").rmdir()
        eventually(lambda: read_predictions(relay, "r"), within=20)
    assert [one.prediction for one in read_predictions(relay, "r")] == ["yes", "no"]
