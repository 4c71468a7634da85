"""KFP component for training."""

from sluice_components.kfp_component import build_component
from sluice_components.train import step

train = build_component(step.train)
