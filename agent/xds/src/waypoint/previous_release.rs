//! A waypoint names its clients as in the previous release. `agent-ambient` parses the same
//! fixture.

use agent_envoy_api::envoy::config::core::v3::data_source::Specifier;
use agent_envoy_api::envoy::config::core::v3::substitution_format_string::Format;
use agent_envoy_api::envoy::config::listener::v3::filter::ConfigType;
use agent_envoy_api::envoy::extensions::filters::common::set_filter_state::v3::filter_state_value::Value;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use federation_testkit::fixtures;

#[test]
fn waypoint_keeps_the_format_of_its_alpn_names() {
    let configs = super::routing::chain(super::routing::Routed::AnyPort)
        .filters
        .into_iter()
        .filter_map(|filter| {
            let Some(ConfigType::TypedConfig(config)) = filter.config_type else {
                return None;
            };
            config.to_msg::<Config>().ok()
        });

    let mut values = configs.flat_map(|config| config.on_downstream_tls_handshake);
    let alpn = values
        .find(|value| value.factory_key == "envoy.network.application_protocols")
        .unwrap();
    let Value::FormatString(format) = alpn.value.unwrap();
    let Some(Format::TextFormatSource(source)) = format.format else {
        panic!("the format is not text")
    };

    let Some(Specifier::InlineString(text)) = source.specifier else {
        panic!("the format is not inline")
    };

    // A node proxy ignores the other names of the list.
    let names: Vec<&str> = text.split(',').collect();
    for recording in fixtures::load("waypoint-alpn.txt", || format!("{text}\n").into_bytes()) {
        for name in recording.text().trim_end().split(',') {
            assert!(names.contains(&name), "{name} is not in {text}");
        }
    }
}
