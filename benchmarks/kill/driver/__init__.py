"""Measures how soon a cluster knows that a process was killed."""
