//! Checks that the generated code in `src/gen` matches `proto`. To regenerate it, run
//! `ISTHMUS_REGENERATE=1 cargo test -p agent-envoy-api`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use protox::Compiler;

fn crate_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn files_in(dir: &Path) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    let entries = fs::read_dir(dir)?.map(|entry| {
        let path = entry?.path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        Ok((name, fs::read(path)?))
    });

    entries.collect()
}

fn generate(out: &Path) -> anyhow::Result<()> {
    let protos = crate_dir().join("proto");
    let mut compiler = Compiler::new([&protos])?;
    compiler
        .include_imports(true)
        .open_files(files_in(&protos)?.keys())?;
    fs::write(
        out.join("descriptors.bin"),
        compiler.encode_file_descriptor_set(),
    )?;

    let mut prost = tonic_prost_build::Config::new();
    prost
        .enable_type_names()
        .type_name_domain(["."], "type.googleapis.com")
        .include_file("packages.rs");

    tonic_prost_build::configure()
        .out_dir(out)
        // Maps must be sorted, because the agent compares encoded messages by hash.
        .btree_map(".")
        .compile_fds_with_config(compiler.file_descriptor_set(), prost)?;
    Ok(())
}

#[test]
fn checked_in_code_matches_the_protos() -> anyhow::Result<()> {
    let fresh = tempfile::tempdir()?;
    generate(fresh.path())?;
    let fresh = files_in(fresh.path())?;
    let checked_in = crate_dir().join("src/gen");

    if std::env::var_os("ISTHMUS_REGENERATE").is_some() {
        fs::remove_dir_all(&checked_in)?;
        fs::create_dir_all(&checked_in)?;
        for (name, content) in &fresh {
            fs::write(checked_in.join(name), content)?;
        }
    }

    let current = files_in(&checked_in)?;
    assert!(
        current.keys().eq(fresh.keys()),
        "src/gen has missing or additional files: regenerate it"
    );

    for (name, content) in &fresh {
        assert!(
            current.get(name) == Some(content),
            "src/gen/{name} does not match its proto: regenerate it"
        );
    }

    Ok(())
}
