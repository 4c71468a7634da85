"""`sluice --version` and where it reads the version from."""

import sys

from sluice_base.version import VERSION
from support.cli.command_line import sluice


def test_the_command_prints_its_version(tmp_path):
    assert sluice(tmp_path, "--version").stdout == f"sluice {VERSION}\n"


def test_the_version_is_read_from_the_single_wheel_distribution(tmp_path, monkeypatch):
    record = tmp_path / "sluice-9.8.7.dist-info" / "METADATA"
    record.parent.mkdir()
    record.write_text("Metadata-Version: 2.4\nName: sluice\nVersion: 9.8.7\n")
    monkeypatch.setattr(sys, "path", [str(tmp_path)])
    assert VERSION == "9.8.7"
