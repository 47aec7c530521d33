"""Measures the failover of PostgreSQL under Headcount and under Patroni."""
