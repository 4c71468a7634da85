"""Erased subjects, masks and pseudonyms in `ingest`."""

import hmac
from concurrent.futures import ThreadPoolExecutor

import pandas as pd
import pytest
from sluice_components.dataset import Dataset, read_frame
from sluice_components.errors import ComponentError, ProjectError
from sluice_components.personal_ingest.stage import fingerprint_privacy_plain, ingest_private_plain
from sluice_components.privacy.index import SubjectIndex
from sluice_components.privacy.keys import derive_index_key
from sluice_components.privacy.ledgers import list_ledgers, record_home
from sluice_components.privacy.plan import plan_privacy
from sluice_components.privacy.pseudonyms import mask_column, pseudonymize_column
from sluice_components.project.config import as_parameter
from sluice_components.project.load import load_project
from sluice_components.table.origin import read_origin
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.subjects import spell_subject
from sluice_pipelines.arguments import build_arguments
from support.data.people import ERASED, KEPT, KEY, find_text, write_people

KEY_VARIABLE = "SLUICE_PSEUDONYM_KEY"
ENGINES = pytest.mark.parametrize(
    "engine", [{}, {"engine": {"duckdb": {}}}], ids=["memory", "duckdb"]
)


def erase(folder, *subjects):
    with SqliteLedger(folder / ".sluice" / "ledger.db") as ledger:
        ledger.erase_subjects(subjects)


def plan(file):
    return as_parameter(plan_privacy(load_project(file)))


def ingest(file, expected=""):
    arguments, out = build_arguments(load_project(file)).ingest, file.parent / "out"
    paths = {"raw": str(out / "raw"), "subjects": str(out / "subjects"), "expected": expected}
    return ingest_private_plain(str(file.parent), arguments, plan(file), **paths)


def read_index(folder):
    return SubjectIndex.parse((folder / "out" / "subjects").read_bytes())


@pytest.mark.slow
@ENGINES
def test_the_table_equals_that_of_sources_without_the_erased_subject(tmp_path, engine):
    expected = ingest(write_people(tmp_path / "without", without=ERASED))
    erase(folder := tmp_path / "with", ERASED)

    found = ingest(write_people(folder, **engine))

    assert (found["digest"], found["rows"]) == (expected["digest"], 118)
    assert found["privacy"]["erased_rows"] == 5
    assert found["warnings"] == ["left out 5 rows of erased subjects"]
    assert read_index(folder).find([ERASED, KEPT, "other"], b"") == [1]
    assert not find_text(folder / "out", ERASED)
    part = next(Dataset.open(folder / "out" / "raw").iter_frames())
    assert list(read_origin(part, [6, 7])) == ["loans.csv:8", "loans.csv:10"]


@ENGINES
def test_a_subject_from_a_join_removes_the_rows_that_it_is_joined_to(tmp_path, engine):
    join = {"source": {"path": "branches.csv"}, "on": ["branch"], "columns": ["manager"]}
    schema = [
        {"name": "manager", "type": "string", "personal": True},
        *({"name": name, "type": "integer"} for name in ("age", "branch", "repaid")),
    ]
    rest = {"features": {"numeric": ["age"]}, "split": {"method": "stratified", "holdout": 0.3}}
    sections = {"joins": [join], "views": [], "schema": schema, "subject": "manager", **rest}
    erase(tmp_path, ERASED)

    ingest(write_people(tmp_path, **sections, **engine))

    assert set(read_frame(tmp_path / "out" / "raw")["branch"]) == {0, 2, 3}


@ENGINES
def test_no_output_has_a_replaced_value_and_erasure_still_works(tmp_path, monkeypatch, engine):
    monkeypatch.setenv(KEY_VARIABLE, KEY)
    erase(tmp_path, ERASED)

    found = ingest(write_people(tmp_path, mask=["phone"], pseudonymize=["person"], **engine))

    raw, index = read_frame(tmp_path / "out" / "raw"), read_index(tmp_path)
    assert not [one for one in ("person-0", "49000", KEY) if find_text(tmp_path / "out", one)]
    assert raw["person"][7] == hmac.digest(KEY.encode(), KEPT.encode(), "sha256")[:16].hex()
    assert (raw["person"].nunique(), set(raw["phone"]), raw["staff"].count()) == (59, {0}, 88)
    assert index.find([ERASED, KEPT], derive_index_key(KEY.encode())) == [1]
    assert index.find([KEPT], b"") == []
    assert KEY not in str(found)


def test_replacement_keeps_missing_values_and_hides_unreadable_ones():
    frame = pd.DataFrame(
        {
            "id": pd.array([7, None, 7, 8], dtype="Int64"),
            "unreadable:id": pd.array([None, "seven", None, None], dtype="str"),
            "born": pd.array(["1990-01-02", None, None, None], dtype="datetime64[us]"),
            "name": pd.array(["Ann", None, "Bob", "Cy"], dtype="str"),
        }
    )
    types = frame.dtypes

    pseudonymize_column(frame, "id", KEY.encode())
    mask_column(frame, "born")
    mask_column(frame, "name")

    assert frame.dtypes.equals(types)
    assert frame["id"][0] == frame["id"][2] not in {7, frame["id"][3]}
    assert list(frame.iloc[1].isna()) == [True, False, True, True]
    assert (frame["unreadable:id"][1], frame["name"][0], frame["born"][0].year) == (
        "***",
        "***",
        1970,
    )


def test_a_personal_key_of_a_view_is_kept_only_for_the_steps_that_look_it_up(tmp_path):
    def list_unused(**sections):
        view = {"name": "v", "source": {"path": "visits.csv"}, "key": ["person"]}
        view["aggregates"] = [{"name": "visits", "count": "*"}]
        split = {"method": "stratified", "holdout": 0.3}
        file = write_people(tmp_path, views=[view], split=split, **sections)
        return load_project(file).table_rules.unused

    assert list_unused() == ("person", "phone")
    assert list_unused(serving_test={}) == ("phone",)
    assert list_unused(champion={"metric": "accuracy"}) == ("phone",)


def test_numbers_have_one_spelling_but_texts_keep_theirs():
    texts = ("007", " +7.0", "0", "-07", "7a", "70")

    assert [spell_subject(one, is_integer=True) for one in texts] == [
        "7",
        "7",
        "0",
        "-7",
        "7a",
        "70",
    ]
    assert spell_subject("007", is_integer=False) == "007"


def test_a_new_list_or_key_changes_the_cache_key_and_fails_a_started_run(tmp_path, monkeypatch):
    monkeypatch.setenv(KEY_VARIABLE, KEY)
    file = write_people(tmp_path, pseudonymize=["phone"])
    first = fingerprint_privacy_plain(str(tmp_path), plan(file))
    erase(tmp_path, ERASED)
    second = fingerprint_privacy_plain(str(tmp_path), plan(file))
    monkeypatch.setenv(KEY_VARIABLE, KEY.upper())

    assert len({first, second, fingerprint_privacy_plain(str(tmp_path), plan(file))}) == 3
    with pytest.raises(ComponentError, match="changed after this run started"):
        ingest(file, first)


def test_training_stops_if_the_list_cannot_be_read(tmp_path):
    (tmp_path / ".sluice-erasures").mkdir()
    (tmp_path / ".sluice-erasures" / "1.json").write_text("{")

    with pytest.raises(ComponentError, match="cannot read the list of erased subjects"):
        ingest(write_people(tmp_path))


def test_a_workspace_remembers_the_list_of_another_state_directory(tmp_path):
    erase(tmp_path / "other", ERASED)
    record_home(tmp_path / "work", home := tmp_path / "other" / ".sluice")

    assert any(str(home) in url for url in list_ledgers(tmp_path, tmp_path / "work"))
    home.rename(tmp_path / "moved")
    with pytest.raises(ProjectError, match="its erasure list is gone"):
        list_ledgers(tmp_path, tmp_path / "work")


def test_concurrent_erasures_do_not_make_a_workspace_forget_a_list(tmp_path):
    homes = [tmp_path / str(number) for number in range(16)]
    for home in homes:
        home.mkdir()
        (home / "ledger.db").touch()
    with ThreadPoolExecutor(len(homes)) as pool:
        list(pool.map(lambda home: record_home(tmp_path / "work", home), homes))

    found = list_ledgers(tmp_path, tmp_path / "work")
    assert all(any(f"{home}/" in url for url in found) for home in homes)


def test_a_table_with_only_erased_subjects_is_refused(tmp_path):
    erase(tmp_path, *(f"person-{number:04}" for number in range(60)))

    with pytest.raises(ComponentError, match="every row belongs to an erased subject"):
        ingest(write_people(tmp_path, views=[], features={"numeric": ["age"]}, schema=SMALL))


SMALL = [
    {"name": "person", "type": "string", "personal": True},
    *({"name": name, "type": "integer"} for name in ("age", "branch", "staff", "repaid")),
]


@pytest.mark.parametrize(("key", "fault"), [("", "is not set"), ("short", "has fewer than 32")])
def test_pseudonyms_need_a_long_key(tmp_path, monkeypatch, key, fault):
    monkeypatch.setenv(KEY_VARIABLE, key)

    with pytest.raises(ComponentError, match=f"{KEY_VARIABLE} {fault}"):
        ingest(write_people(tmp_path, pseudonymize=["person"]))


@pytest.mark.parametrize(
    ("sections", "message"),
    [
        ({"subject": "nobody"}, "'nobody' is not in the schema"),
        ({"subject": "branch"}, "add `personal: true` to 'branch'"),
        ({"subject": "visits"}, "is a feature of a view"),
        ({"mask": ["phone"], "pseudonymize": ["phone"]}, "list it only once"),
        ({"mask": ["person"]}, "also in `split.by`, but all masked values are equal"),
        ({"pseudonymize": ["phone"], "features": {"numeric": ["phone"]}}, "requests and labels"),
        ({"pseudonymize": ["person"], "slices": ["person"]}, "also in `slices`"),
        ({"pseudonymize": ["phone"], "quality": {"compare": ["age<phone"]}}, "needs the raw"),
    ],
)
def test_a_project_that_would_misuse_a_personal_column_is_refused(tmp_path, sections, message):
    with pytest.raises(ProjectError, match=message):
        load_project(write_people(tmp_path, **sections))
