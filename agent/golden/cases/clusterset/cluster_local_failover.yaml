# The local name also has the endpoints of west.
kind: Settings
cluster_local_failover: true
