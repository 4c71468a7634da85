"""`sluice predict`: run a batch prediction locally or in a cluster, and print its result."""
