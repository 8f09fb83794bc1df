"""The generated message of an aggregated record."""
