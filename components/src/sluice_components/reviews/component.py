"""KFP components that fingerprint the reviewed rows and add them to the training rows."""

from sluice_components.kfp_component import build_component
from sluice_components.reviews import step

fingerprint_reviews = build_component(step.fingerprint_reviews)
add_reviews = build_component(step.add_reviews)
