"""The KFP component that matches an automatic threshold to the champion."""

from sluice_components.kfp_component import build_component
from sluice_components.match_threshold import step

match_threshold = build_component(step.match_threshold)
