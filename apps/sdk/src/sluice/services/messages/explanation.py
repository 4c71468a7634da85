"""The parts of an explanation that front ends show."""

from sluice_judge.explain.result import Explanation, Finding, format_share

__all__ = ["Explanation", "Finding", "format_share"]
