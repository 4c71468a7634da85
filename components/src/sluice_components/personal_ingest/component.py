"""KFP components for a project with subjects, masks or pseudonyms."""

from sluice_components.kfp_component import build_component
from sluice_components.personal_ingest import step

fingerprint_privacy = build_component(step.fingerprint_privacy)
ingest = build_component(step.ingest)
index_subjects = build_component(step.index_subjects)
