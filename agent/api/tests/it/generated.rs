//! The checked-in code matches the `.proto` files.

use federation_testkit::protobuf::generator::{
    assert_code_is_current, assert_lists_all_files, generate_files,
};

/// Generated separately, because the others refer to its messages.
const GATEWAY_PROTO: [&str; 1] = ["isthmus/gateway/v1/gateway.proto"];

const AGENT_PROTOS: [&str; 2] = [
    "isthmus/replica/v1/replica.proto",
    "isthmus/node/v1/node.proto",
];

#[test]
fn generated_code_matches_the_protos() -> anyhow::Result<()> {
    assert_lists_all_files([&GATEWAY_PROTO[..], &AGENT_PROTOS[..]].concat())?;

    let config = || {
        tonic_prost_build::configure()
            .extern_path(".isthmus.federation.v1", "::federation_api::federation")
    };

    assert_code_is_current(|out| {
        // This also writes a file for the imported gateway service, which the next call replaces.
        generate_files(
            out,
            &AGENT_PROTOS,
            config().extern_path(".isthmus.gateway.v1", "crate::gateway"),
        )?;
        generate_files(out, &GATEWAY_PROTO, config())
    })
}
