"""The KFP component for batch prediction."""

from sluice_components.kfp_component import build_component
from sluice_components.predict import step

predict = build_component(step.predict)
