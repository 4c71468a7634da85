"""The pipelines that users start from a form in the Kubeflow UI, without a project folder."""
