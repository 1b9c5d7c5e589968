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

/// The messages that one release has recorded. The strategies of each release give other values.
struct Samples<M> {
    directory: PathBuf,
    values: Vec<M>,
}

impl<M> Samples<M> {
    /// Compares what the current code derives from the values with what their release has derived.
    fn assert_unchanged(&self, name: &str, written: &[u8]) {
        let path = self.directory.join(name);
        let recordings = fixtures::load(name, || written.to_vec());
        let recording = recordings.iter().find(|found| found.path == path).unwrap();
        assert_eq!(written, recording.bytes, "{}", path.display());
    }
}

/// Converts the recorded messages of each release to the model and back, and returns the values.
/// `strategy` only serves to record them.
fn round_trip<W, M>(name: &str, strategy: impl Strategy<Value = M>) -> Vec<Samples<M>>
where
    W: Message + Default + for<'a> From<&'a M>,
    M: TryFrom<W, Error: Debug>,
{
    let encode = |value: &M| W::from(value).encode_length_delimited_to_vec();
    let recordings = fixtures::load(name, || {
        let mut runner = TestRunner::deterministic();
        (0..SAMPLES)
            .flat_map(|_| encode(&strategy.new_tree(&mut runner).unwrap().current()))
            .collect()
    });

    let mut releases = Vec::new();
    for recording in recordings {
        let mut rest = recording.bytes.as_slice();
        let values: Vec<M> = (0..SAMPLES)
            .map(|_| M::try_from(W::decode_length_delimited(&mut rest).unwrap()).unwrap())
            .collect();

        assert!(
            values.iter().flat_map(encode).eq(recording.bytes),
            "the current code differs from {}",
            recording.path.display()
        );
        releases.push(Samples {
            directory: recording.path.parent().unwrap().to_owned(),
            values,
        });
    }
    releases
}

#[test]
fn packages_keep_all_methods_fields_and_values() {
    fixtures::assert_lines_remain("grpc-schema.txt", &schema());
}

#[test]
fn catalog_keeps_its_encoding_and_content_hashes() {
    round_trip::<federation::Cluster, _>("grpc-clusters.bin", model::cluster());

    let bundles =
        round_trip::<federation::Bundle, _>("grpc-bundles.bin", model::bundle_in_rotation());
    let exports = round_trip::<federation::Export, _>("grpc-exports.bin", model::export());

    for (bundles, exports) in bundles.iter().zip(&exports) {
        let of_bundles = bundles.values.iter().map(ContentHash::of_bundle);
        let of_exports = exports.values.iter().map(ContentHash::of_export);
        let hashes: Vec<u8> = of_bundles
            .chain(of_exports)
            .flat_map(ContentHash::to_vec)
            .collect();
        bundles.assert_unchanged("grpc-content-hashes.bin", &hashes);
    }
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
    let releases =
        round_trip::<federation::Measurements, _>("grpc-measurements.bin", model::measurements());

    for reports in releases {
        let mut traffic = reports.values.iter().map(|report| &report.traffic);
        let traffic = traffic.find(|traffic| !traffic.is_empty()).unwrap();

        let request = gateway::CalledRequest::from(traffic);
        reports.assert_unchanged("grpc-called.bin", &request.encode_to_vec());

        let read = TrafficReport::try_from(request).unwrap();
        assert_eq!(
            (&read.imports, &read.edges),
            (&traffic.imports, &traffic.edges)
        );
    }
}
