"""The project file that `sluice init --from` writes."""

import json
import math
import random
import re
from datetime import UTC, datetime, timedelta

import pandas as pd
import pytest
from sklearn.metrics import log_loss
from sluice_components.draft.project import draft_project
from sluice_components.draft.row_time import recognize_times
from sluice_components.errors import TargetError
from sluice_components.project.checks import Acceptance
from sluice_components.project.load import load_project
from sluice_components.project.metrics import RegressionMetric
from sluice_components.project.source import Source
from sluice_components.project.target import Task
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from sluice_components.train.estimator import build_estimator
from support.messages import assert_message, raises

DICE = random.Random(5)
PATIENTS = [
    {
        "PatientID": f"P{number:04}",
        "admitted": f"{number % 28 + 1:02}/{number % 12 + 1:02}/2024",
        "born": f"{1930 + number % 70}-05-01",
        "weight, kg": f"{DICE.uniform(45, 130):.1f}".replace(".", ","),
        "ward": DICE.choice(["A", "B", "C"]),
        "smokes?": DICE.choice(["yes", "no", "?"]),
        "hospital": "north",
        "remarks": " ".join(DICE.choices(["better", "worse", "asked", "slept", "ate"], k=12)),
        "nights": str(DICE.randrange(1, 60)),
        "back": DICE.choice(["yes", "no"]),
    }
    for number in range(400)
]
for patient in PATIENTS:
    patient["returned on"] = "2024-12-24" if patient["back"] == "yes" else ""


NOW = datetime(2025, 6, 1, tzinfo=UTC)


def draft(folder, rows, target=None):
    lines = [";".join(rows[0]), *(";".join(row.values()) for row in rows)]
    (folder / "table.csv").write_text("\n".join(lines) + "\n", encoding="cp1252")
    stated = TableFormat(encoding="cp1252")
    profile = profile_table([TableFile.from_path(folder / "table.csv")], stated)
    found = draft_project("ward", Source(path="table.csv"), profile, target, NOW)
    (folder / "sluice.yaml").write_text(found.text)
    return load_project(folder / "sluice.yaml"), found


def findings_on(found, name):
    """Return the findings that mention a name."""
    return select_lines(found.findings, name)


def comments_on(found, name):
    """Return the comments of the project file that mention a name."""
    return select_lines(re.findall(r"(?m)^#.*", found.text), name)


def select_lines(lines, name):
    return "\n".join(line for line in lines if re.search(rf"\b{re.escape(name)}\b", line))


def assert_left_out(project, found, name, *names):
    """Assert that a column is not in the schema, and that a comment gives the reason."""
    assert name not in [column.name for column in project.columns]
    assert_message(comments_on(found, name), name, *names)


@pytest.mark.slow
def test_every_column_gets_a_role_or_a_reason_for_its_omission(tmp_path):
    project, found = draft(tmp_path, PATIENTS, "back")

    assert project.features.numeric == ("weight, kg", "smokes?", "nights")
    assert project.features.categorical == ("ward",)
    assert (project.features.dates, project.features.text) == (("born",), ("remarks",))
    assert (project.entity, project.time) == (("PatientID",), "admitted")
    assert project.split.method == "temporal"
    assert_left_out(project, found, "hospital")
    assert_left_out(project, found, "returned on")


def test_dates_and_texts_that_may_leak_the_outcome_are_left_out(tmp_path):
    rows = [
        {
            "admitted": row["admitted"],
            "moved in": f"{2000 + place % 20}-03-0{place % 9 + 1}",
            "left": f"2024-12-{place % 30 + 1:02}",
            "link": f"https://clinic.example/{place * 7919:032x}",
            "nights": row["nights"],
            "back": row["back"],
        }
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "back")

    assert (project.features.dates, project.features.text) == (("moved in",), ())
    assert_left_out(project, found, "left", "`time`", "admitted")
    assert_left_out(project, found, "link")


@pytest.mark.slow
def test_the_file_format_is_written_to_the_source_section(tmp_path):
    source = draft(tmp_path, PATIENTS, "back")[0].source

    assert (source.separator, source.decimal, source.dates) == (";", ",", "day-first")
    assert "?" in source.missing


@pytest.mark.slow
def test_the_contract_allows_large_values_new_categories_and_more_missing_values(tmp_path):
    columns = {column.name: column for column in draft(tmp_path, PATIENTS, "back")[0].columns}

    assert (columns["weight, kg"].minimum, columns["weight, kg"].maximum) == (None, None)
    assert columns["ward"].categories is None
    assert columns["smokes?"].nullable
    assert 0.33 < columns["smokes?"].max_missing < 1


@pytest.mark.slow
def test_a_column_recorded_after_the_outcome_is_left_out(tmp_path):
    rows = [{**row, "cause": "fever" if row["back"] == "yes" else "none"} for row in PATIENTS]

    assert_left_out(*draft(tmp_path, rows, "back"), "cause", "back")


@pytest.mark.slow
def test_an_id_that_a_spreadsheet_has_rounded_is_left_out(tmp_path):
    rows = [{"tweet_id": f"5.70{n % 90 + 100}E+17", **row} for n, row in enumerate(PATIENTS)]

    assert_left_out(*draft(tmp_path, rows, "back"), "tweet_id", "5.70100E+17")


@pytest.mark.slow
def test_a_numeric_target_gets_a_regression_with_an_interval_and_without_its_copies(tmp_path):
    rows = [{**row, "hours": str(24 * int(row["nights"]))} for row in PATIENTS]

    project, found = draft(tmp_path, rows, "nights")

    assert (project.task, project.interval) == (Task.REGRESSION, 0.9)
    assert project.estimator.class_ == "sklearn.linear_model.Ridge"
    rule = Acceptance(metric=RegressionMetric.RANK_CORRELATION, minimum=0.22)
    assert (project.acceptance, project.refit) == ((rule,), True)
    assert (project.champion.metric, project.champion.reject) == (None, "worse")
    assert project.checks.constant
    assert_message(findings_on(found, "nights"), "nights")
    assert_left_out(project, found, "hours", "nights")


@pytest.mark.slow
def test_rare_classes_are_quarantined_and_reported(tmp_path):
    rows = [
        {**row, "ward": "X" if place < 2 else row["ward"]} for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "ward")

    (ward,) = (column for column in project.columns if column.name == "ward")
    assert set(ward.categories) == {"A", "B", "C"}
    assert_message(found.findings[0], 398, " 2", "(X)")
    assert project.acceptance[0].metric == "balanced_accuracy"
    assert project.acceptance[0].minimum > 1 / 3


@pytest.mark.slow
def test_a_draft_that_leaves_out_many_rare_classes_states_its_limit(tmp_path):
    rows = [
        {**row, "ward": f"X{n // 2}" if n < 40 else row["ward"]} for n, row in enumerate(PATIENTS)
    ]

    assert draft(tmp_path, rows, "ward")[0].max_quarantined == 0.15


def test_a_count_limits_the_predictions_and_rejects_no_row(tmp_path):
    project = draft(tmp_path, PATIENTS, "nights")[0]

    assert {(column.minimum, column.maximum) for column in project.columns} == {(None, None)}
    assert project.output_rule.minimum == 0


def test_the_target_is_guessed_by_name_and_the_guess_is_reported(tmp_path):
    rows = [{"outcome": row["back"], "weight": row["weight, kg"]} for row in PATIENTS]

    project, found = draft(tmp_path, rows)

    assert project.target.column == "outcome"
    assert_message(findings_on(found, "outcome"), "--target")


@pytest.mark.parametrize(
    ("target", "code", "names"),
    [
        ("bak", "UnknownColumn", ("'back'",)),
        ("hospital", "UnusableTarget", ()),
        ("admitted", "UnusableTarget", ()),
        ("remarks", "TooManyClasses", ()),
    ],
)
def test_an_unusable_target_is_refused(tmp_path, target, code, names):
    with raises(TargetError, code, repr(target), *names):
        draft(tmp_path, PATIENTS, target)


def test_columns_that_look_personal_are_marked_and_reported(tmp_path):
    rows = [
        {
            "Name": f"Ann {place}",
            "contact": f"ann{place % 90}@x.org" if row["back"] == "yes" else "",
            "phone": f"030 1234{place % 90:03}",
            "phone calls": str(place % 7),
            "back": row["back"],
            "ward": row["ward"],
        }
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "back")

    assert [c.name for c in project.columns if c.personal] == ["Name", "contact", "phone"]
    assert project.features.names == ("phone calls", "ward")
    assert_message(findings_on(found, "contact"), "`personal: true`")
    assert "@" not in found.text
    assert "`features`" not in found.text  # every leakage warning names this key


def test_duplicate_columns_are_left_out_and_reported(tmp_path):
    rows = [{"back": row["back"], "age": row["nights"], "ward": row["ward"]} for row in PATIENTS]
    text = "back;age;ward;age;\n" + "".join(f"{';'.join(row.values())};1;2\n" for row in rows)
    (tmp_path / "table.csv").write_text(text)
    profile = profile_table([TableFile.from_path(tmp_path / "table.csv")], TableFormat())

    found = draft_project("ward", Source(path="table.csv"), profile, "back")

    assert (profile.repeated, profile.unnamed) == (("age",), 1)
    assert_message("\n".join(found.findings), "age: ")


def test_rows_without_a_target_or_with_unreadable_cells_are_reported(tmp_path):
    rows = [
        {
            "nights": "" if place < 7 else row["nights"],
            "weight": "heavy" if place in {0, 20} else row["weight, kg"],
            "smokes": row["smokes?"],
        }
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "nights")

    assert_message(found.findings[0], 400, " 3", 392, " 7", "nights", " 1", "(weight)")
    assert_message(comments_on(found, "400"), " 7")
    assert project.split.method == "random"


def test_a_missing_value_marker_in_a_numeric_column_applies_to_all_columns(tmp_path):
    rows = [
        {"back": row["back"], "nights": "unknown" if place < 9 else row["nights"], "from": home}
        for place, (row, home) in enumerate(
            zip(PATIENTS, ["home", "clinic", "unknown", "home"] * 100, strict=True)
        )
    ]

    columns = {column.name: column for column in draft(tmp_path, rows, "back")[0].columns}

    assert columns["from"].nullable


@pytest.mark.parametrize(
    ("date", "names"),
    [
        (lambda n: f"Jun {n % 28 + 1:02} {1990 + n % 30}", ()),
        (lambda n: f"{2010 + n % 50}-06-01", (272, 400)),
        (lambda n: f"2024-06-0{n % 9 + 1}", (9,)),
        (lambda n: f"2024-06-{n % 28 + 1:02}" if n else "", (" 1", 400)),
    ],
)
def test_a_date_becomes_the_time_column_or_is_left_out_with_a_reason(tmp_path, date, names):
    rows = [
        {"seen": date(place), "nights": row["nights"], "back": row["back"]}
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "back")

    assert project.time == (None if names else "seen")
    if names:
        assert_left_out(project, found, "seen", *names)


@pytest.mark.parametrize(("year", "dates"), [("%Y", ("born",)), ("%y", ())])
def test_birth_dates_are_left_out_if_two_digit_years_fall_in_the_future(tmp_path, year, dates):
    rows = [
        {
            "born": f"{datetime(1930 + place % 70, 5, 25, tzinfo=UTC):%d/%m/{year}}",
            "nights": row["nights"],
            "back": row["back"],
        }
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "back")

    assert project.features.dates == dates
    assert ("last_year" in comments_on(found, "born")) == (not dates)
    if not dates:
        assert_left_out(project, found, "born")


@pytest.mark.parametrize(
    ("rows", "others", "dates"), [(150, 0, ("at",)), (150, 1, ()), (1000, 1, ("at",))]
)
def test_the_time_is_a_feature_for_trees_or_when_there_is_no_other_feature(
    tmp_path, rows, others, dates
):
    start = datetime(2020, 1, 1, tzinfo=UTC)
    table = [
        {"at": f"{start + timedelta(days=place):%Y-%m-%d}", "sold": str(place * 7 % 400)}
        | {f"more {other}": str(place * 11 % 97) for other in range(others)}
        for place in range(rows)
    ]

    project, found = draft(tmp_path, table, "sold")

    assert (project.time, project.features.dates) == ("at", dates)
    assert_message(findings_on(found, "at"), "at: ")


def test_text_features_get_a_linear_model_even_with_many_rows(tmp_path):
    rows = [{"remarks": row["remarks"], "back": row["back"]} for row in PATIENTS * 3]

    estimator = draft(tmp_path, rows, "back")[0].estimator

    assert estimator.class_ == "sklearn.linear_model.LogisticRegression"


def read_years(*, series):
    """Return rows of twelve countries, in each of twenty years or in random years."""
    dice = random.Random(3)
    return [
        {
            "country": f"land {place % 12}",
            "Year": str(2000 + (place // 12 if series else dice.randrange(20))),
            "doctors": f"{dice.gauss(3, 1):.2f}",
            "life": f"{dice.gauss(70, 5):.1f}",
        }
        for place in range(240)
    ]


def test_the_year_of_a_time_series_is_its_time_column(tmp_path):
    project, found = draft(tmp_path, read_years(series=True), "life")

    assert (project.time, project.split.method) == ("Year", "temporal")
    assert project.features.names == ("doctors", "country")
    assert_message(findings_on(found, "Year"), "Year: ")


def test_other_years_are_numeric_features_with_an_explanation(tmp_path):
    project, found = draft(tmp_path, read_years(series=False), "life")

    assert project.time is None
    assert "Year" in project.features.numeric
    assert_message(comments_on(found, "Year"), "Year: ")


def read_machines(*, alike):
    """Eight readings of each of ten machines in five halls."""
    dice = random.Random(3)
    rows = []
    for place in range(400):
        if place % 8 == 0 or not alike:
            usual = {name: dice.uniform(10, 90) for name in ("speed", "heat", "wear")}
        hall, machine = divmod(place // 8, 10)
        read = {name: f"{value + dice.gauss(0, 1):.3f}" for name, value in usual.items()}
        rows.append({**read, "hall": f"hall {hall}", "machine": str(machine)})
    return rows


def test_similar_rows_of_one_entity_get_a_grouped_split(tmp_path):
    rows = [
        {**row, "machine": f"{row['hall']}-{row['machine']}"} for row in read_machines(alike=True)
    ]

    project, found = draft(tmp_path, rows, "wear")

    assert (project.split.method, project.owner) == ("grouped", ("machine",))
    assert "machine" not in project.features.names
    assert_message(findings_on(found, "machine"), "machine: ")


def test_a_nested_id_forms_the_group_key_with_its_parent(tmp_path):
    project, _ = draft(tmp_path, read_machines(alike=True), "wear")

    assert project.owner == ("hall", "machine")


def test_dissimilar_rows_get_a_random_split(tmp_path):
    project, _ = draft(tmp_path, read_machines(alike=False), "wear")

    assert project.split.method == "random"


def test_columns_that_sum_to_the_target_cause_a_warning(tmp_path):
    rows = [
        {
            "fare": str(int(row["nights"]) * 7),
            "tip": str(place * place % 97),
            "age": str(place % 61),
            "total": f"{int(row['nights']) * 7 + place * place % 97 + place % 2 / 2}",
        }
        for place, row in enumerate(PATIENTS)
    ]

    project, found = draft(tmp_path, rows, "total")

    warning = comments_on(found, "fare")
    assert_message(warning, "fare, tip: ", "total", "`features`")
    assert warning.removeprefix("# ") in found.findings
    assert set(project.features.numeric) == {"fare", "tip", "age"}


def test_a_column_filled_in_after_the_outcome_causes_a_warning(tmp_path):
    rows = [
        {
            "ward": row["ward"],
            "damage": "yes" if place % 8 == 0 else "no",
            "costs": str(place + 10) if place % 16 == 0 or place == 3 else "0",
        }
        for place, row in enumerate(PATIENTS)
    ]

    found = draft(tmp_path, rows, "damage")[1]

    assert_message(comments_on(found, "costs"), "damage", "`features`")


@pytest.mark.parametrize(("others", "is_feature"), [(0, False), (27, True)])
def test_a_column_filled_for_only_one_class_is_left_out_and_otherwise_warns(
    tmp_path, others, is_feature
):
    moods = ["bad" if place % 3 else ("good", "mixed")[place % 2] for place in range(400)]
    rows = [
        {
            "ward": row["ward"],
            "mood": mood,
            "reason": row["ward"] if mood == "bad" or place < 3 * others else "",
        }
        for place, (row, mood) in enumerate(zip(PATIENTS, moods, strict=True))
    ]

    project, found = draft(tmp_path, rows, "mood")

    assert ("reason" in project.features.names) == is_feature
    assert_message(comments_on(found, "reason"), "mood")


def test_a_rare_class_without_missing_values_causes_no_warning(tmp_path):
    rows = [
        {"fraud": str(int(place % 1000 == 7)), "age": "" if place % 250 == 0 else str(place % 83)}
        for place in range(5000)
    ]

    assert not comments_on(draft(tmp_path, rows, "fraud")[1], "age")


def test_a_logarithm_of_the_target_is_left_out_as_a_copy(tmp_path):
    rows = [
        {"wage": f"{weight:.6f}", "logwage": f"{math.log(weight):.12f}", "age": row["nights"]}
        for row in PATIENTS
        for weight in [float(row["weight, kg"].replace(",", ".")) + DICE.random()]
    ]

    assert_left_out(*draft(tmp_path, rows, "wage"), "logwage", " wage")


def test_a_header_with_a_line_break_stays_in_its_comment(tmp_path):
    rows = [{"a\nseed": "1", "back": row["back"], "nights": row["nights"]} for row in PATIENTS]
    (tmp_path / "table.json").write_text(json.dumps(rows))
    profile = profile_table([TableFile.from_path(tmp_path / "table.json")], TableFormat())

    text = draft_project("ward", Source(path="table.json"), profile, "back").text

    assert "\nseed" not in text.replace("\nseed: 7\n", "")


def test_many_classes_are_learned_if_each_has_enough_rows(tmp_path):
    rows = [{"kind": f"kind {place % 60}", "size": str(place % 97)} for place in range(1200)]

    project, found = draft(tmp_path, rows, "kind")

    assert_message(findings_on(found, "kind"), 60)
    assert project.estimator.class_ == "sklearn.linear_model.LogisticRegression"
    with raises(TargetError, "TooManyClasses", 300, 50):
        draft(tmp_path, rows[:300], "kind")


@pytest.mark.slow
def test_drafted_trees_do_not_diverge_on_rare_classes(tmp_path):
    dice = random.Random(1)
    grades = dice.choices("abc", weights=(980, 12, 8), k=2000)
    table = pd.DataFrame([{"x": dice.random(), "y": dice.random(), "grade": one} for one in grades])
    project, _ = draft(tmp_path, table.astype(str).to_dict("records"), "grade")
    inputs = table[["x", "y"]]

    model = build_estimator(project.estimator, 7).fit(inputs[:1000], grades[:1000])

    shares = log_loss(grades[1000:], [[0.98, 0.012, 0.008]] * 1000)
    assert log_loss(grades[1000:], model.predict_proba(inputs[1000:])) < 1.3 * shares


def test_a_class_of_one_row_is_not_stratified_by_the_split_or_by_early_stopping(tmp_path):
    rows = [{"stars": str(n % 3 if n else 9), "size": str(n % 97)} for n in range(1000)]

    project, _ = draft(tmp_path, rows, "stars")

    assert project.split.method == "random"
    assert project.estimator.parameters["early_stopping"] is False


@pytest.mark.parametrize(
    ("name", "values", "is_feature"),
    [("order_id", 150, False), ("OrderID", 150, False), ("shop_id", 9, True), ("paid", 150, True)],
)
def test_an_id_with_many_distinct_values_is_not_a_numeric_feature(
    tmp_path, name, values, is_feature
):
    rows = [
        {name: str(place % values), "nights": row["nights"], "back": row["back"]}
        for place, row in enumerate(PATIENTS)
    ]

    assert (name in draft(tmp_path, rows, "back")[0].features.names) == is_feature


@pytest.mark.parametrize("seen", [("March", "April", "May"), ("mon", "tue", "fri")])
def test_unseen_months_and_weekdays_are_allowed(tmp_path, seen):
    rows = [{"when": seen[place % 3], "back": row["back"]} for place, row in enumerate(PATIENTS)]

    assert draft(tmp_path, rows, "back")[0].columns[0].categories is None


def test_a_complete_set_of_weekdays_is_listed(tmp_path):
    days = "Fri", "Mon", "Sat", "Sun", "Thu", "Tue", "Wed"
    rows = [{"when": days[place % 7], "back": row["back"]} for place, row in enumerate(PATIENTS)]

    assert draft(tmp_path, rows, "back")[0].columns[0].categories == days


@pytest.mark.parametrize("unit", [1, 1e-5])
def test_the_regressor_learns_a_small_noisy_table_in_any_unit(tmp_path, unit):
    dice = random.Random(1)
    rows = pd.DataFrame({name: [dice.random() for _ in range(3_000)] for name in "abc"})
    rows["visits"] = [unit * (2 * first + dice.expovariate(1)) for first in rows["a"]]
    known, unseen = rows[:1_000], rows[1_000:]
    project = draft(tmp_path, known.map("{:.9f}".format).to_dict("records"), "visits")[0]

    model = build_estimator(project.estimator, 7).fit(known[["a", "b", "c"]], known["visits"])

    assert model.score(unseen[["a", "b", "c"]], unseen["visits"]) > 0.15


def test_spreadsheet_dates_and_a_target_in_capitals_are_recognized(tmp_path):
    rows = [
        {"DATE": str(45_300 + at // 2), "NIGHTS": one["nights"], "BACK": one["back"]}
        for at, one in enumerate(PATIENTS)
    ]

    project, _ = draft(tmp_path, rows, "back")
    profile = profile_table([TableFile.from_path(tmp_path / "table.csv")], TableFormat())

    assert project.target.column == "BACK"
    assert recognize_times(profile, "BACK").columns[0].type == "timestamp"
