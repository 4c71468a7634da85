"""Local midnights are 23 or 25 hours apart when daylight saving time starts or ends."""

import numpy as np
import pandas as pd
import pytest
from sluice.services.project import write_draft
from sluice_components.ingest.stage import ingest_plain
from sluice_components.project.load import load_project
from sluice_pipelines.arguments import build_arguments


@pytest.mark.slow
@pytest.mark.parametrize(("freq", "rows", "horizon"), [("D", 365, "7d"), ("MS", 72, "90d")])
def test_daylight_saving_time_changes_no_lag(tmp_path, freq, rows, horizon):
    def compute_lags(zone):
        days = pd.date_range("2021-01-01", periods=rows, freq=freq, tz=zone)
        table = pd.DataFrame({"day": days, "store": "kiosk", "sales": np.arange(rows) + 0.5})
        table.to_parquet(source := tmp_path / "rows.parquet")
        file, raw = tmp_path / f"{len(zone)}.yaml", str(tmp_path / "raw")
        options = {"series": ["store"], "horizon": horizon}
        write_draft("sales", file, {"path": str(source)}, "sales", **options)
        project = load_project(file)
        ingest_plain(str(tmp_path), **build_arguments(project).ingest, raw=raw)
        return pd.read_parquet(raw, columns=list(project.features.lags))

    pd.testing.assert_frame_equal(compute_lags("Europe/Berlin"), compute_lags("UTC"))
