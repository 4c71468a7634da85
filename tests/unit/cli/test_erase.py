"""`sluice erase` and its Python API, on a local installation."""

import io
import json
import shutil
import sys

import pytest
import sluice as api
from sluice.services.erasure.procedure import reapply_if_restored
from sluice.services.erasure.receipt import Erasure, hide_subjects
from sluice.services.installation.target import Target
from sluice_components.erasures import load_erasures
from sluice_ledger.audit import AuditQuery, list_entries
from sluice_ledger.batch import digest_user, join_subjects
from sluice_ledger.erasure import ErasureList
from sluice_ledger.spool import Spool
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.command_line import sluice
from support.features.projects import write_project
from support.ledger.inputs import record_inputs
from support.ledger.rows import answered, queued, truth

ANN, BOB = "ann@example.com", "bob@example.com"


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """A state directory with one labelled request of each of four users."""
    monkeypatch.chdir(folder := write_project(tmp_path / "shop"))
    users = (ANN, BOB, "1", "2")
    with open_ledger(folder) as ledger:
        ledger.append_predictions(answered(f"of-{one}", subject=digest_user(one)) for one in users)
        ledger.append_labels(truth(f"of-{one}") for one in users)
    return folder


def open_ledger(folder):
    return SqliteLedger(folder / ".sluice" / "ledger.db")


def list_users(folder):
    with open_ledger(folder) as ledger:
        return [one.request_id[3:] for one in ledger.read_predictions("churn", 0).predictions]


def list_customers():
    client = api.Client()
    return [
        one for one in (1, 2) if client.get_features({"customer": one}, view="spending")[0].found
    ]


def erase(folder, *words, code=0):
    done = sluice(folder, "erase", *words, "-o", "json")
    assert done.returncode == code, done.stderr
    receipt = json.loads(done.stdout)
    return receipt | {one["name"]: one for one in receipt.get("stores", ())}


def type_in(monkeypatch, text, *, is_terminal=False):
    stream = io.TextIOWrapper(io.BytesIO(text.encode()))
    stream.isatty = lambda: is_terminal
    monkeypatch.setattr(sys, "stdin", stream)


def test_one_command_leaves_no_trace_and_is_recorded_without_the_subject(shop):
    spool = Spool(shop / ".sluice" / "spool")
    for name in ("damaged", "waiting"):
        spool.write(answered(f"{name}-{one}", subject=digest_user(one)) for one in (ANN, BOB))
        spool.seal()
    spool.quarantine(spool.segments()[0])
    with open_ledger(shop) as server:
        server.append_reviews([queued(f"waiting-{ANN}", inputs=json.dumps({"email": ANN}))])
        record_inputs(server, "churn", {"email": [ANN, BOB]}, ids=[f"waiting-{ANN}", "other"])

        receipt = erase(shop, ANN, "stranger", "--yes")

        content = b"".join(one.read_bytes() for one in shop.parent.rglob("*") if one.is_file())
        (entry,) = list_entries(server, AuditQuery(kinds=("erasure",)))
    assert (receipt["status"], receipt["subjects"], receipt["unknown"]) == ("Complete", 2, [1])
    counts = {"requests": 2, "predictions": 2, "labels": 1, "reviews": 1, "visits": 1}
    counts["recorded_inputs"] = 1
    assert (receipt["ledger"]["counts"], entry.data["removed"]["ledger"]) == (counts, counts)
    assert receipt["spool"]["counts"] == {"quarantined_lines": 1}
    traces = [text.encode() in content for one in (ANN, BOB) for text in (one, digest_user(one))]
    assert traces == [False, False, True, True]
    assert entry.id == receipt["id"]
    assert sluice(shop, "audit", "verify").returncode == 0


def test_nothing_is_erased_without_a_confirmation(shop, monkeypatch):
    type_in(monkeypatch, "")
    assert "pass --yes" in sluice(shop, "erase", ANN).stderr
    assert erase(shop, ANN, "--dry-run")["ledger"]["counts"]["predictions"] == 1
    type_in(monkeypatch, "n\n", is_terminal=True)
    assert "predictions: 1" in sluice(shop, "erase", ANN).stderr
    assert (ANN in list_users(shop), bool(load_erasures(shop))) == (True, False)

    type_in(monkeypatch, "y\n", is_terminal=True)
    assert "Erased 1 subject\n" in sluice(shop, "erase", ANN).stdout
    assert ANN in load_erasures(shop)


def test_subjects_come_from_a_file_or_standard_input(shop, monkeypatch):
    others = "".join(f"person-{number}\r\n" for number in range(250))
    (shop / "people.txt").write_text(f"\ufeff{ANN}\r\n\r\n{others} 1 ")
    assert erase(shop, "-f", "people.txt", "--yes")["unknown"] == list(range(1, 251))
    type_in(monkeypatch, f"{BOB}\n")
    erase(shop, "-f", "-", "--yes")
    assert list_users(shop) == ["2"]


@pytest.mark.parametrize(
    ("name", "content", "options"),
    [
        ("unicode.txt", f'"{ANN}"\r\n1\t\r\n'.encode("utf-16"), ["--encoding", "utf-16"]),
        ("people.csv", f'\ufeff"{ANN}";;\r\n;;\r\n1\xa0;;\r\n'.encode(), []),
    ],
)
def test_a_file_from_a_spreadsheet_is_read(shop, name, content, options):
    (shop / name).write_bytes(content)
    assert erase(shop, "-f", name, *options, "--yes")["unknown"] == []
    assert list_users(shop) == [BOB, "2"]


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"1\r\n2;Bob\r\n", "line 2 of people.csv has several columns"),
        (
            b"1\r\n1.23457E+11\r\n",
            "line 2 of people.csv is a number that a spreadsheet has rounded",
        ),
        (b"PK\x03\x04", "is a workbook"),
        ("Zoë".encode("cp1252"), "is not utf-8"),
        ("1\r\n".encode("utf-16"), "--encoding utf-16"),
        ("1\r\n2\r\n".encode("utf-16-le"), "control character"),
    ],
)
def test_a_file_that_would_be_misread_erases_nothing(shop, content, expected):
    (shop / "people.csv").write_bytes(content)
    assert expected in sluice(shop, "erase", "-f", "people.csv", "--yes").stderr
    assert len(list_users(shop)) == 4


def test_a_skipped_store_makes_the_receipt_partial(shop):
    receipt = erase(shop, ANN, "--yes", "--skip-features")
    with open_ledger(shop) as ledger:
        (entry,) = list_entries(ledger, AuditQuery(kinds=("erasure",)))
    assert (receipt["status"], entry.data["partial"]) == ("Partial", ["online store"])
    assert "Erased 1 of 2 subjects" in sluice(shop, "erase", BOB, "stranger", "--yes").stdout


def test_the_errors_in_a_receipt_quote_no_subject(shop):
    (shop / f"{ANN}.db").mkdir()
    receipt = erase(shop, ANN, "--yes", "--store", f"sqlite:///{ANN}.db", code=1)
    assert "<subject>.db" in receipt["online store"]["problem"]
    assert ANN not in json.dumps(receipt)

    text = "127.0.0.1:61: key (1)=(Ann%40example.com), row 1."
    named = Erasure(target=Target(), subjects=["1", ANN])
    assert hide_subjects(text, named) == "127.0.0.1:61: key (<subject>)=(<subject>), row <subject>."
    listed = Erasure(target=Target(), erasures=ErasureList.of([ANN]))
    assert hide_subjects(f"no '{ANN}'.", listed) == "no '<subject>'."


def test_an_interrupted_erasure_is_recorded_as_incomplete(shop, monkeypatch):
    def interrupt(_):
        raise KeyboardInterrupt

    monkeypatch.setattr("sluice.services.erasure.procedure.copy_list", interrupt)
    assert "run it again" in sluice(shop, "erase", ANN, "--yes").stderr
    with open_ledger(shop) as ledger:
        (entry,) = list_entries(ledger, AuditQuery(kinds=("erasure",)))
    assert (entry.data["status"], entry.data["removed"]["ledger"]["labels"]) == ("Incomplete", 1)


def test_an_unknown_subject_is_told_from_one_that_was_already_erased(shop):
    assert erase(shop, "stranger", "--yes")["status"] == "NotFound"
    erase(shop, ANN, "--yes")
    again = erase(shop, ANN, "--yes")
    assert (again["status"], again["ledger"]["counts"]) == ("Complete", {})


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ((), "no subjects"),
        ((ANN, " "), "subject 2 is invalid"),
        (("-f", "missing.txt"), "missing.txt"),
        ((ANN, "--home", "elsewhere"), "add -n NAMESPACE"),
        ((ANN, "--reapply"), "takes no subjects"),
        (("--reapply",), "erasure list is empty"),
    ],
)
def test_bad_input_erases_nothing(shop, words, expected):
    done = sluice(shop, "erase", *words, "--yes")
    assert done.returncode
    assert expected in done.stderr
    assert len(list_users(shop)) == 4


def test_an_unavailable_store_makes_the_receipt_incomplete_until_a_second_run(shop):
    (store := shop / ".sluice" / "features.db").mkdir()
    receipt = erase(shop, ANN, "--yes", code=1)
    assert (receipt["status"], receipt["ledger"]["counts"]["labels"]) == ("Incomplete", 1)
    assert "unavailable" in receipt["online store"]["problem"]
    store.rmdir()
    assert erase(shop, ANN, "--yes")["status"] == "Complete"


@pytest.mark.slow
def test_features_stay_erased_after_a_restore_and_in_a_new_store_until_an_undo(shop):
    client, home = api.Client(), shop / ".sluice"
    client.fill_features()
    shutil.copytree(home, shop / "backup")
    assert "pass --key" in erase(shop, "1", "--yes", code=1)["online store"]["problem"]
    assert (
        "the keys are" in erase(shop, "1", "-y", "--key", "id", code=1)["online store"]["problem"]
    )
    assert list_customers() == [1, 2]
    assert client.erase(1, keys="customer").status == "Complete"
    assert list_customers() == [2]

    shutil.rmtree(home)
    shutil.copytree(shop / "backup", home)
    assert "1" in load_erasures(shop)
    reapply_if_restored(home, shop / "build")
    assert (list_users(shop), list_customers()) == ([ANN, BOB, "2"], [2])
    (home / "features.db").unlink()
    client.fill_features()
    assert (list_customers(), client.reapply_erasures().status) == ([2], "Complete")

    assert client.undo_erasure([1, 5]) == 1
    client.fill_features()
    assert erase(shop, "2", "--yes")["online store"]["counts"] == {"entities": 1}
    assert (list_customers(), "1" in load_erasures(shop)) == ([1], False)


def test_a_damaged_copy_of_the_list_is_reported(shop):
    erase(shop, ANN, "--yes", "--list", "kept")
    (file,) = (shop / "kept" / "erasures").iterdir()
    file.write_text("{")
    done = sluice(shop, "erase", "--reapply", SLUICE_ERASURE_LIST="kept")
    assert f"{file.name} is not a valid part" in done.stderr


def test_a_quarantined_line_about_two_people_is_erased_by_either(shop):
    (spool := shop / ".sluice" / "spool").mkdir()
    both = join_subjects(digest_user(BOB), digest_user(ANN))
    (spool / "one.damaged").write_text(f'{{"row_subject":"{both}"}}\n')

    assert erase(shop, ANN, "--yes")["spool"]["counts"] == {"quarantined_lines": 1}


def test_an_id_that_differs_only_in_leading_zeros_is_reported_and_kept(shop):
    with open_ledger(shop) as ledger:
        ledger.append_predictions([answered("of-007", subject=digest_user("007"))])
    for subject, length in (("7", 3), ("01", 1)):
        receipt = erase(shop, subject, "--yes")
        assert receipt["status"] == "Partial"
        assert f"length {length} differs from subject 1" in receipt["ledger"]["gaps"][0]
    assert {"007", "1"} <= set(list_users(shop))
    assert erase(shop, "7", "007", "--yes")["status"] == "Complete"


@pytest.mark.slow
def test_every_command_points_to_a_zero_padded_key(shop):
    for name in ("sluice.yaml", "payments.csv", "profiles.csv"):
        text = (
            (shop / name).read_text().replace("customer, type: integer", "customer, type: string")
        )
        (shop / name).write_text(text.replace("\n1,", "\n007,"))
    api.Client().fill_features()
    for verb, key in (("get", "customer=7"), ("forget", "customer=0007")):
        assert "did you mean 007?" in sluice(shop, "features", verb, key).stderr
    assert "length 3" in erase(shop, "7", "--yes")["online store"]["gaps"][0]
