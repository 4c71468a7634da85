"""The KFP component for the train/hold-out split."""

from sluice_components.kfp_component import build_component
from sluice_components.split import step

split = build_component(step.split)
