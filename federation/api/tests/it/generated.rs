//! The checked-in code matches the `.proto` files.

use federation_testkit::protobuf::generator::{
    assert_code_is_current, assert_lists_all_files, generate_files,
};

const PROTOS: [&str; 5] = [
    "isthmus/federation/v1/catalog.proto",
    "isthmus/federation/v1/measurements.proto",
    "isthmus/federation/v1/federation.proto",
    "isthmus/federation/v1/admin.proto",
    "isthmus/raft/v1/raft.proto",
];

#[test]
fn generated_code_matches_the_protos() -> anyhow::Result<()> {
    assert_lists_all_files(PROTOS.into())?;
    assert_code_is_current(|out| generate_files(out, &PROTOS, tonic_prost_build::configure()))
}
