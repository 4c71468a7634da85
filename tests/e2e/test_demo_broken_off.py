"""Ctrl-C at any point of the demo is reported and leaves no process behind."""

from collections.abc import Callable, Iterator

import pytest
from sluice_cli.demo import INTERRUPTED_MESSAGE
from support.cli.small_demo import Performance, write_small_demo
from support.eventually import eventually

pytestmark = pytest.mark.stress

MOMENTS: dict[str, Callable[[Performance], object]] = {
    "copy": lambda demo: (demo.out / "project").exists(),
    "program": lambda demo: (demo.out / "project" / "waiting").exists(),
    "training": lambda demo: any((demo.out / "workspace" / "logs").glob("*")),
    "start": lambda demo: (demo.out / "home" / "logs" / "controller.log").exists(),
    "canary": lambda demo: len(demo.observed("Weight")) == 2,
}
"""In chronological order. Each point has a different kind of child process to stop."""


@pytest.fixture
def play(tmp_path) -> Iterator[Callable[..., Performance]]:
    """A function that starts a demo. Nothing of the demo may remain after the test."""
    playing: list[Performance] = []

    def begin(moment: str = "", **how: bool) -> Performance:
        prepare = ["tables.py", "waits.py"] if moment == "program" else ["tables.py"]
        project = write_small_demo(tmp_path / "project", prepare=prepare)
        demo = Performance(out=tmp_path / "out", project=project, **how)
        playing.append(demo)
        eventually(lambda: MOMENTS[moment](demo) or fell(demo), within=800)
        return demo

    yield begin
    for demo in playing:
        demo.kill()
        eventually(lambda demo=demo: demo.left_behind() == [], within=10)


def fell(demo: Performance) -> bool:
    """Fail the test if the demo has already exited, because it can no longer reach the point."""
    if demo.process.poll() is None:
        return False
    pytest.fail(demo.end()[-4000:])


@pytest.mark.parametrize("moment", ["copy", "program", "canary"])
def test_an_interrupted_demo_reports_it_and_leaves_no_process(play, moment):
    demo = play(moment)
    demo.ctrl_c()
    said = demo.end()
    assert demo.process.returncode == 130, said[-4000:]
    assert INTERRUPTED_MESSAGE in said
    assert "Traceback" not in said
    assert demo.left_behind() == []


@pytest.mark.parametrize("moment", ["program", "training", "start"])
def test_children_that_do_not_get_the_signal_exit_too(play, moment):
    demo = play(moment)
    demo.interrupt_alone()
    said = demo.end()
    assert (demo.process.returncode, INTERRUPTED_MESSAGE in said) == (130, True), said[-4000:]
    assert demo.left_behind() == []


def test_a_second_ctrl_c_leaves_nothing_either(play):
    demo = play("training")
    demo.ctrl_c()
    demo.ctrl_c()
    demo.end()
    assert demo.process.returncode != 0
    eventually(lambda: demo.left_behind() == [], within=10)


def test_make_demo_can_be_interrupted_too(play):
    demo = play("program", through_make=True)
    demo.ctrl_c()
    assert INTERRUPTED_MESSAGE in demo.end()
    assert demo.process.returncode != 0
    assert demo.left_behind() == []
