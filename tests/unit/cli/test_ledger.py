"""What `sluice ledger` reports about a label file, and what the ledger then contains."""

import os
import stat
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from sluice.services.labels.file_submission import submit_labels
from sluice.services.labels.outcome_files import read_labels
from sluice_cli import options as shared
from sluice_cli.commands.ledger import app
from sluice_cli.output import print_text
from sluice_ledger.errors import LedgerError
from sluice_ledger.queries import PairedOutcomesQuery
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.printed import find_numbers
from support.ledger.outcomes import arm_outcomes, paired_errors
from support.ledger.rows import answered
from support.messages import assert_message, raises
from typer.testing import CliRunner

HEAD = "request_id,label\n"


@pytest.fixture
def ledger(tmp_path):
    """A ledger with six predictions of 1 from a model with the classes 0 and 1."""
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        opened.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
        opened.append_predictions([answered(f"r{number}") for number in range(6)])
        yield opened


def say(folder: Path, content: str, *options: str) -> str:
    """Return the output of the command, or raise its `LedgerError`."""
    (folder / "labels.csv").write_text(content)
    command = ["label", str(folder / "labels.csv"), "--home", str(folder), *options]
    done = CliRunner().invoke(app, command)
    if isinstance(done.exception, LedgerError):
        raise done.exception
    ended = f" [{done.exit_code}]" if done.exit_code else ""
    return done.output.replace("\n", " ").strip() + ended


def submit_file(target, file):
    submit_labels(target, None, print_text, *read_labels(file, None, correct=False))


def assert_summary(said: str, *counts: int) -> None:
    """Assert the numbers in the output, in order, and compare it with its snapshot."""
    assert find_numbers(said) == list(counts), said
    assert_message(said)


def wrong(ledger: SqliteLedger) -> tuple[int, int]:
    found = arm_outcomes(ledger, "churn", "churn-a", 0)
    return found.wrong, found.total


def test_boolean_words_are_mapped_to_their_classes(ledger, tmp_path):
    assert_summary(say(tmp_path, f"{HEAD}r0,yes\nr1,True\nr2,1.0\nr3,no\nr4,ja\n"), 5)
    assert wrong(ledger) == (1, 5)


def test_labels_without_a_prediction_are_counted_separately(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}B-1,1\nr0,1\nB-2,0\n")
    assert_summary(said, 3, 1)


def test_a_conflicting_label_is_reported_and_a_correction_is_accepted(ledger, tmp_path):
    say(tmp_path, f"{HEAD}r0,0\nr1,1\n")
    refused = say(tmp_path, f"{HEAD}r0,1\nr1,yes\n")
    assert_summary(refused, 0, 1, 0, 1, 2)
    assert ("r0" in refused, "--correct" in refused, wrong(ledger)) == (True, True, (1, 2))
    assert say(tmp_path, f"{HEAD}r0,1\n", "--exit-code") == f"{refused} [2]"
    taken = say(tmp_path, f"{HEAD}r0,1\nr1,yes\n", "--correct", "--exit-code")
    assert_summary(taken, 0, 1)
    assert wrong(ledger) == (0, 2)


def test_repeated_headers_in_concatenated_files_are_not_labels(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}r0,1\n{HEAD}r1,1\n{HEAD}r2,0\n")
    assert_message(said, "labels.csv:3, 5")
    assert find_numbers(said)[-1] == 3
    assert wrong(ledger) == (1, 3)


@pytest.mark.parametrize(
    ("labels", "total"),
    [("1000,50 1.234 1.234,5", 3469.0), ("0.5 1.234 1,234", 1235.734), ("7 1.2340 8", 16.234)],
)
def test_ambiguous_separators_follow_the_other_numbers_of_the_file(tmp_path, labels, total):
    lines = (f"r{number};{label}" for number, label in enumerate(labels.split()))
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        for by in ("churn-a", "churn-b"):
            ledger.append_predictions([answered(f"r{number}", by, "0") for number in range(3)])
        say(tmp_path, "request_id;label\n" + "\n".join(lines) + "\n")
        pairs = PairedOutcomesQuery(
            deployment="churn", stable="churn-a", candidate="churn-b", cursor=0
        )
        assert paired_errors(ledger, pairs).sums.stable.total == pytest.approx(total)


def test_labels_that_match_no_prediction_warn_with_an_example_id(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}4711,1\n4712,0\n")
    assert_message(said, "'4711'")


def test_a_possibly_rounded_id_is_accepted_only_if_its_prediction_exists(ledger, tmp_path):
    ledger.append_predictions([answered("1234567890123450")])
    said = say(tmp_path, f"{HEAD}r0,1\n1234567890123450,1\n")
    assert_message(said, "csv:3", "request_id", "'1234567890123450'")
    assert find_numbers(said)[-1] == 2
    with raises(LedgerError, "RecordsRejected", "csv:2", "request_id", "'1234567890123460'"):
        say(tmp_path, f"{HEAD}1234567890123460,1\nr1,1\n")
    assert wrong(ledger) == (0, 3)


def test_labels_that_a_model_without_declared_classes_never_predicts_are_reported(ledger, tmp_path):
    answers = [answered(f"u{number}", "old", "yes" if number else "no") for number in range(4)]
    ledger.append_predictions(answers)
    said = say(tmp_path, f"{HEAD}u0,yes\nu1,Yes\nu2,TRUE\nu3,no\n")
    assert_message(said, "'Yes', 'TRUE'")


def test_an_explicit_ledger_must_exist_and_the_default_one_is_created(tmp_path):
    with raises(LedgerError, "LedgerNotFound", "typo.db", "--ledger"):
        say(tmp_path, f"{HEAD}r0,1\n", "--ledger", f"sqlite:///{tmp_path}/typo.db")
    assert not (tmp_path / "typo.db").exists()
    said = say(tmp_path, f"{HEAD}r0,1\n")
    assert_message(said)
    assert find_numbers(said)[0] == 1


def test_an_unknown_class_is_reported_and_the_other_labels_are_stored(ledger, tmp_path):
    with raises(LedgerError, "RecordsRejected", "labels.csv:3", "'left'", "0, 1"):
        say(tmp_path, f"{HEAD}r0,1\nr1,left\n\nr2,0\n")
    assert wrong(ledger) == (1, 2)


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("r0,1\n1.2E+15,1\n", ("RoundedId", "csv:3: request_id", "'1.2E+15'")),
        ("Request ID,Churned\nr0,1\n", ("RepeatedHeader", "csv:2: request_id", "'Request ID'")),
        ("r0,1\nlabel,request_id\n1,r1\n", ("RepeatedHeader", "csv:3: request_id", "'label'")),
        ("r0,1\n1.23457e+15,1\n", ("RoundedId", "csv:3: request_id", "'1.23457e+15'")),
        ('r0,1\n"1,23457E+17",1\n', ("RoundedId", "csv:3: request_id", "'1,23457E+17'")),
        pytest.param(
            "".join(f"{1234567890123450 + 10 * one},1\n" for one in range(6)),
            ("RoundedId", "csv:2: request_id", "'1234567890123450'"),
            id="trailing-zeros",
        ),
        ('r0,12.5\nr1,"1000,50"\nr2,1.234\n', ("AmbiguousNumber", "csv:4", "'1.234'", " 1234")),
        ("r0,1\n,1234\n", ("EmptyValue", "csv:3: request_id")),
        ("r0,1\nr1,\x00\n", ("InvalidRecord", "csv:3: label", "NUL")),
        pytest.param(
            f"r0,{'1' * 2000}\n", ("InvalidRecord", "csv:2: label", 1024), id="long-label"
        ),
        pytest.param(f"{'r' * 300},1\n", ("InvalidRecord", "csv:2: request_id", 256), id="long-id"),
    ],
)
def test_a_file_with_an_invalid_line_is_refused_as_a_whole(ledger, tmp_path, lines, error):
    with raises(LedgerError, *error):
        say(tmp_path, f"{HEAD}{lines}")
    assert ledger.last_arrival() == 6


def test_a_growing_file_with_its_own_corrections_can_be_submitted(ledger, tmp_path):
    lines = f"{HEAD}r0,1\nr1,1\nr0,0\n"
    said = say(tmp_path, lines)
    assert_summary(said, 2, 1, 1, 0, 4)
    assert "r0" in said
    assert "[" not in said
    with raises(LedgerError, "ConflictingLabels", "csv:4", "r0", "'0'", "'1'", " 2"):
        say(tmp_path, lines, "--correct")


@pytest.mark.parametrize(
    ("last", "names", "new"),
    [
        ("Total,1234", ["'Total'", "'1234'"], 2),
        ("Summe:,2", [], 2),
        ("Filter: State = open,2 of 9", [], 2),
        ("2 rows,2", [], 2),
        ("Yhteensä,2", [], 3),
    ],
)
def test_a_trailing_total_row_does_not_block_the_labels(ledger, tmp_path, last, names, new):
    said = say(tmp_path, f"{HEAD}r0,1\nr1,0\n{last}\n")
    assert_message(said, "labels.csv:4: ", *names)
    assert new in find_numbers(said)[-2:]
    assert wrong(ledger) == (1, 2)


@pytest.mark.parametrize("ids", ["anna,bob,carl", "r0,r1,carl", "r0,total,r1"])
def test_a_last_row_with_an_unusual_id_is_not_a_total(ledger, tmp_path, ids):
    first, second, third = ids.split(",")
    said = say(tmp_path, f"{HEAD}{first},1\n{second},0\n{third},1\n")
    assert_message(said)
    assert find_numbers(said)[0] == 3


@pytest.mark.parametrize("moment", ["03/04/2025 10:00", "2025-04-03T10:00:00+02:00", "gestern"])
def test_a_time_column_in_a_label_file_is_ignored(ledger, tmp_path, moment):
    said = say(tmp_path, f"time,request_id,label\n{moment},r0,1\n{moment},r1,0\n")
    assert_summary(said, 2)
    assert wrong(ledger) == (1, 2)


def test_a_file_submitted_concurrently_is_stored_once(tmp_path, capsys):
    file = tmp_path / "labels.csv"
    file.write_text(HEAD + "".join(f"r{number},1\n" for number in range(300)))
    target = shared.Target(home=tmp_path / "home", is_home_given=True)
    submit = partial(submit_file, target, file)
    with ThreadPoolExecutor(4) as people:
        for done in [people.submit(submit) for _ in range(4)]:
            done.result()
    said = [find_numbers(line)[0] for line in capsys.readouterr().out.splitlines()]
    assert sorted(said) == [0, 0, 0, 300]


def test_a_slow_file_does_not_block_other_submissions(tmp_path, capsys):
    slow, quick, home = (tmp_path / name for name in ("slow.csv", "quick.csv", "home"))
    os.mkfifo(slow)
    quick.write_text(f"{HEAD}r1,1\n")
    target = shared.Target(home=home, is_home_given=True)
    submit = partial(submit_file, target)
    with ThreadPoolExecutor(1) as other:
        waiting = other.submit(submit, slow)
        with slow.open("w") as pipe:
            print(f"{HEAD}r0,1", file=pipe, flush=True)
            submit(quick)
            assert not waiting.done()
        waiting.result()
    assert [find_numbers(line)[0] for line in capsys.readouterr().out.splitlines()] == [1, 1]
    assert stat.S_IMODE(home.stat().st_mode) == 0o700


def test_a_row_index_may_be_a_float_but_must_be_in_range(ledger, tmp_path):
    assert_summary(say(tmp_path, "request_id,label,row\nr0,1,0.0\nr1,1,\n"), 2)
    with raises(LedgerError, "InvalidRowIndex", "csv:2: row", "'99999999999'"):
        say(tmp_path, "request_id,label,row\nr2,1,99999999999\n")


@pytest.mark.parametrize("options", [(), ("--correct",)])
def test_repeated_labels_of_one_request_without_row_indexes_are_reported(ledger, tmp_path, options):
    said = say(tmp_path, HEAD + "r0,1\n" * 30, *options)
    assert_message(said, "30 ", "'r0'")


def test_one_based_row_indexes_are_detected(ledger, tmp_path):
    lines = "request_id,row,label\n" + "".join(f"r0,{row},1\n" for row in range(1, 11))
    with raises(LedgerError, "OneBasedRowIndex"):
        say(tmp_path, lines)
    assert ledger.last_arrival() == 6
    assert find_numbers(say(tmp_path, f"{lines}r0,0,1\n"))[0] == 11
    assert_message(say(tmp_path, "request_id,row,label\nr1,1,1\nr2,1,0\n"), "csv:2")


def test_the_subject_column_of_a_file_makes_its_requests_erasable(ledger, tmp_path):
    say(tmp_path, f"request_id,label,Subject\nr0,1, ann\nr1,1,7.0\nr2,1,\nr3,1,{'x' * 2000}\n")
    (file := tmp_path / "events.csv").write_text(
        "event_id,request_id,name,value,subject\ne,r4,order,1,ann\n"
    )
    assert CliRunner().invoke(app, ["event", str(file), "--home", str(tmp_path)]).exit_code == 0
    counts = ledger.erase_subjects(["ann", "7"]).counts
    assert counts == {"requests": 3, "predictions": 3, "labels": 2, "events": 1}
    assert "1 ignored for erased" in say(tmp_path, "request_id,label,subject\nr5,1,ann\n")


def test_a_label_for_an_expired_prediction_names_the_retention_setting(tmp_path):
    (tmp_path / "retention-days").write_text("30\n")
    with SqliteLedger(tmp_path / "ledger.db", lambda: 1000.0) as ledger:
        ledger.append_predictions([answered("other")])
    said = " ".join(say(tmp_path, f"{HEAD}expired,1\n").split())
    assert "30 days" in said
    assert "sluice ledger retention" in said


@pytest.mark.parametrize("accepted", ["", "r0,1\n"], ids=["all", "some"])
def test_many_rejected_labels_are_grouped_by_their_reason(ledger, tmp_path, accepted):
    ledger.append_predictions([answered(f"s{number}") for number in range(30)])
    lines = "".join(f"s{number},{'cat' if number < 28 else 'dog'}\n" for number in range(30))
    with raises(LedgerError, "RecordsRejected", ":2 and 27 more", "'cat'", "'dog'"):
        say(tmp_path, HEAD + lines + accepted)
