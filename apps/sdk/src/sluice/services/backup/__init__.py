"""`sluice backup`: back up and restore Kubernetes objects, databases and buckets."""
