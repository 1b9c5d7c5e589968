# Tests that fail because of a known fault of Isthmus, with that fault. A test of this list fails the run when it passes.
endpoints/test_remote_pods.py::test_session_affinity_keeps_a_client_on_one_pod[east/e2e-plain]:
  kube-proxy without a cluster CIDR drops connections to the VIP of an import with session affinity
# Fix it together with the fault above, which it hides from Services that got their affinity after the export.
endpoints/test_remote_pods.py::test_changed_session_affinity_reaches_kube_proxy:
  the agent does not update the derived Service when only the session affinity changes
endpoints/test_lifecycle.py::test_sixty_sidecars_fit_into_the_default_inotify_limit:
  each sidecar has four inotify instances, so the 33rd of a node crashes
