"""Model packages, imported models and MLflow."""
