"""The KFP component for the final fit."""

from sluice_components.kfp_component import build_component
from sluice_components.refit import step

refit = build_component(step.refit)
