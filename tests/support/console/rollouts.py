"""Simulated rollouts for the console's rollout screen."""

import html
import re
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread

from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Behaviour

from support.local.simulated import NAME, SimulatedLaptop, uri, wanted

ADDRESS = f"/deployments/default/{NAME}"
ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
QUALITY = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.02"}
LATENCY = {"name": "latency", "metric": "LatencyExceedance", "threshold": "250ms"}


def start(laptop: SimulatedLaptop, version: str, behaviour: Behaviour, steps, gates, **more):
    """Apply a version with a canary policy."""
    laptop.world.behaviours[uri(version)] = behaviour
    strategy = {"type": "Canary", "steps": steps}
    laptop.home.apply(wanted(version, strategy=strategy, gates=gates, **more))
    return laptop


@contextmanager
def reconcile_in_background(laptop: SimulatedLaptop, pause: float = 0.02) -> Iterator[None]:
    """Process actions like a running installation, whose clock stands still."""
    stopped = Event()

    def reconcile():
        while not stopped.wait(pause):
            laptop.seconds += 0.1
            laptop.look()

    thread = Thread(target=reconcile)
    with hold_lock(laptop.home):
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()


def find_links(text: str, part: str) -> list[str]:
    """Return the addresses in a page that contain some text."""
    return [html.unescape(one) for one in re.findall(r'href="([^"]*)"', text) if part in one]
