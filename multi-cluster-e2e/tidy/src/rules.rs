//! One module per rule.

pub mod banned_attributes;
pub mod crate_edges;
pub mod crate_manifests;
pub mod disguised_conditions;
pub mod document_links;
pub mod machine_paths;
pub mod no_planted_defects;
pub mod plain_words;
pub mod pure_crates;
pub mod required_files;
pub mod source_files;
pub mod specified_tests;
pub mod test_sleeps;
