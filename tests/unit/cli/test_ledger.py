"""What `sluice ledger` says of the labels of a file, and what the ledger then holds."""

import os
import stat
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
from sluice_cli.commands.ledger import app
from sluice_cli.ledger import submit_labels
from sluice_ledger.errors import LedgerError
from sluice_ledger.records import PairQuery, Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.rows import answered
from typer.testing import CliRunner

HEAD = "request_id,label\n"


@pytest.fixture
def ledger(tmp_path):
    """Six answers, each of them 1, by a model with the classes 0 and 1."""
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        opened.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
        opened.append_predictions([answered(f"r{number}") for number in range(6)])
        yield opened


def say(folder: Path, content: str, *options: str) -> str:
    """What the command prints; a refusal is raised after that."""
    (folder / "labels.csv").write_text(content)
    command = ["label", str(folder / "labels.csv"), "--home", str(folder), *options]
    done = CliRunner().invoke(app, command)
    if isinstance(done.exception, LedgerError):
        raise done.exception
    ended = f" [{done.exit_code}]" if done.exit_code else ""
    return done.output.replace("\n", " ").strip() + ended


def wrong(ledger: SqliteLedger) -> tuple[int, int]:
    found = ledger.arm_outcomes("churn", "churn-a", 0)
    return found.wrong, found.total


def test_labels_in_words_are_the_classes_that_they_were(ledger, tmp_path):
    assert say(tmp_path, f"{HEAD}r0,yes\nr1,True\nr2,1.0\nr3,no\nr4,ja\n") == "5 new labels"
    assert wrong(ledger) == (1, 5)


def test_labels_that_belong_to_no_answer_are_told_apart(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}B-1,1\nr0,1\nB-2,0\n")
    assert said == "3 new labels; 1 belongs to an answer so far"


def test_a_contradiction_is_refused_aloud_and_a_correction_is_taken(ledger, tmp_path):
    say(tmp_path, f"{HEAD}r0,0\nr1,1\n")
    refused = say(tmp_path, f"{HEAD}r0,1\nr1,yes\n")
    words = "0 new labels; 1 contradicts an earlier one and was not taken: r0 was 0, now 1"
    words += " (line 2); to replace earlier labels, add --correct"
    assert (refused, wrong(ledger)) == (words, (1, 2))
    assert say(tmp_path, f"{HEAD}r0,1\n", "--exit-code").endswith("add --correct [2]")
    taken = say(tmp_path, f"{HEAD}r0,1\nr1,yes\n", "--correct", "--exit-code")
    assert taken.startswith("0 new labels; 1 corrected; a gate that has counted")
    assert taken.endswith("keeps it")
    assert wrong(ledger) == (0, 2)


def test_the_names_of_the_columns_between_joined_files_are_no_label(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}r0,1\n{HEAD}r1,1\n{HEAD}r2,0\n")
    assert "labels.csv:3, 5: the names of the columns stand there again; left out" in said
    assert "3 new labels" in said
    assert wrong(ledger) == (1, 3)


@pytest.mark.parametrize(
    ("labels", "total"),
    [("1000,50 1.234 1.234,5", 3469.0), ("0.5 1.234 1,234", 1235.734), ("7 1.234 8", 16.234)],
)
def test_thousands_are_read_as_the_other_numbers_of_the_file(tmp_path, labels, total):
    lines = (f"r{number};{label}" for number, label in enumerate(labels.split()))
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.append_predictions([answered(f"r{number}", said="0") for number in range(3)])
        say(tmp_path, "request_id;label\n" + "\n".join(lines) + "\n")
        pairs = PairQuery(deployment="churn", stable="churn-a", candidate="churn-a", cursor=0)
        assert ledger.paired_errors(pairs).sums.stable.total == pytest.approx(total)


def test_labels_for_nobody_are_a_warning_that_names_an_id(ledger, tmp_path):
    said = say(tmp_path, f"{HEAD}4711,1\n4712,0\n")
    assert "none of these labels belongs to an answer so far; compare the first" in said
    assert "'4711', with the ids of your requests; a spreadsheet cuts zeros" in said


def test_a_label_whose_id_may_be_rounded_is_taken_only_if_there_is_its_answer(ledger, tmp_path):
    ledger.append_predictions([answered("1234567890123450")])
    said = say(tmp_path, f"{HEAD}r0,1\n1234567890123450,1\n")
    assert "csv:3: request_id '1234567890123450' has only zeros behind its 15th digit" in said
    assert "2 new labels" in said
    with pytest.raises(LedgerError, match="csv:2: request_id '1234567890123460' belongs to no"):
        say(tmp_path, f"{HEAD}1234567890123460,1\nr1,1\n")
    assert wrong(ledger) == (0, 3)


def test_words_that_a_model_without_declared_classes_never_says_are_told(ledger, tmp_path):
    answers = [answered(f"u{number}", "old", "yes" if number else "no") for number in range(4)]
    ledger.append_predictions(answers)
    said = say(tmp_path, f"{HEAD}u0,yes\nu1,Yes\nu2,TRUE\nu3,no\n")
    assert "no model has predicted 'Yes', 'TRUE' lately, so such labels count as errors" in said


def test_a_ledger_that_is_named_must_be_there_and_one_of_a_home_is_made(tmp_path):
    with pytest.raises(LedgerError, match=r"there is no ledger at .*typo\.db; correct the path"):
        say(tmp_path, f"{HEAD}r0,1\n", "--ledger", f"sqlite:///{tmp_path}/typo.db")
    assert not (tmp_path / "typo.db").exists()
    said = say(tmp_path, f"{HEAD}r0,1\n")
    assert "yet, and a new one is made" in said
    assert "1 new labels" in said


def test_a_label_that_is_no_class_is_named_and_the_others_are_taken(ledger, tmp_path):
    with pytest.raises(LedgerError) as refused:
        say(tmp_path, f"{HEAD}r0,1\nr1,left\n\nr2,0\n")
    assert "labels.csv:3: label 'left' is no class of the model; its classes are 0, 1" in str(
        refused.value
    )
    assert "all others of the file were" in str(refused.value)
    assert wrong(ledger) == (1, 2)


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ("r0,1\n1.2E+15,1\n", r"csv:3: request_id is '1\.2E\+15', a long number that a spread"),
        ("Request ID,Churned\nr0,1\n", "csv:2: request_id is 'Request ID', the name of a column"),
        ("r0,1\nlabel,request_id\n1,r1\n", "csv:3: request_id is 'label', the name of a column"),
        ("r0,1\n1.23457e+15,1\n", r"csv:3: request_id is '1\.23457e\+15', a long number"),
        ('r0,1\n"1,23457E+17",1\n', "csv:3: request_id is '1,23457E.17', a long number"),
        (
            "".join(f"{1234567890123450 + 10 * one},1\n" for one in range(6)),
            "csv:2: request_id '1234567890123450' has only zeros behind its 15th digit",
        ),
        ('r0,12.5\nr1,"1000,50"\nr2,1.234\n', r"csv:4: label '1\.234' may be 1234 or 1\.234"),
        ("r0,1\n,1234\n", "csv:3: request_id is empty; fill it in, or remove the line"),
        ("r0,1\nr1,\x00\n", "csv:3: label: holds the character NUL"),
        (f"r0,{'1' * 2000}\n", "csv:2: label: String should have at most 1024"),
        (f"{'r' * 300},1\n", "csv:2: request_id: String should have at most 256"),
    ],
)
def test_a_file_with_a_wrong_line_is_refused_as_a_whole(ledger, tmp_path, lines, words):
    with pytest.raises(LedgerError, match=words):
        say(tmp_path, f"{HEAD}{lines}")
    assert ledger.last_arrival() == 6


def test_a_growing_file_that_corrects_itself_can_be_handed_in_every_night(ledger, tmp_path):
    lines = f"{HEAD}r0,1\nr1,1\nr0,0\n"
    said = say(tmp_path, lines)
    told = "2 new labels; 1 contradicts an earlier one and was not taken: r0 was 1, now 0 (line 4)"
    assert said.startswith(told)
    assert "[" not in said
    with pytest.raises(LedgerError, match="csv:4: r0 is '0' here and '1' in line 2; keep the line"):
        say(tmp_path, lines, "--correct")


@pytest.mark.parametrize(
    ("last", "words"),
    [
        ("Total,1234", "'Total' with '1234' is a total or a note and no request; left out 2 new"),
        ("Summe:,2", "left out 2 new labels"),
        ("Filter: State = open,2 of 9", "left out 2 new labels"),
        ("2 rows,2", "left out 2 new labels"),
        ("Yhteensä,2", "looks like a total; if it is no request, remove the line 3 new labels"),
    ],
)
def test_a_total_below_the_labels_keeps_none_of_them_back(ledger, tmp_path, last, words):
    said = say(tmp_path, f"{HEAD}r0,1\nr1,0\n{last}\n")
    assert "labels.csv:4: " in said
    assert words in said
    assert wrong(ledger) == (1, 2)


@pytest.mark.parametrize("ids", ["anna,bob,carl", "r0,r1,carl", "r0,total,r1"])
def test_a_last_request_that_has_another_name_is_no_total(ledger, tmp_path, ids):
    first, second, third = ids.split(",")
    said = say(tmp_path, f"{HEAD}{first},1\n{second},0\n{third},1\n")
    assert said.startswith("3 new labels")


@pytest.mark.parametrize("moment", ["03/04/2025 10:00", "2025-04-03T10:00:00+02:00", "gestern"])
def test_a_time_beside_a_label_is_not_read_and_cannot_be_misread(ledger, tmp_path, moment):
    said = say(tmp_path, f"time,request_id,label\n{moment},r0,1\n{moment},r1,0\n")
    assert (said, wrong(ledger)) == ("2 new labels", (1, 2))


def test_one_file_that_is_handed_in_twice_at_once_is_taken_once(tmp_path, capsys):
    file = tmp_path / "labels.csv"
    file.write_text(HEAD + "".join(f"r{number},1\n" for number in range(300)))
    submit = partial(submit_labels, file, tmp_path / "home", None, None, correct=False)
    with ThreadPoolExecutor(4) as people:
        for done in [people.submit(submit) for _ in range(4)]:
            done.result()
    said = [int(line.split()[0]) for line in capsys.readouterr().out.splitlines() if "new" in line]
    assert sorted(said) == [0, 0, 0, 300]


def test_a_file_that_comes_slowly_holds_nobody_up(tmp_path, capsys):
    slow, quick, home = (tmp_path / name for name in ("slow.csv", "quick.csv", "home"))
    os.mkfifo(slow)
    quick.write_text(f"{HEAD}r1,1\n")
    submit = partial(submit_labels, home=home, url=None, encoding=None, correct=False)
    with ThreadPoolExecutor(1) as other:
        waiting = other.submit(submit, slow)
        with slow.open("w") as pipe:
            print(f"{HEAD}r0,1", file=pipe, flush=True)
            submit(quick)
            assert not waiting.done()
        waiting.result()
    assert capsys.readouterr().out.count("1 new labels") == 2
    assert stat.S_IMODE(home.stat().st_mode) == 0o700


def test_a_row_may_be_written_as_pandas_does_but_not_past_all_rows(ledger, tmp_path):
    assert say(tmp_path, "request_id,label,row\nr0,1,0.0\nr1,1,\n") == "2 new labels"
    with pytest.raises(LedgerError, match=r"csv:2: row is '99999999999'; write the position"):
        say(tmp_path, "request_id,label,row\nr2,1,99999999999\n")


@pytest.mark.parametrize("options", [(), ("--correct",)])
def test_labels_of_one_request_without_their_rows_are_told_so(ledger, tmp_path, options):
    said = say(tmp_path, HEAD + "r0,1\n" * 30, *options)
    assert "30 lines are for the first row of request 'r0'; if they are for different rows" in said


def test_rows_that_count_from_one_are_not_taken_for_their_neighbours(ledger, tmp_path):
    lines = "request_id,row,label\n" + "".join(f"r0,{row},1\n" for row in range(1, 11))
    with pytest.raises(LedgerError, match="count from 1; count from 0, or add the label of a row"):
        say(tmp_path, lines)
    assert ledger.last_arrival() == 6
    assert say(tmp_path, f"{lines}r0,0,1\n").startswith("11 new labels")
    assert "count from 1" in say(tmp_path, "request_id,row,label\nr1,1,1\nr2,1,0\n")
