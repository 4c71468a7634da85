"""KFP component for the serving test."""

from sluice_components.kfp_component import build_component
from sluice_components.serving_test import step

serving_test = build_component(step.serving_test)
