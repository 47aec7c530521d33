"""Times the store, the groups and the history at three sizes."""
