"""The interface of the backends that serve models in a cluster, and the code that they share."""
