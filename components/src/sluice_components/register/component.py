"""KFP components for champion lookup and registration."""

from sluice_components.kfp_component import build_component
from sluice_components.register import step

champion = build_component(step.champion)
register = build_component(step.register)
