"""Tab completion in a real bash, which splits words at `=`, `:` and `@`."""

import sys
from pathlib import Path

import pytest
from support.cli.terminal import Screen
from support.data.training_projects import write_wine_project
from support.local.simulated import SimulatedLaptop
from support.monitor.objects import write_incident

START = r"""
export HOME={folder} PATH={programs}:$PATH
cd
eval "$(sluice --show-completion)"
bind -x '"\C-t": echo "<$READLINE_LINE>"; READLINE_LINE='
PS1='ready '
"""


@pytest.fixture(scope="module")
def bash(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shell")
    write_incident(SimulatedLaptop.at(folder / "a:b@c").wants("v1").home.objects)
    write_wine_project(folder)
    (folder / "rc").write_text(START.format(folder=folder, programs=Path(sys.executable).parent))
    with Screen(["bash", "--rcfile", str(folder / "rc"), "-i"]) as screen:
        try:
            screen.until_it_shows("ready ")
            yield screen
        finally:
            screen.command.kill()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "rest"),
    [
        ("mon", "itor"),
        ("train -f slu", "ice.yaml"),
        ("rollout get --home=a:b@c ch", "urn"),
        ("rollout list --output=j", "son"),
        ("monitor --home ~/a:b@c ", "churn"),
        ("incidents ack --home 'a:b@c' ", "churn-1"),
        ("impact col", "umn"),
        ("impact column alco", "hol"),
        ("impact step val", "idate"),
        ("impact package scikit-l", "earn"),
        ("impact file win", "es.csv"),
    ],
)
def test_tab_completes_the_word(bash, typed, rest):
    bash.text = ""
    bash.type(f"sluice {typed}\t\x14")
    bash.until_it_shows(">\r\n")
    assert f"<sluice {typed}{rest} >" in bash.text
