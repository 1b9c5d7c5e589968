//! Reads manifests: YAML or JSON files with Kubernetes objects. Each error has its position and
//! field. The agent uses it for a directory of files, and `isthmus analyze` and `isthmus migrate`
//! for any files.
//!
//! Reading order: [`limits`] → [`yaml`] (bytes to documents with positions) → [`object`] (documents
//! to objects) → [`merge`] (all files together) → [`analysis`] → [`istio`] → [`verdict`] (the
//! comparison with Istio).

pub mod analysis;
pub mod istio;
pub mod limits;
pub mod merge;
pub mod object;
pub mod verdict;
pub mod yaml;
