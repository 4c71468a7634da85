"""A project that states no limit does not train on a table that has lost over 5% of its rows."""

import pandas as pd
from sluice_components.errors import ContractError
from sluice_components.ingest.stage import ingest_plain
from sluice_components.validate.stage import validate_plain
from sluice_pipelines.arguments import build_arguments
from support.messages import raises
from support.models.stages import build_project

SCHEMA = [{"name": "days", "type": "float", "minimum": 0}, {"name": "y", "type": "float"}]


def count_quarantined(folder, negative, **sections):
    rows = pd.DataFrame({"days": [-1.0] * negative + [3.0] * (100 - negative), "y": 1.5})
    rows.to_csv(folder / "rows.csv", index=False)
    arguments = build_arguments(build_project(rows, "y", schema=SCHEMA, **sections))
    raw, clean, bad, page = (str(folder / name) for name in ("raw", "clean", "bad", "page"))
    ingest_plain(str(folder), **arguments.ingest, raw=raw)
    found = validate_plain(raw, clean=clean, quarantine=bad, page=page, **arguments.validate)
    return found["quarantined"]


def test_more_than_5_percent_fail_and_name_the_minimum(tmp_path):
    with raises(ContractError, "TooManyQuarantined", "6 of 100", "days", "`minimum: 0`"):
        count_quarantined(tmp_path, 6)


def test_5_percent_or_a_stated_share_pass(tmp_path):
    assert count_quarantined(tmp_path, 5) == 5
    assert count_quarantined(tmp_path, 30, max_quarantined=0.4) == 30
