"""KFP components for ingestion: fingerprint the sources, and read them."""

from sluice_components.ingest import step
from sluice_components.kfp_component import build_component

fingerprint = build_component(step.fingerprint)
ingest = build_component(step.ingest)
