//! The gRPC packages of this crate and of `federation-api` are compatible with those of the
//! previous release.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::{Path, PathBuf};

use agent_api::gateway;
use federation_api::content_hash::ContentHash;
use federation_api::federation;
use federation_model::traffic::TrafficReport;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto};

use crate::strategies;
use federation_testkit::fixtures;
use federation_testkit::protobuf::strategies as model;

/// Number of messages in a fixture.
const SAMPLES: usize = 4;

/// One line for each method, field and enum value.
fn schema() -> BTreeSet<String> {
    let roots = ["proto", "../../federation/api/proto"];
    let entries = |directory: PathBuf| {
        directory
            .read_dir()
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };

    // The paths are `isthmus/<package>/<version>/<file>`.
    let packages = roots
        .iter()
        .flat_map(|root| entries(Path::new(root).join("isthmus")));
    let files = packages.flat_map(entries).flat_map(entries);
    let mut lines = BTreeSet::new();

    for file in protox::compile(files, roots).unwrap().file {
        let package = file.package();
        describe(package, &file.message_type, &file.enum_type, &mut lines);

        for service in &file.service {
            for method in &service.method {
                let mode = |is_stream| if is_stream { "stream " } else { "" };
                let input = format!("{}{}", mode(method.client_streaming()), method.input_type());

                let output = format!(
                    "{}{}",
                    mode(method.server_streaming()),
                    method.output_type()
                );

                lines.insert(format!(
                    "{package}.{}/{}({input}) {output}",
                    service.name(),
                    method.name()
                ));
            }
        }
    }

    lines
}

fn describe(
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    lines: &mut BTreeSet<String>,
) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        describe(&name, &message.nested_type, &message.enum_type, lines);

        for field in &message.field {
            let presence = if field.oneof_index.is_some() {
                " oneof"
            } else {
                ""
            };

            let kind = format!(
                "{:?} {:?}{}{presence}",
                field.label(),
                field.r#type(),
                field.type_name()
            );

            lines.insert(format!(
                "{name}.{} = {} {kind}",
                field.name(),
                field.number()
            ));
        }
    }

    for kind in enums {
        lines.extend(kind.value.iter().map(|value| {
            format!(
                "{scope}.{}.{} = {}",
                kind.name(),
                value.name(),
                value.number()
            )
        }));
    }
}

/// Converts the recorded messages to the model and back, and returns the values. `strategy` only
/// serves to record them.
fn round_trip<W, M>(name: &str, strategy: impl Strategy<Value = M>) -> Vec<M>
where
    W: Message + Default + for<'a> From<&'a M>,
    M: TryFrom<W, Error: Debug>,
{
    let encode = |value: &M| W::from(value).encode_length_delimited_to_vec();
    let recorded = fixtures::load(name, || {
        let mut runner = TestRunner::deterministic();
        (0..SAMPLES)
            .flat_map(|_| encode(&strategy.new_tree(&mut runner).unwrap().current()))
            .collect()
    });

    let mut rest = recorded.as_slice();
    let decode = |_| M::try_from(W::decode_length_delimited(&mut rest).unwrap()).unwrap();
    let values: Vec<M> = (0..SAMPLES).map(decode).collect();
    assert!(
        values.iter().flat_map(encode).eq(recorded),
        "{name} differs from the previous release"
    );

    values
}

#[test]
fn packages_keep_all_methods_fields_and_values() {
    let current = schema();
    let recorded = fixtures::load("grpc-schema.txt", || {
        current
            .iter()
            .flat_map(|line| format!("{line}\n").into_bytes())
            .collect()
    });

    let lines = str::from_utf8(&recorded).unwrap().lines();
    let missing: Vec<_> = lines.filter(|line| !current.contains(*line)).collect();
    assert!(missing.is_empty(), "removed or changed: {missing:#?}");
}

#[test]
fn catalog_keeps_its_encoding_and_content_hashes() {
    round_trip::<federation::Cluster, _>("grpc-clusters.bin", model::cluster());

    let bundles =
        round_trip::<federation::Bundle, _>("grpc-bundles.bin", model::bundle_in_rotation());
    let exports = round_trip::<federation::Export, _>("grpc-exports.bin", model::export());
    let hashes = bundles
        .iter()
        .map(ContentHash::of_bundle)
        .chain(exports.iter().map(ContentHash::of_export));

    fixtures::assert_unchanged(
        "grpc-content-hashes.bin",
        hashes.flat_map(ContentHash::to_vec).collect::<Vec<_>>(),
    );
}

#[test]
fn gateway_configuration_keeps_its_encoding() {
    round_trip::<gateway::GatewayConfig, _>(
        "grpc-gateway-configs.bin",
        strategies::gateway_config(),
    );
}

#[test]
fn traffic_reports_keep_their_encoding() {
    let reports =
        round_trip::<federation::Measurements, _>("grpc-measurements.bin", model::measurements());
    let traffic = &reports
        .iter()
        .find(|report| !report.traffic.is_empty())
        .unwrap()
        .traffic;

    let request = gateway::CalledRequest::from(traffic);
    fixtures::assert_unchanged("grpc-called.bin", request.encode_to_vec());

    let read = TrafficReport::try_from(request).unwrap();
    assert_eq!(
        (&read.imports, &read.edges),
        (&traffic.imports, &traffic.edges)
    );
}
