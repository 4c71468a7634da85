"""A row that trains also predicts: each entry point gives its offline prediction."""

import pytest
from support.data.entry_points import open_entry_points, read_rows
from support.data.spelled_sources import write_source


@pytest.mark.parametrize(("seed", "host"), [(1, "mlserver"), (5, "asgi")])
def test_raw_rows_get_the_offline_prediction(tmp_path, seed, host):
    project = write_source(tmp_path, seed)

    with open_entry_points(tmp_path, project, host) as model:
        expected = model.predict_offline()
        differences = {
            (reader, name): model.count_differences(name, rows[:20], expected[:20])
            for reader, rows in read_rows(tmp_path / project.source.path, project.source).items()
            for name in model.names
        }

    assert "edge" in model.names
    assert len(set(expected)) == len(expected)
    assert {key: count for key, count in differences.items() if count} == {}
