# The mesh denies unknown destinations.
kind: Settings
outbound: REGISTRY_ONLY
