"""KFP component for deployment."""

from sluice_components.deploy import step
from sluice_components.kfp_component import build_component

deploy = build_component(step.deploy)
