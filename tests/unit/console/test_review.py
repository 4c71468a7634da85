"""The review screen, in the console and as the page of `sluice review label`."""

import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from sluice.services.installation.target import Target
from sluice.services.review.labelling import Labeller, Question, identify_row
from sluice.services.review.queue import ReviewQueue
from sluice_console.server import serve_labelling
from sluice_ledger.monitoring import MAX_WAITING_REVIEWS, ReviewReason
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_operator.local_mode.home import Home
from support.console.client import ConsoleClient, Html, open_console
from support.ledger.review_rows import IDS, INPUTS, enqueue, fill, read_labels, review_row
from support.local.simulated import wanted

PAGE = "/deployments/default/loans/review"
USER, OTHER = "reviewer@example.com", "other@example.com"


def locate(request_id: str, page: str = PAGE) -> str:
    return f"{page}?row={identify_row(review_row(request_id, {}, row=2))}"


@pytest.fixture
def ledger(tmp_path, request):
    home = Home(root=tmp_path)
    home.create()
    home.apply(wanted("1", name="loans"))
    with closing(open_ledger(home.ledger_url)) as opened:
        fill(opened, getattr(request, "param", ("0", "1")))
        yield opened


@pytest.fixture
def console(ledger, tmp_path, monkeypatch):
    monkeypatch.setenv("SLUICE_ACTOR", USER)
    with open_console(Target(home=tmp_path)) as client:
        yield client


def test_each_row_is_shown_once_and_a_skipped_row_stays(ledger, console):
    page = console.read(PAGE)
    assert page["progress"] == "3 waiting · 0 labelled, 0 by you"
    skipped = page.forms["label"][1]["row"]
    page = console.read(f"{PAGE}?after={skipped}")
    for _ in range(2):
        page = Html(console.submit(page, "label", label="1"))
    assert page["progress"] == "1 waiting · 2 labelled, 2 by you"
    assert "end of the queue" in page["end"]
    assert list(read_labels(ledger).values()) == [("1", USER)] * 2

    last = console.read(PAGE)
    assert last.forms["label"][1]["row"] == skipped
    console.submit(last, "label", label="0")
    assert "No more rows" in console.read(PAGE)["end"]
    enqueue(ledger, [review_row("later", INPUTS, revision="loans-1.batch")])
    assert 'value="0" data-key="0"' in console.get(PAGE).text


def test_two_users_start_with_different_rows(ledger):
    enqueue(ledger, [review_row(f"more-{one}", INPUTS) for one in range(50)])
    labellers = (Labeller(ReviewQueue(ledger), "loans", one) for one in (USER, OTHER))
    assert len({one.find_position().question.key for one in labellers}) == 2


def test_the_page_does_not_depend_on_the_prediction_until_it_is_requested(tmp_path):
    pages = []
    for prediction, confidence, reason in (("0", 0.51, "unsure"), ("1", 0.99, "random")):
        rows = [
            review_row(
                one,
                {},
                prediction=prediction,
                confidence=confidence,
                reason=ReviewReason(reason),
                at=1.0,
            )
            for one in sorted("abcde", reverse=prediction == "1")
        ]
        with closing(open_ledger(sqlite_url(tmp_path / f"{prediction}.db"))) as ledger:
            enqueue(ledger, rows)
            with (
                serve_labelling(ReviewQueue(ledger), "loans", USER, 0, print) as address,
                ConsoleClient(follow_redirects=True, trust_env=False, timeout=60) as client,
            ):
                response = client.get(address)
                hidden = Html(response).forms["label"][1]
                pages.append(response.text.replace(hidden["csrf"], ""))
                shown = client.read(f"{response.url}?row={hidden['row']}&prediction=1")
        assert f"predicted {prediction} with {confidence:.0%}" in shown["prediction"]
    assert pages[0] == pages[1]


def test_a_repeated_form_is_harmless_and_only_the_own_label_is_corrected(ledger, console):
    first = console.read(locate(IDS[0]))
    assert "Saved" in Html(console.submit(first, "label", label="1"))["notice"]
    assert "already has" in Html(console.submit(first, "label", label="1"))["notice"]
    again = console.read(locate(IDS[0]))
    assert again["given"] == "You chose 1. You can change it."
    for _ in range(2):
        assert console.submit(again, "label", label="0").status_code == 200
    assert console.submit(first, "label", label="1").status_code == 409
    assert read_labels(ledger) == {IDS[0]: ("0", USER)}


@pytest.mark.parametrize("replaces", ["", "0"])
def test_the_label_of_another_user_is_kept_and_reported(ledger, console, replaces):
    page = console.read(locate(IDS[1]))
    ledger.take_labels([Label(request_id=IDS[1], row=2, label="0", at=1.0, by=OTHER)])
    response = console.submit(page, "label", label="1", replaces=replaces, by=OTHER)
    shown = Html(response)
    assert (response.status_code, shown["given"]) == (409, f"{OTHER} chose 0.")
    assert "“1” was not saved" in shown["refusal"]
    assert "label" not in shown.forms
    assert read_labels(ledger) == {IDS[1]: ("0", OTHER)}


@pytest.mark.parametrize(
    ("fields", "status", "words"),
    [
        ({"label": "maybe"}, 400, "'maybe' is not a class"),
        ({"label": " "}, 400, "no label to save"),
        ({"label": "1", "row": "unknown"}, 409, "no longer in the queue"),
        ({"label": "1", "csrf": ""}, 403, "expired"),
    ],
)
def test_an_invalid_form_stores_nothing(ledger, console, fields, status, words):
    response = console.submit(console.read(PAGE), "label", **fields)
    assert (response.status_code, read_labels(ledger)) == (status, {})
    assert words in Html(response)["content"]


@pytest.mark.parametrize("ledger", [()], indirect=True)
def test_a_number_is_typed_and_invalid_text_is_kept(ledger, console):
    page = console.read(locate(IDS[0]))
    assert 'name="label" value="12 kg"' in console.submit(page, "label", label="12 kg").text
    console.submit(page, "label", label="12,5")
    assert read_labels(ledger) == {IDS[0]: ("12.5", USER)}


def test_a_row_that_was_evicted_while_it_was_shown_keeps_its_label_and_inputs(ledger, console):
    page = console.read(locate(IDS[0]))
    ledger.append_reviews([review_row(f"r{n}", {}) for n in range(MAX_WAITING_REVIEWS)])
    assert "no longer in the queue" in console.read(locate(IDS[0]))["end"]
    console.submit(page, "label", label="1")
    assert "=SUM(A1)" in console.read(locate(IDS[0]))["inputs"]
    assert read_labels(ledger) == {IDS[0]: ("1", USER)}


def test_values_are_shown_as_text(console):
    text = console.get(locate(IDS[2])).text
    assert all(f"&lt;{tag}&gt;" in text for tag in ("script", "u", "i"))
    assert not any(markup in text for markup in ("<script>", "<u>", "<i>ä"))


def test_a_label_that_the_ledger_cannot_store_is_reported(ledger, console, tmp_path):
    page = console.read(PAGE)
    ledger.close()
    (tmp_path / "ledger.db").write_text("not a database, so the ledger is unavailable")
    response = console.submit(page, "label", label="1")
    assert response.status_code >= 500
    assert "“1” was not saved" in Html(response)["refusal"]
    assert "unavailable" in console.read(PAGE)
    console.read("/deployments/default/other/review", 404)


@pytest.mark.parametrize(
    ("classes", "keys"),
    [(("1", "0"), "10"), (("no", "yes"), "12"), (("1", "10"), "ab"), (tuple("abcdefghij"), "")],
)
def test_a_digit_never_selects_another_number(classes, keys):
    question = Question(row=review_row("a", {}), target="late", classes=classes)
    assert "".join(question.shortcuts.values()) == keys


@pytest.mark.integration
def test_the_command_serves_only_this_page_at_its_own_address(ledger, tmp_path):
    url = sqlite_url(tmp_path / "ledger.db")
    command = [Path(sys.executable).with_name("sluice"), "review", "label", "loans"]
    command += ["--by", OTHER, "--port", "0", "--ledger", url]
    with ExitStack() as resources:
        # A background job ignores SIGINT, and its children would inherit that.
        inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
        resources.callback(signal.signal, signal.SIGINT, inherited)
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=tmp_path)
        resources.enter_context(process)
        resources.callback(process.kill)
        count, _, rest = process.stdout.readline().partition(" to label; open ")
        base, _, secret = rest.split()[0].partition("/?")
        client = ConsoleClient(base_url=base, follow_redirects=True, trust_env=False, timeout=60)
        resources.callback(client.close)
        for method in ("GET", "POST"):
            assert client.request(method, "/?token=wrong").status_code == 401
        client.get(f"/?{secret}")
        page = client.read(locate(IDS[0], "/"))
        form = page.forms["label"][1] | {"label": "1"}
        for headers in ({"host": "other.example"}, {"origin": "null"}):
            assert client.get("/", headers=headers).status_code == 403
            assert client.post("/", headers=headers, data=form).status_code == 403
        assert (count, read_labels(ledger)) == ("3 rows", {})
        client.read("/audit", 404)
        client.submit(page, "label", label="1")
        process.send_signal(signal.SIGINT)
        assert process.stdout.read() == "1 label submitted\n"
    assert read_labels(ledger) == {IDS[0]: ("1", OTHER)}
