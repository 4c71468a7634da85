"""`sluice predict`: from its options to a batch, here or in a cluster, and its result."""
