"""Tests of the dashboard in a real browser. See README.md."""
