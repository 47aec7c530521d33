"""The benchmark of sharded state. `main` has its method."""
