"""Adds to a window whether a stable server's predictions make sense with the labels."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from sluice_core.types import GateQuery, Window
from sluice_judge.pair_evidence import Concern
from sluice_ledger.fit import Fit, Signal
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import FitQuery

RECHECK_SECONDS = 15.0
"""How often a doubt is checked again. Corrected labels can remove it, and move no cursor."""
_DOUBTS = {Signal.CONSTANT: Concern.CONSTANT_STABLE, Signal.CHANCE: Concern.STABLE_AT_CHANCE}


@dataclass(slots=True)
class _Check:
    attempt: tuple[str, str]
    fit: Fit
    due: float = 0.0


class StableFits:
    """Tests stable whenever it has new labels, until it is clearly better than chance."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._checks: dict[str, _Check] = {}

    def explain(self, ledger: Ledger, name: str, gate: GateQuery, window: Window) -> Window:
        """Call this after reading the window, so that the test includes the window's labels."""
        if not gate.checks_stable or window.error:
            return window
        check, attempt = self._checks.get(name), (gate.rollout, gate.stable)
        if check is None or check.attempt != attempt:
            check = self._checks[name] = _Check(attempt, Fit(cursor=0))
        signal = getattr(check.fit, gate.checks_stable)
        if self._clock() >= check.due if signal in _DOUBTS else signal is not Signal.CLEAR:
            cursor = 0 if signal in _DOUBTS else check.fit.cursor
            found = ledger.query(FitQuery(deployment=name, revision=gate.stable, cursor=cursor))
            check.fit = check.fit if cursor and found.cursor == cursor else found
            check.due = self._clock() + RECHECK_SECONDS
        doubt = _DOUBTS.get(getattr(check.fit, gate.checks_stable))
        return replace(window, doubt=doubt.value) if doubt else window
