"""How the values of personal columns are hidden."""

import pandas as pd
import pytest
from sluice_components.dataset import read_frame, write_frame
from sluice_components.errors import ContractError, LeakageError, SourceError
from sluice_components.ingest.stage import ingest
from sluice_components.personal import hide_groups, mark_personal
from sluice_components.project.quality import Quality, TableRules
from sluice_components.project.source import Source
from sluice_components.split.leakage import check_leakage
from sluice_components.validate.stage import validate
from support.data.tables import contract, csv_file
from support.messages import assert_message, raises

SCHEMA = contract(
    email={"type": "string", "personal": True},
    phone={"type": "integer", "personal": True},
    city={"type": "string", "personal": True},
    gender={"type": "string", "personal": True, "categories": ["f", "m"]},
    visits={"type": "integer", "minimum": 0},
)
ROWS = pd.DataFrame(
    {
        "email": ["ada@x.org", "ada@x.org", "bob@x.org", "cyd@x.org"],
        "phone": [4912345, 4912346, 4912347, 4912348],
        "city": ["Ulm", "Ulm", "Bonn", "Ulm"],
        "gender": ["f", "f", "m", "divers"],
        "visits": [1, 2, 3, 4],
    }
)


def run(folder, **more):
    raw, clean, bad = (folder / name for name in ("raw", "clean", "bad"))
    write_frame(ROWS, raw)
    rules = TableRules(quality=Quality(unique=["email"]), unused=("email", "phone"))
    report = validate(raw, SCHEMA, clean=clean, quarantine=bad, rules=rules, **more)
    return report, read_frame(clean), read_frame(bad)


def test_quarantine_hides_personal_values_and_unused_personal_columns_are_dropped(tmp_path):
    report, clean, bad = run(tmp_path)

    assert list(clean.columns) == ["city", "gender", "visits"]
    email, gender = bad["reasons"]
    assert_message(email, "email", "***")
    assert_message(gender, "gender", "***")
    assert set(bad[["email", "phone", "city", "gender"]].to_numpy().ravel()) == {"***"}
    assert set(report.examples.values()) == {"***"}


def test_a_refusal_hides_values(tmp_path):
    with raises(ContractError, "TooManyQuarantined", "email", 1, "***"):
        run(tmp_path, max_quarantined=0.1)


def test_groups_are_numbered_unless_the_project_names_them(tmp_path):
    clean = run(tmp_path)[1]

    first, second = hide_groups(clean, "city")
    assert_message(first, 1)
    assert_message(second, 2)
    assert hide_groups(clean, "gender").tolist() == ["f", "m"]
    assert hide_groups(clean, "visits").tolist() == [1, 3]
    salaries = contract(pay={"type": "float", "personal": True})
    frame = mark_personal(pd.DataFrame({"pay": [*range(100), None]}), salaries.columns)
    parts = hide_groups(frame, "pay")
    assert parts.value_counts().tolist() == [25] * 4
    assert_message("\n".join(sorted(parts.dropna().unique())), 1, 2, 3, 4)


def test_a_leaked_row_is_described_without_personal_values(tmp_path):
    clean = run(tmp_path)[1]

    with pytest.raises(LeakageError) as error:
        check_leakage(clean, clean)

    assert "'city': '***'" in str(error.value)
    assert "Ulm" not in str(error.value)


@pytest.mark.parametrize("line", ["ada@x.org,1,2", "ada@x.org,many"])
def test_a_source_error_is_reported_without_its_data(tmp_path, line):
    csv_file(
        tmp_path, "in.csv", "email,visits", "eve@x.org,none" if line[-1] == "y" else "e,1", line
    )
    columns = contract(email={"type": "string", "personal": True}, visits="integer").columns

    with pytest.raises((SourceError, ContractError)) as error:
        ingest(Source(path="in.csv"), [], columns, base=tmp_path, raw=tmp_path / "raw")

    assert "in.csv" in str(error.value)
    assert "ada" not in str(error.value)
    assert "many" not in str(error.value)
    assert error.value.__suppress_context__


def test_a_first_row_mistaken_for_a_header_is_not_shown(tmp_path):
    csv_file(tmp_path, "in.csv", "ada@x.org,Ulm", "bob@x.org,Bonn")
    columns = contract(mail={"type": "string", "personal": True}).columns

    with raises(SourceError, "UnknownColumn", "'mail'") as error:
        ingest(Source(path="in.csv"), [], columns, base=tmp_path, raw=tmp_path / "raw")

    assert "ada" not in str(error.value)
