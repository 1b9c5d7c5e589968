//! Limits for files and their contents: far above what `kubectl get -A -o yaml` prints for a large
//! cluster. Reading 47 MB with 10,000 Services and as many EndpointSlices takes 0.5 GB of memory.

/// Maximum size of a file in bytes, and of its scalars with aliases expanded.
pub const MAX_FILE_BYTES: u64 = 128 * 1024 * 1024;
/// Maximum number of documents in one file.
pub const MAX_DOCUMENTS: usize = 50_000;
/// Maximum number of scalars, sequences and mappings in one file, aliases expanded.
pub const MAX_NODES: usize = 8_000_000;
/// Deepest nesting in one document.
pub const MAX_DEPTH: usize = 64;
/// Maximum number of anchors, of aliases, and of merge keys in one file.
pub const MAX_ANCHORS: usize = 50_000;
/// Maximum number of parser events that the aliases of one file may replay. Stops anchors that
/// expand exponentially.
pub const MAX_REPLAYED: usize = 500_000;
/// Maximum number of problems reported for one file.
pub const MAX_PROBLEMS_PER_FILE: usize = 100;
