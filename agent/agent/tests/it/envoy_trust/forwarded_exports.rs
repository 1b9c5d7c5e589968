//! A pod accepts the exports of its namespace from the address of a local east-west gateway, also
//! if it is no endpoint. The tests of the node proxy run the same cases.

use agent_harness::forwarded_exports::{export_to_west, gateway_pod, server_names};
use agent_harness::peer::App;
use federation_testkit::namespace::with_connection_tracking;

use super::guarded::{Guarded, Kind};

#[test]
fn sidecar_accepts_the_exports_of_its_namespace_only_from_a_gateway() {
    with_connection_tracking(async {
        for app in [App::Http, App::Tcp] {
            let mut guarded = Guarded::start(Kind::Sidecar, app).await;
            let credentials = export_to_west(&mut guarded.mesh.gateways);

            for (gateway, is_client) in [("127.0.0.1", true), ("192.0.2.1", false)] {
                guarded.apply(&[gateway_pod(gateway)]).await;

                for (name, is_accepted) in server_names() {
                    guarded.client.sni = name;
                    let reaches = guarded.client.reaches(app, &credentials).await;
                    assert_eq!(
                        reaches,
                        is_accepted && is_client,
                        "{app:?}, {name}, gateway at {gateway}"
                    );
                }
            }
        }
    });
}
