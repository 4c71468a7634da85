"""The KFP component for validation."""

from sluice_components.kfp_component import build_component
from sluice_components.validate import step

validate = build_component(step.validate)
