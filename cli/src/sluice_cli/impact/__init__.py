"""`sluice impact`: the steps, models and deployments that a change would touch."""
