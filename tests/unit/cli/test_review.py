"""`sluice review` on a real ledger: list, spreadsheet and Label Studio."""

import csv
import json
from contextlib import closing
from functools import partial
from xml.etree import ElementTree as ET

import pytest
from sluice.services.review.label_studio import build_config
from sluice.services.review.packed_row import unpack_row
from sluice_ledger.monitoring import MAX_WAITING_REVIEWS
from sluice_ledger.records import Label
from sluice_ledger.url import open_ledger, sqlite_url
from support.cli.command_line import sluice
from support.cli.printed import assert_error, assert_line, find_numbers
from support.file_size_limit import limit_file_size
from support.ledger.outcomes import arm_outcomes
from support.ledger.review_rows import IDS, INPUTS, enqueue, fill, read_labels, review_row
from support.ledger.rollout_reviews import predict, request
from support.ledger.rows import truth
from support.ledger.service import service, token_of
from support.ledger.world import shared_postgres
from support.messages import assert_message


@pytest.fixture
def ledger(tmp_path, request):
    (tmp_path / ".sluice").mkdir()
    with closing(open_ledger(sqlite_url(tmp_path / ".sluice" / "ledger.db"))) as opened:
        fill(opened, getattr(request, "param", ("0", "1")))
        yield opened


@pytest.fixture
def review(tmp_path):
    return partial(sluice, tmp_path, "review")


def edit(file, *changes):
    """Fill in cells, save with semicolons in cp1252, and return the original lines."""
    with file.open(encoding="utf-8-sig", newline="") as opened:
        lines = list(csv.DictReader(opened))
    with file.open("w", encoding="cp1252", newline="") as opened:
        writer = csv.DictWriter(opened, lines[0], delimiter=";")
        writer.writeheader()
        for line, change in zip(lines, changes, strict=False):
            writer.writerow(line | {"request": "1,23457E+17"} | change)
    return lines


def test_the_list_has_the_newest_rows_and_counts_all(ledger, review):
    assert IDS[2] in review("list", "loans").stdout
    listed = json.loads(review("list", "loans", "--limit", "1", "-o", "json").stdout)
    assert listed["reasons"] == {"unsure": 3}
    assert [(one["request_id"], one["inputs"]) for one in listed["rows"]] == [(IDS[0], INPUTS)]
    assert "monitor: {review: {}}" in review("list", "other").stdout
    assert_error(review("list", "loans", "--home", "elsewhere").stderr, "LedgerNotFound")


def test_labels_are_imported_from_a_spreadsheet_and_count_for_gates(ledger, review, tmp_path):
    review("export", "loans", "q.csv")
    lines = edit(tmp_path / "q.csv", {"label": "WAHR"}, {"label": "0", "by": "bo"}, {})
    assert not [cell for line in lines for cell in line.values() if cell.startswith("=")]
    assert_error(review("export", "loans", "q.csv").stderr, "FileExists", "q.csv")
    done = review("import", "q.csv", "--by", "ann")
    assert (find_numbers(done.stdout), done.returncode) == ([2], 0)
    assert_message(done.stdout)
    assert find_numbers(done.stderr) == [1, 3]
    assert_message(done.stderr)
    assert_message(review("import", "q.csv").stdout, 0)
    assert read_labels(ledger) == {IDS[0]: ("1", "ann"), IDS[1]: ("0", "bo")}
    counted = arm_outcomes(ledger, "loans", "loans-1", 0)
    assert (counted.total, counted.wrong) == (2, 1)
    assert "ann" in review("list", "loans", "--labelled").stdout


@pytest.mark.parametrize(
    ("change", "error", "taken"),
    [
        ({"label": "maybe"}, ("RecordsRejected", "q.csv:2", "'maybe'"), 1),
        ({"label": "1", "sluice_row": "eJwr"}, ("InvalidRowReference", "q.csv:2", "sluice_row"), 0),
    ],
)
def test_an_invalid_line_is_reported(ledger, tmp_path, change, error, taken):
    sluice(tmp_path, "review", "export", "loans", "q.csv")
    edit(tmp_path / "q.csv", change, {"label": "1"})
    done = sluice(tmp_path, "review", "import", "q.csv")
    assert_error(done.stderr, *error)
    assert (done.returncode, len(read_labels(ledger))) == (1, taken)


def test_an_earlier_label_is_replaced_only_on_request(ledger, review, tmp_path):
    review("export", "loans", "q.csv")
    ledger.take_labels([Label(request_id=IDS[0], row=2, label="0", at=1.0, by="bo")])
    edit(tmp_path / "q.csv", {"label": "1", "by": "ann"})
    assert review("import", "q.csv", "--exit-code").returncode == 2
    review("import", "q.csv", "--correct")
    assert read_labels(ledger) == {IDS[0]: ("1", "ann")}


@pytest.mark.integration
def test_a_reviewer_of_the_service_labels_a_row_that_has_left_the_queue(review, tmp_path):
    with service(shared_postgres().database(), tmp_path) as address, address.ledger() as ledger:
        fill(ledger)
        remote = partial(review, SLUICE_LEDGER_TOKEN=token_of("reviewer"))
        for file in ("q.csv", "q.json"):
            assert not remote("export", "loans", file, "--ledger", address.url).stderr
        ledger.append_reviews([review_row(f"r{n}", {}) for n in range(MAX_WAITING_REVIEWS)])
        edit(tmp_path / "q.csv", {"label": "1", "by": "ann"})
        assert not remote("import", "q.csv", "--ledger", address.url).stderr
        (row,) = ledger.read_reviews("loans", 0, labelled=True).rows
    assert (json.loads(row.inputs), row.labelled_by) == (INPUTS, "ann")


def annotate(label, who=7, **more):
    result = {"from_name": "label", "type": "choices", "value": {"choices": [label]}}
    return {"completed_by": who, "result": [result], **more}


def test_label_studio_imports_only_undisputed_labels(ledger, review, tmp_path):
    review("export", "loans", "q.json")
    assert (tmp_path / "q.xml").read_text() == build_config(("0", "1"))
    assert_error(review("import", "q.json").stderr, "NoLabels", 3)
    tasks = json.loads((tmp_path / "q.json").read_text())
    assert tasks[0]["predictions"][0]["result"][0]["value"] == {"choices": ["1"]}
    tasks[0]["annotations"] = [annotate("1", was_cancelled=True), annotate("0", {"email": "a@b.c"})]
    tasks[1]["annotations"] = [annotate("1", 8), annotate("0", ground_truth=True)]
    tasks[2]["annotations"] = [annotate("1", 8), annotate("0")]
    (tmp_path / "done.json").write_text(json.dumps(tasks))
    done = review("import", "done.json", "--exit-code")
    assert_line(done.stderr, "done.json", " 3")
    assert done.returncode == 2
    assert read_labels(ledger) == {IDS[0]: ("0", "a@b.c"), IDS[1]: ("0", "label-studio-user-7")}


@pytest.mark.parametrize("ledger", [()], indirect=True)
def test_numbers_are_imported_from_json_min(ledger, review, tmp_path):
    review("export", "loans", "q.json")
    assert "<TextArea" in (tmp_path / "q.xml").read_text()
    tasks = [task["data"] for task in json.loads((tmp_path / "q.json").read_text())]
    tasks[0] |= {"label": "12,5", "annotator": 1}
    tasks[1] |= {"label": [{"number": 0}], "annotator": "a@b.c"}
    (tmp_path / "done.json").write_text(json.dumps(tasks))
    review("import", "done.json", "--by", "ann")
    assert read_labels(ledger) == {IDS[0]: ("12.5", "ann"), IDS[1]: ("0", "a@b.c")}


@pytest.mark.parametrize("text", ["", "[1]", '[{"data": {}}]', '[{"sluice_row": 3}]', "[{"])
def test_other_json_is_refused(review, tmp_path, text):
    (tmp_path / "q.json").write_text(text)
    said = review("import", "q.json").stderr
    assert_error(said, "InvalidLabelStudioExport", "JSON-MIN", mask=[r"\(.*\)(?=;)"])


def test_classes_are_escaped_in_the_labelling_configuration():
    classes = ['<=50K & "more"', "$cheap"]
    choices = ET.fromstring(build_config(classes)).iter("Choice")
    assert [one.get("alias", one.get("value")) for one in choices] == classes


@pytest.mark.parametrize("name", ["q.csv", "q.json"])
def test_an_export_that_fills_the_disk_leaves_no_partial_file(ledger, review, tmp_path, name):
    enqueue(ledger, [review_row(f"r{n}", {"text": "x" * 9000}) for n in range(50)])
    with limit_file_size(300_000):
        done = review("export", "loans", name)
    assert f"{name}: File too large" in done.stderr
    assert not list(tmp_path.glob(f"*{name}*"))
    assert 53 in find_numbers(review("export", "loans", name).stdout)


def test_the_rows_of_a_rollout_keep_their_order_and_reveal_no_prediction(ledger, review, tmp_path):
    predict(ledger)
    request(ledger)
    assert "`recording: {}`" in review("export", "churn", "q.csv").stdout
    review("export", "churn", "q.json")
    listed = json.loads(review("list", "churn", "-o", "json").stdout)["rows"]
    tasks = json.loads((tmp_path / "q.json").read_text())
    lines = edit(tmp_path / "q.csv", {"label": "1"}, {"label": "0"})
    assert [one["request"] for one in lines] == [one["request_id"] for one in listed]
    assert not any(one["prediction"] or one["confidence"] for one in (*lines, *listed))
    assert not any(unpack_row(one["sluice_row"], "").prediction for one in lines)
    assert [one["predictions"] for one in tasks] == [[]] * 10
    review("import", "q.csv", "--by", "ann")
    assert "about 8 more labels" in review("list", "churn").stdout


def test_the_queue_explains_why_it_lists_rows_with_uploaded_labels(ledger, review):
    predict(ledger)
    ledger.append_labels(truth(f"r{n}", "0") for n in range(200))
    request(ledger)
    for words in (("list", "churn"), ("export", "churn", "q.csv")):
        assert "uploaded label" in " ".join(review(*words).stdout.split())


@pytest.mark.integration
def test_only_a_reviewer_of_the_service_reads_the_rows_of_a_rollout(review, tmp_path):
    with service(shared_postgres().database(), tmp_path) as address, address.ledger() as ledger:
        predict(ledger)
        with address.ledger("operator") as operator:
            request(operator)
        ran = {
            who: review("list", "churn", "--ledger", address.url, SLUICE_LEDGER_TOKEN=token_of(who))
            for who in ("reviewer", "operator")
        }
    assert "about 10 more labels" in ran["reviewer"].stdout
    assert "rollout-queue" in ran["operator"].stderr
