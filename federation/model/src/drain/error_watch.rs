//! Detects that a drain causes errors.
