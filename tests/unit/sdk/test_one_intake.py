"""Training, comparisons, uploads and incremental imports read one file in the same way."""

from datetime import UTC, datetime

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
import sluice
from sluice.errors import InvalidInputError
from sluice.services.compare.context import read_times
from sluice.services.compare.sources import list_files, read_columns
from sluice.services.labels.incremental.columns import ColumnMatcher
from sluice.services.labels.incremental.progress import Progress
from sluice.services.labels.incremental.readers import _read_file
from sluice.services.labels.outcome_files import read_labels
from sluice.services.labels.outcomes import build_labels
from sluice_base.errors import CodedError
from sluice_base.labels import parse_number
from sluice_components.draft.target import find_target, set_goal
from sluice_components.project.source import Source
from sluice_components.table.convert import convert_column
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.table.read import read_table
from sluice_components.table.stream import iter_pieces
from sluice_ledger.label_parser import LabelParser, refusal_reason
from sluice_ledger.pair_spelling import PairSpelling
from sluice_monitor.performance.scores import parse_amount
from sluice_package.extraction import PredictionReader, UnreadableBodyError
from sluice_package.portable.time_text import parse_written_time
from sluice_package.schema import ColumnType
from support.compare import build_rows
from support.data.workbooks import workbook

pytestmark = pytest.mark.filterwarnings("ignore::sluice.errors.SluiceWarning")
ROWS, AMOUNTS = build_rows(), [4210.5, 0.1 + 0.2, -17.25, 1_250_000.0]
CLASSES = {"label": "y", "stable": "old", "candidate": "new"}


def convert(cells, kind=ColumnType.FLOAT):
    found = convert_column(cells, kind, "label")
    if found.unreadable.null_count < len(cells):
        raise CodedError("unreadable", code="InvalidValue")
    return found.values.to_pylist()  # noqa: PD011 - Arrow


def train(path):
    return convert(read_table(list_files(str(path)), TableFormat(), ["label"]).table["label"])


def predict(path):
    pieces = iter_pieces(list_files(str(path))[0], TableFormat(), ["label"])
    return convert(pa.concat_tables(pieces)["label"])


def compare(path):
    return read_columns(path, dict.fromkeys(CLASSES, ("label", "label")), {})[
        "label"
    ].numbers.tolist()


def upload(path):
    labels, _ = read_labels(path, None, correct=False)
    return [float(parse_number(one.record.label)) for one in labels]


def increment(path):
    file, columns = list_files(str(path))[0], ColumnMatcher("", Progress())
    rows = pa.concat_tables(_read_file(file, Source(path=str(path)), columns, 0, bool))
    return [float(parse_number(one)) for one in rows["label"].to_pylist()]


every_reader = pytest.mark.parametrize("read", [train, predict, compare, upload, increment])


def write(path, cells, header=("request_id", "label"), last=()):
    rows = [header, *((f"r{at}", one) for at, one in enumerate(cells)), *last]
    if path.suffix == ".xlsx":
        path.write_bytes(workbook(rows))
    else:
        pd.DataFrame(rows).to_csv(path, index=False, header=False)
    return path


@every_reader
@pytest.mark.parametrize(
    "cells",
    [
        ["4 210,5", "0,30000000000000004", "-17,25", "1 250 000"],
        ["$4,210.50", "$0.30000000000000004", "($17.25)", "1,250,000"],
        ["4.210,50 €", "0,30000000000000004 EUR", "-17,25 €", "1.250.000 €"],
    ],
    ids=["spaces", "dollars", "euros"],
)
def test_every_command_reads_the_same_numbers(tmp_path, read, cells):
    assert read(write(tmp_path / "rows.csv", cells)) == AMOUNTS


@every_reader
@pytest.mark.parametrize("suffix", ["csv", "xlsx"])
def test_every_command_ignores_capitals_in_the_header_and_the_totals(tmp_path, read, suffix):
    last = [("Grand Total", 99.5), ("Average", 3)]
    path = write(tmp_path / f"rows.{suffix}", [1.5, 2, 3], ("REQUEST ID", "LABEL"), last)

    assert read(path) == [1.5, 2, 3]


@pytest.mark.parametrize("read", [train, predict, compare])
def test_a_caption_that_other_rows_have_is_a_value(tmp_path, read):
    path = write(tmp_path / "rows.csv", [1, 2], last=[("total", 3), ("north", 4), ("total", 5)])

    assert read(path) == [1, 2, 3, 4, 5]


def test_rows_keep_their_line_numbers_above_a_total(tmp_path):
    path = write(tmp_path / "rows.csv", range(20_000), last=[("Total", 7)])

    assert read_table(list_files(str(path)), TableFormat(), ["label"]).line[-1] == 20_001


@every_reader
@pytest.mark.parametrize("cells", [["$5.50", "$7", "€6"], ["5.5%", "7%", "0.06"]])
def test_every_command_refuses_a_cell_in_another_unit(tmp_path, read, cells):
    with pytest.raises((CodedError, InvalidInputError)):
        read(write(tmp_path / "rows.csv", cells))


@pytest.mark.parametrize("read", [compare, upload, increment])
def test_a_point_that_may_separate_thousands_is_refused(tmp_path, read):
    with pytest.raises((CodedError, InvalidInputError), match=r"'2\.400'.*ambiguous"):
        read(write(tmp_path / "rows.csv", ["870", "2.400", "15"]))


def test_labels_from_python_are_read_like_a_file():
    labels = build_labels(["a", "b"], pd.Series(["$4,210.50", "$7"]), 0, correct=False, by="")

    assert [one.label for one in labels] == ["4210.50", "7"]


@pytest.mark.parametrize(
    ("stable", "candidate", "label", "spelled"),
    [("gold", "iron", "Gold", "gold"), ("iron", "gold", "GOLD", "gold"), ("a", "A", "A", "A")],
)
def test_capitals_do_not_hide_a_loss_if_no_classes_are_declared(stable, candidate, label, spelled):
    assert PairSpelling(None, None).spell_label(stable, candidate, label) == spelled


def test_uploaded_classes_survive_their_notation(tmp_path):
    for classes in (("$5", "$10", "$20"), ("2-", "2+", "3")):
        labels, _ = read_labels(write(tmp_path / "rows.csv", classes), None, correct=False)
        parser = LabelParser(classes, are_texts=True)

        assert tuple(parser.find_class(one.record.label) for one in labels) == classes


def test_the_ledger_does_not_guess_the_scale_of_a_percentage():
    assert "12 or 0.12" in refusal_reason("12%", [LabelParser((), are_texts=False)])


@pytest.mark.parametrize(
    ("cell", "utc_hour", "local_hour"),
    [
        ("2026-07-01 21:00:00.000 Asia/Tokyo", 12, 21),
        ("2026-07-01 09:00:00 America/Argentina/Buenos_Aires", 12, 9),
        ("46204.5", 12, 12),
    ],
)
def test_tables_and_requests_read_the_same_time(cell, utc_hour, local_hour):
    time = datetime(2026, 7, 1, utc_hour, tzinfo=UTC)
    column = read_columns(None, {"time": ("time", [cell])}, {})["time"]

    assert convert(pa.chunked_array([[cell]]), ColumnType.TIMESTAMP) == [time.replace(tzinfo=None)]
    assert parse_written_time(cell, None, None, None) == time
    assert read_times(column, []).tolist() == [time.replace(hour=local_hour).timestamp()]


def test_an_unknown_zone_is_not_ignored():
    cell = "2026-07-01 21:00:00 Mars/Olympus"

    assert parse_written_time(cell, None, None, None) is None
    with pytest.raises(CodedError):
        convert(pa.chunked_array([[cell]]), ColumnType.TIMESTAMP)


def percent(values):
    return (100 * values).map("{:.1f}%".format)


@pytest.mark.parametrize("threshold", [None, 0.123])
def test_scores_in_percent_are_probabilities(threshold):
    old, new = ROWS.p_old.round(3), ROWS.p_bad.round(3)

    found = sluice.compare(ROWS.y, old, percent(new), threshold=threshold)

    assert found.metrics == sluice.compare(ROWS.y, old, new, threshold=threshold).metrics


def test_a_label_in_percent_fits_predicted_fractions():
    rates = (ROWS[["amount", "a_old", "a_bad"]] / 1000).round(3)

    found = sluice.compare(percent(rates.amount), rates.a_old, rates.a_bad)

    assert found.metrics == sluice.compare(rates.amount, rates.a_old, rates.a_bad).metrics


@pytest.mark.parametrize(("label", "new"), [("€{:.2f}", "${:.2f}"), ("{:.2f}%", "{:.2f}")])
def test_columns_in_different_units_are_refused(label, new):
    with pytest.raises(InvalidInputError, match="one unit"):
        sluice.compare(ROWS.amount.map(label.format), ROWS.a_old, ROWS.a_new.map(new.format))


THREE_DAYS = pd.Series(pd.Timestamp("2026-03-14") + pd.to_timedelta(ROWS.index % 3, "D"))
UNDATED = ROWS[["y", "old", "new"]]


@pytest.mark.parametrize(
    ("name", "cells"),
    [
        ("date", THREE_DAYS),
        ("Fecha", THREE_DAYS.dt.strftime("%d/%m/%Y")),
        ("created_at", THREE_DAYS.astype("datetime64[s]").astype(int)),
        ("ds", 20_260_314 + ROWS.index % 3),
        ("ORDER_DATE", 46_095 + ROWS.index % 3),
    ],
)
@pytest.mark.parametrize("suffix", ["csv", "parquet", None])
def test_an_obvious_column_of_dates_is_the_time(tmp_path, name, cells, suffix):
    data = UNDATED.assign(**{name: cells})
    if suffix:
        getattr(data, f"to_{suffix}")(data := tmp_path / f"rows.{suffix}")

    found = sluice.compare(data, **CLASSES)

    assert (found.verdict, name in found.notes[0]) == ("Inconclusive", True)
    assert sluice.compare(data, **CLASSES, time="none").verdict == "Safe"


def test_an_index_of_dates_is_the_time():
    rows = UNDATED.set_index(THREE_DAYS)

    assert sluice.compare(rows.y, rows.old, rows.new).verdict == "Inconclusive"


def test_other_columns_are_not_taken_for_the_time():
    others = {
        "birth_date": THREE_DAYS,
        "churn_date": THREE_DAYS.where(ROWS.y == 1),
        "version": "1.2.10",
        "salary": 46_095,
        "day": ROWS.index % 3,
        "year": 2026,
        "tags": [[1, 2]] * len(ROWS),
    }

    assert sluice.compare(UNDATED.assign(**others), **CLASSES).verdict == "Safe"


def test_dates_that_give_different_verdicts_need_a_choice():
    rows = UNDATED.assign(ordered=ROWS.day, shipped=THREE_DAYS)

    with pytest.raises(InvalidInputError, match="Safe by 'ordered', Inconclusive by 'shipped'"):
        sluice.compare(rows, **CLASSES)
    assert sluice.compare(rows.assign(shipped=np.roll(ROWS.day, 9)), **CLASSES).verdict == "Safe"


@pytest.mark.parametrize(
    ("classes", "value"),
    [
        (("refund", "keep"), " Refund"),
        (("true", "false"), "WAHR"),
        (("1.1", "1.10"), 1.1),
        (("9007199254740992", "9007199254740993"), "9007199254740992.0"),
    ],
)
def test_a_servers_prediction_matches_a_class_like_a_label(classes, value):
    reader = PredictionReader({"prediction": "p", "classes": classes})

    assert reader.read({"p": [value]}).predictions == [reader.classes[0]]


@pytest.mark.parametrize("value", [0, "0", True])
def test_a_servers_index_or_flag_is_not_read_as_a_named_class(value):
    with pytest.raises(UnreadableBodyError, match="not in response"):
        PredictionReader({"prediction": "p", "classes": ("yes", "no")}).read({"p": [value]})


def test_the_monitor_reads_the_numbers_that_the_ledger_accepts():
    found = list(map(parse_amount, ("12,5", "1e3", "1_000", "1,234", "1e999")))

    np.testing.assert_array_equal(found, [12.5, 1000, np.nan, np.nan, np.nan])


@pytest.mark.parametrize("label", ["$4,210.50", "17 EUR", "($3.25)", "1,250,000", "4 210,5"])
def test_the_ledger_names_the_currency_or_separator_in_a_single_label(label):
    reason = refusal_reason(label, [LabelParser((), are_texts=False)])

    assert "currency or thousands separators" in reason


@pytest.mark.parametrize("read", [train, predict, compare, upload])
@pytest.mark.parametrize("suffix", ["csv", "xlsx"])
def test_a_repeated_column_is_read_only_if_its_copies_are_equal(tmp_path, read, suffix):
    path, header = tmp_path / f"rows.{suffix}", ("request_id", "label", "label")
    rows = [(f"r{at}", one, one) for at, one in enumerate([1.5, 2, 3])]

    assert read(write(path, [], header, rows)) == [1.5, 2, 3]
    with pytest.raises(CodedError) as refused:
        read(write(path, [], header, [*rows, ("r3", 4, 5)]))
    assert refused.value.code == "DuplicateColumn"


def draft_goal(path, **stated):
    return set_goal(find_target(profile_table(list_files(str(path)), TableFormat(**stated)), None))


def test_a_draft_refuses_a_target_whose_point_may_mark_thousands(tmp_path):
    path = write(tmp_path / "rows.csv", ["870", "2.600", "915", "1.250"])

    with pytest.raises(CodedError, match="decimals or thousands"):
        draft_goal(path)
    assert [draft_goal(path, decimal=one).column.maximum for one in ".,"] == [915, 2600]


@pytest.mark.parametrize("cells", [["870", "2.600", "1.25"], ["8.125", "2.600", "1.250"]])
def test_a_draft_accepts_the_decimals_that_compare_accepts(tmp_path, cells):
    path = write(tmp_path / "rows.csv", cells)

    assert draft_goal(path).column.maximum == max(compare(path))
