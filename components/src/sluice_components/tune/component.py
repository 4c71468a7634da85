"""KFP components for hyperparameter search."""

from sluice_components.kfp_component import build_component
from sluice_components.tune import step

run_trials = build_component(step.run_trials)
tune = build_component(step.tune)
