"""Which changed paths affect a source."""

import pytest
from sluice.services.impact.file import _overlaps


@pytest.mark.parametrize(
    ("source", "changed", "expected"),
    [
        ("raw/a.csv", "./raw/../raw/a.csv", True),
        ("raw/a.csv", "raw", True),
        ("raw/a.csv", "raw/b.csv", False),
        ("raw-2/a.csv", "raw", False),
        ("raw", "raw/2024/a.csv", True),
        ("raw", "raw/_SUCCESS", False),
        ("raw/*.csv", "raw/new.csv", True),
        ("raw/*.csv", "raw/new.json", False),
        ("raw/**/*.csv", "raw/2024/05/a.csv", True),
        ("shop.db", "sqlite:///shop.db", True),
        ("s3://shop/raw", "s3://shop/raw/a.csv", True),
        ("s3://shop/raw", "s3://shop/raw-2/a.csv", False),
        ("postgresql://ann:$PW@db/shop?sslmode=require", "postgresql://db/shop", True),
    ],
)
def test_a_change_affects_the_sources_that_read_it(
    tmp_path, monkeypatch, source, changed, expected
):
    monkeypatch.chdir(tmp_path)
    assert _overlaps(source, changed) is expected


def test_a_symlink_counts_under_its_own_name_and_that_of_its_target(tmp_path):
    (tmp_path / "raw").mkdir()
    (tmp_path / "export.txt").touch()
    link = tmp_path / "raw/a.csv"
    link.symlink_to(tmp_path / "export.txt")
    assert _overlaps(f"{tmp_path}/raw/*.csv", str(link))
    assert _overlaps(str(link), f"{tmp_path}/export.txt")
