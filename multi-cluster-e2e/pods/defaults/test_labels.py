"""The tests of the phase `labels` that need no proxy."""

from labels.test_failover import (
    test_added_endpoints_respect_fences_and_scopes,
    test_backend_moves_for_good,
    test_backend_moves_to_west_and_back_without_a_failed_request,
    test_commands_say_what_the_label_cannot_do,
    test_unready_pod_fails_over_with_and_without_servers,
)

__all__ = [
    "test_added_endpoints_respect_fences_and_scopes",
    "test_backend_moves_for_good",
    "test_backend_moves_to_west_and_back_without_a_failed_request",
    "test_commands_say_what_the_label_cannot_do",
    "test_unready_pod_fails_over_with_and_without_servers",
]
