//! Compares the checked-in code in `src/gen` with the code generated from the `.proto` files.
//!
//! After a change to a `.proto` file, regenerate the code: `ISTHMUS_REGENERATE=1 cargo test -p
//! federation-api -p agent-api generated`. The crate has no `build.rs`, so its users need no code
//! generator.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use protox::Compiler;

/// The directory of the crate whose test is running.
fn crate_dir() -> PathBuf {
    crate::path_variable("CARGO_MANIFEST_DIR").expect("cargo runs the test")
}

pub fn generate_files(
    out: &Path,
    protos: &[&str],
    config: tonic_prost_build::Builder,
) -> anyhow::Result<()> {
    let mut compiler =
        Compiler::new(["proto", "../../federation/api/proto"].map(|path| crate_dir().join(path)))?;

    // Required for the documentation of the generated types.
    compiler
        .include_source_info(true)
        .include_imports(true)
        .open_files(protos)?;

    config
        .out_dir(out)
        // Sorted maps give equal messages the same encoding.
        .btree_map(".")
        // Shares items between watchers without copying them.
        .bytes(".isthmus.federation.v1.WatchResponse")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}

fn files_in(dir: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        files.insert(
            entry.file_name().to_string_lossy().into_owned(),
            fs::read_to_string(entry.path())?,
        );
    }

    Ok(files)
}

pub fn assert_code_is_current(
    generate: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let fresh = tempfile::tempdir()?;
    generate(fresh.path())?;
    let fresh = files_in(fresh.path())?;
    let checked_in = crate_dir().join("src/gen");

    if std::env::var_os("ISTHMUS_REGENERATE").is_some() {
        for name in files_in(&checked_in)?
            .keys()
            .filter(|name| !fresh.contains_key(*name))
        {
            fs::remove_file(checked_in.join(name))?;
        }

        for (name, content) in &fresh {
            fs::write(checked_in.join(name), content)?;
        }
    }

    let present = files_in(&checked_in)?;
    assert_eq!(
        present.keys().collect::<Vec<_>>(),
        fresh.keys().collect::<Vec<_>>(),
        "the set of files differs; regenerate the code"
    );

    for (name, content) in &fresh {
        assert!(
            present.get(name) == Some(content),
            "{name} is outdated; regenerate the code"
        );
    }

    Ok(())
}

pub fn assert_lists_all_files(mut listed: Vec<&str>) -> anyhow::Result<()> {
    let root = crate_dir().join("proto");
    let mut found = Vec::new();
    let mut dirs = vec![root.clone()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
            } else {
                found.push(path.strip_prefix(&root)?.to_string_lossy().into_owned());
            }
        }
    }
    found.sort();

    listed.sort_unstable();
    assert_eq!(found, listed);
    Ok(())
}
