"""A double of the Kubeflow Pipelines API."""
