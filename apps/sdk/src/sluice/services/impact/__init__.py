"""`sluice impact`: find the steps, models and deployments that a change would affect."""
