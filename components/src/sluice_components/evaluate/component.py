"""The KFP component for evaluation."""

from sluice_components.evaluate import step
from sluice_components.kfp_component import build_component

evaluate = build_component(step.evaluate)
