//! Depends on every third-party crate of the workspace and holds no code.
//!
//! Cargo builds a third-party crate once for each set of features, and unifies features over the
//! packages that are selected. The tests of each crate depend on this package, so that
//! `cargo test -p NAME` reuses what the whole workspace built.
