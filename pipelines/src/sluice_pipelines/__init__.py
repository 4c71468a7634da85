"""The training and prediction pipelines, which run locally, as Pods or on Kubeflow."""
