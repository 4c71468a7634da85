"""Single requests, the receivers file, and test notifications."""

import base64
import json
import runpy
import sys
from datetime import UTC, datetime

import pytest
import sluice
import yaml
from sluice_cli.main import app
from sluice_core.api.status import NotificationStatus
from sluice_core.errors import SpecError
from sluice_operator.notifications.receivers import Receiver, ReceiversFile
from sluice_operator.notifications.send import send
from standardwebhooks import Webhook, WebhookVerificationError
from support.messages import assert_message, raises
from support.servers.receiver import run_endpoint
from typer.testing import CliRunner

OLD, NEW, OTHER = (f"whsec_{base64.b64encode(b * 32).decode()}" for b in (b"o", b"n", b"x"))
EVENT = NotificationStatus(id="msg_1", type="rolled_back", time=datetime(2026, 1, 1, tzinfo=UTC))


@pytest.fixture
def hook():
    with run_endpoint() as endpoint:
        yield endpoint


@pytest.fixture
def post(hook, tmp_path):
    def post(event=EVENT, timeout_seconds=60, **fields):
        given = {"name": "hook", "url": hook.origin, "signingKey": NEW} | fields
        receiver = Receiver.model_validate(given)
        return send(receiver, tmp_path, ("shop", "churn"), event, timeout_seconds)

    return post


@pytest.fixture
def file(hook, tmp_path):
    receivers = [
        {"name": "audit", "url": hook.origin, "signingKey": NEW, "events": ["promoted"]},
        {"name": "chat", "url": {"file": "missing"}, "format": "Slack"},
    ]
    (tmp_path / "receivers.yaml").write_text(yaml.safe_dump({"receivers": receivers}))
    return tmp_path / "receivers.yaml"


def test_secrets_come_from_files_and_variables_and_keys_rotate(post, hook, tmp_path, monkeypatch):
    (tmp_path / "keys").write_text(f"{NEW}\n{OLD}\n")
    monkeypatch.setenv("HOOK_URL", f"{hook.origin}/path?token=1")
    post(url={"env": "HOOK_URL"}, signingKey={"file": "keys"}, headers={"Authorization": "Key a"})
    (request,) = hook.requests
    assert (request.path, request.headers["authorization"]) == ("/path?token=1", "Key a")
    for key in (OLD, NEW):
        assert Webhook(key).verify(request.body, request.headers)["id"] == "msg_1"
    with pytest.raises(WebhookVerificationError):
        Webhook(OTHER).verify(request.body, request.headers)


def test_user_text_in_a_slack_message_is_escaped_plain_text(post, hook):
    text = "<!channel> @here *now* <https://a.invalid|docs> " + "&" * 900
    post(EVENT.model_copy(update={"message": text, "model": "<@U1>/1"}), format="Slack")
    body = hook.requests[0].json
    assert body["text"] == "shop/churn: model rolled back"
    _, message, summary = texts = [block["text"] for block in body["blocks"]]
    assert {(one["type"], one["emoji"]) for one in texts} == {("plain_text", False)}
    assert message["text"].startswith("&lt;!channel&gt; @here *now* &lt;https://a.invalid|docs&gt;")
    assert message["text"].endswith("&amp;")
    assert len(message["text"]) <= 3000
    assert summary["text"] == "Model: &lt;@U1&gt;/1"


def test_a_redirect_is_not_followed(post, hook):
    hook.status, hook.headers = 307, {"Location": "/elsewhere"}
    assert_message(post().error, "307")
    assert len(hook.requests) == 1


def test_a_hanging_request_times_out(post, hook):
    hook.is_responding.clear()
    assert post(timeout_seconds=0.05).error == "no response within 0.05 s"


def test_a_tls_error_does_not_name_the_host(post, hook):
    assert_message(post(url=hook.origin.replace("http:", "https:")).error, "TLS handshake")


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("7", 7), ("9" * 400, 3600), ("Fri, 01 Jan 2100 00:00:00 GMT", 3600), ("soon", 0), ("²", 0)],
    ids=["seconds", "huge", "date", "text", "superscript"],
)
def test_retry_after_is_parsed_and_limited(post, hook, header, seconds):
    hook.status, hook.headers = 503, {"Retry-After": header}
    assert post().retry_after_seconds == seconds


@pytest.mark.parametrize(
    "fields",
    [
        {"url": "s3cret"},
        {"url": "ftp://127.0.0.1/s3cret"},
        {"url": "http://127.0.0.1:s3cret"},
        {"url": {"env": "UNSET_HOOK_URL"}},
        {"url": {"file": "s3cret"}},
        {"signingKey": "s3cret"},
        {"signingKey": "whsec_s3cret"},
        {"headers": {"Authorization": "s3cret\nHost: x"}},
    ],
)
def test_an_invalid_secret_is_reported_without_its_value(post, hook, fields):
    error = post(**fields).error
    assert_message(error, *fields)
    assert ("s3cret" in error, hook.requests) == (False, [])


@pytest.mark.parametrize(
    "text",
    [
        "receivers: [{name: a, url: s3cret}]",
        "receivers: [{name: a, format: Slack}]",
        "receivers: [{name: a, url: s3cret, format: s3cret}]",
        "receivers: [{name: a, url: s3cret, format: Slack, event: []}]",
        "receivers: [{name: a, url: s3cret, format: Slack, events: [rollback]}]",
        "receivers: [{name: a, url: {file: a, env: B}}]",
        "receivers: [{name: a, url: a, format: Slack, http://127.0.0.1/s3cret}]",
        "receivers: [&a {name: a, url: s3cret, format: Slack}, *a]",
        "receivers: [{name: a, url: *s3cret}]",
        "s3cret",
        "receivers: !!bool s3cret",
        "receivers: [{2026-01-01: s3cret}]",
    ],
)
def test_an_invalid_file_is_reported_without_its_values(tmp_path, text):
    with raises(SpecError, "InvalidReceiversFile") as caught:
        ReceiversFile(tmp_path / "receivers.yaml").parse(text)
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize("key", ["url", "s3cret"])
def test_a_repeated_key_is_refused_by_its_line(tmp_path, key):
    text = f"receivers:\n- name: a\n  format: Slack\n  {key}: s3cret\n  {key}: s3cret\n"
    with pytest.raises(SpecError, match=r"line 5.*already set on line 4") as caught:
        ReceiversFile(tmp_path / "receivers.yaml").parse(text)
    assert "s3cret" not in str(caught.value)


def test_the_command_tests_every_receiver_and_fails_if_one_does(file, hook):
    done = CliRunner().invoke(app, ["notifications", "test", "-f", str(file), "-o", "json"])
    assert done.exit_code == 1
    results = [
        (one["receiver"], one["delivered"], one["status"]) for one in json.loads(done.stdout)
    ]
    assert results == [("audit", True, 200), ("chat", False, None)]
    (request,) = hook.requests
    assert Webhook(NEW).verify(request.body, request.headers)["type"] == "dev.sluice.rollout.test"


def test_the_client_tests_the_receivers_of_its_state_directory(file):
    client = sluice.Client(home=file.parent)
    assert [one.delivered for one in client.test_notifications("audit")] == [True]
    with raises(sluice.SluiceError, "UnknownReceiver", "audit, chat"):
        client.test_notifications("adit")
    file.unlink()
    with raises(sluice.SluiceError, "NoReceivers"):
        client.test_notifications()


def test_the_operator_module_tests_the_mounted_receivers(file, monkeypatch, capsys):
    monkeypatch.setenv("SLUICE_RECEIVERS_FILE", str(file))
    monkeypatch.setattr(sys, "argv", ["notifications", "audit"])
    with pytest.raises(SystemExit) as ended:
        runpy.run_module("sluice_operator.notifications", run_name="__main__")
    assert (bool(ended.value.code), capsys.readouterr().out) == (False, "audit: delivered\n")
