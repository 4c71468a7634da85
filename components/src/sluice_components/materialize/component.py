"""The KFP component that fills the online store."""

from sluice_components.kfp_component import build_component
from sluice_components.materialize import step

materialize = build_component(step.materialize)
