"""Detection of a yearly time series, which is slow."""

from sluice_components.draft import years
from sluice_components.draft.project import draft_project
from sluice_components.project.source import Source
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from support.messages import assert_message


def test_time_series_detection_runs_only_once(tmp_path, monkeypatch):
    cars = [f"{1990 + n * n % 17},{n * 7 % 83},{n * 31 % 59}" for n in range(120)]
    (tmp_path / "cars.csv").write_text("\n".join(["year,power,price", *cars]))
    profile = profile_table([TableFile.from_path(tmp_path / "cars.csv")], TableFormat())
    found, is_series = [], years._is_series
    monkeypatch.setattr(years, "_is_series", lambda *asked: found.append(is_series(*asked)))

    text = draft_project("cars", Source(path="cars.csv"), profile, "price").text

    assert found == [False]
    (comment,) = (line for line in text.splitlines() if line.startswith("# year"))
    assert_message(comment)
