"""The KFP component for packaging."""

from sluice_components.kfp_component import build_component
from sluice_components.package import step

package = build_component(step.package)
