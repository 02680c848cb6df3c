"""Compares Docker Compose with exports that run on Kubernetes (`make behave TARGET=kubernetes`)."""
