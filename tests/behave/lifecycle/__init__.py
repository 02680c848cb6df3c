"""Compares sequences of commands under Docker Compose and under muster."""
