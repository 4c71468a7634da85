"""A later release, which has other rules and other statistics."""

import pytest
from sluice_core.rules_version import CURRENT_RULES
from sluice_judge.evidence import Effect
from sluice_operator.controller import figures
from sluice_operator.rollout import decide, replay
from sluice_operator.rollout.rules.attempts import stay_idle


def change_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the rules and the figures without a branch, and raise the version of the rules."""
    monkeypatch.setattr(replay, "CURRENT_RULES", CURRENT_RULES + 1)
    monkeypatch.setattr(decide, "RULES", (stay_idle,))
    monkeypatch.setattr(figures, "estimate_effect", lambda *_: Effect(est=-1.0, lo=-2.0, hi=0.0))
    for name in ("explain_gate", "summarize"):
        monkeypatch.setattr(figures, name, lambda *_: "other figures")
