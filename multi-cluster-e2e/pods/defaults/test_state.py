"""The tests of regional data stores, which need no proxy."""

from labels.test_state import (
    labeled_stores,
    regional_stores,
    test_dry_run_lists_what_the_labels_would_do,
    test_only_the_stateless_service_fails_over_also_after_a_restart_of_the_agents,
    test_removal_of_a_label_warns_of_the_failover_that_it_ends,
    test_scope_outlasts_its_export_and_its_service,
)

__all__ = [
    "labeled_stores",
    "regional_stores",
    "test_dry_run_lists_what_the_labels_would_do",
    "test_only_the_stateless_service_fails_over_also_after_a_restart_of_the_agents",
    "test_removal_of_a_label_warns_of_the_failover_that_it_ends",
    "test_scope_outlasts_its_export_and_its_service",
]
