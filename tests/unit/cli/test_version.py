"""`sluice --version`."""

from sluice_base.version import VERSION
from support.cli.command_line import sluice


def test_the_command_prints_its_version(tmp_path):
    assert sluice(tmp_path, "--version").stdout == f"sluice {VERSION}\n"
