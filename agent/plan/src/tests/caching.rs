//! Planners and builders with a cache give the same results as those without.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use crate::derive::LocalViewBuilder;
use crate::mcs::CatalogBuilder;
use crate::{FailoverContext, LocalObjects, LocalView, PlanConfig, Planner, derive_local_view, plan};
use federation_model::link::{Link, LinkMeasurement, Percentiles};
use federation_model::{
    ClusterId, Exporters, FederationView, Lease, Recovery, Revision, ServiceId, UnixMillis,
};
use proptest::prelude::*;
use serde_json::json;

use super::fixture;
use super::invariants::{CLUSTERS, Offer, SERVICES, offer, views};

/// An event between two plans.
#[derive(Debug, Clone)]
enum Event {
    /// A cluster changes its export of a service.
    Exported(Offer),
    /// A service is removed from the catalog.
    Removed(usize),
    /// A cluster's lease expires or is renewed.
    Lease(usize, bool),
    /// Gateways get listen ports, or lose them.
    ListenPorts(bool),
    /// A cluster's gateways become reachable or unreachable.
    Reachable(usize, bool),
    /// Time passes, in milliseconds.
    Elapsed(u64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => offer().prop_map(Event::Exported),
        1 => (0..3usize).prop_map(Event::Removed),
        1 => (0..4usize, any::<bool>()).prop_map(|(cluster, held)| Event::Lease(cluster, held)),
        1 => any::<bool>().prop_map(Event::ListenPorts),
        2 => (0..4usize, any::<bool>()).prop_map(|(cluster, yes)| Event::Reachable(cluster, yes)),
        2 => (0..40_000u64).prop_map(Event::Elapsed),
    ]
}

fn apply_event(
    event: &Event,
    view: &mut FederationView,
    local: &mut LocalView,
    config: &mut PlanConfig,
    failover: &mut FailoverContext,
) {
    match event {
        Event::Exported(offer) => {
            let (added, own) = views(std::slice::from_ref(offer), &[false; 4], &[true; 4]);
            for (id, exporters) in &added.exports {
                let all = view.exports.get_or_insert_with(id, Arc::default);
                Arc::make_mut(all).extend(Exporters::clone(exporters));
            }
            view.vips.extend(added.vips.iter().map(|(id, vip)| (id.clone(), *vip)));
            local.exports.extend(own.exports);
        }
        Event::Removed(service) => {
            let service: ServiceId = SERVICES[*service].parse().unwrap();
            view.exports.remove(&service);
            local.exports.remove(&service);
        }
        Event::Lease(index, held) => {
            let facts = fixture::facts(CLUSTERS[*index]);
            let mut cluster = fixture::cluster(&facts, u8::try_from(*index).unwrap());
            if !held {
                cluster.lease = Lease::Expired { at: UnixMillis(5) };
            }
            view.clusters.insert(cluster.id.clone(), cluster);
        }
        Event::ListenPorts(given) => {
            let ports = plan(view, local, config, failover).gateway.egress.into_keys();
            let ports = ports.zip(16_000..).map(|(id, port)| (id, NonZeroU16::new(port).unwrap()));
            config.listen_ports = given.then(|| Arc::new(ports.collect()));
        }
        Event::Reachable(index, reachable) => {
            let links = &mut Arc::make_mut(&mut failover.inputs).links;
            let cluster: ClusterId = CLUSTERS[*index].parse().unwrap();
            let took = Some(Duration::from_millis(9)).filter(|_| *reachable);
            let round_trip = took.map(|took| Percentiles { p50: took, p90: took, p99: took });
            let measurement = LinkMeasurement { reachable: *reachable, round_trip, loss_percent: 0 };
            let link = Link::update(links.get(&cluster), &measurement, failover.now);
            links.insert(cluster, link);
        }
        Event::Elapsed(millis) => failover.now = failover.now.plus(*millis),
    }
}

proptest! {
    #[test]
    fn planner_result_does_not_depend_on_its_cache(
        events in proptest::collection::vec(event(), 1..16),
    ) {
        let (mut view, mut local) = (FederationView::default(), LocalView::default());
        let mut config = fixture::config("east");
        let (mut planner, mut failover) = (Planner::default(), FailoverContext::default());
        for event in &events {
            apply_event(event, &mut view, &mut local, &mut config, &mut failover);
            let desired = planner.plan(&view, &local, &config, &failover);
            prop_assert_eq!(&desired, &plan(&view, &local, &config, &failover));
            for (id, port) in &desired.gateway.egress {
                let given = config.listen_ports.as_ref().and_then(|ports| ports.get(id).copied());
                prop_assert_eq!(port.listen_port, given);
            }
        }
    }
}

proptest! {
    #[test]
    fn catalog_does_not_depend_on_the_previous_one(
        events in proptest::collection::vec(event(), 1..16),
    ) {
        let (mut view, mut local) = (FederationView::default(), LocalView::default());
        let mut config = fixture::config("east");
        let (mut builder, mut failover) = (CatalogBuilder::default(), FailoverContext::default());
        for (event, revision) in events.iter().zip(1..) {
            apply_event(event, &mut view, &mut local, &mut config, &mut failover);
            view.revision = Revision(revision);
            let fresh = CatalogBuilder::default().build(&config.cluster, &view, &local, true);
            let cached = builder.build(&config.cluster, &view, &local, true);
            prop_assert_eq!(&cached, &fresh);
            prop_assert!(Arc::ptr_eq(&cached, &builder.build(&config.cluster, &view, &local, true)));
        }
    }
}

/// A change of the cluster's own objects, for the service `demo/s<index>`.
#[derive(Debug, Clone)]
enum Edit {
    Exported(usize, bool),
    Service(usize, Option<u16>),
    Slice(usize, Option<bool>),
    Namespace(bool),
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        (0..3usize, any::<bool>()).prop_map(|(service, exists)| Edit::Exported(service, exists)),
        (0..3usize, proptest::option::of(0..3u16)).prop_map(|(service, port)| Edit::Service(service, port)),
        (0..3usize, proptest::option::of(any::<bool>()))
            .prop_map(|(service, ready)| Edit::Slice(service, ready)),
        prop::bool::weighted(0.8).prop_map(Edit::Namespace),
    ]
}

fn apply_edit(objects: &mut LocalObjects, edit: &Edit) {
    let id = |index: &usize| -> ServiceId { format!("demo/s{index}").parse().unwrap() };
    match edit {
        Edit::Exported(index, true) => drop(objects.exports.insert(id(index), Arc::default())),
        Edit::Exported(index, false) => drop(objects.exports.remove(&id(index))),
        Edit::Service(index, Some(port)) => {
            let service = json!({"metadata": {}, "spec": {"ports": [{"port": port}]}});
            objects.services.insert(id(index), Arc::new(serde_json::from_value(service).unwrap()));
        }
        Edit::Service(index, None) => drop(objects.services.remove(&id(index))),
        Edit::Slice(index, Some(ready)) => {
            let endpoint = json!({"addresses": ["10.0.0.1"], "conditions": {"ready": ready}});
            let slice = json!({
                "metadata": {}, "addressType": "IPv4", "ports": [{"port": 8080}], "endpoints": [endpoint],
            });
            let slices = Arc::make_mut(objects.slices.entry(id(index)).or_default());
            slices.insert("one".to_owned(), Arc::new(serde_json::from_value(slice).unwrap()));
        }
        Edit::Slice(index, None) => drop(objects.slices.remove(&id(index))),
        Edit::Namespace(true) => drop(objects.namespaces.insert("demo".parse().unwrap())),
        Edit::Namespace(false) => objects.namespaces.clear(),
    }
}

/// The view without the recorded failures and recoveries of endpoints.
fn without_recovery(view: &LocalView) -> LocalView {
    let mut view = view.clone();
    for own in view.exports.values_mut() {
        Arc::make_mut(&mut Arc::make_mut(own).export).recovery = Recovery::Stable;
    }
    view
}

proptest! {
    #[test]
    fn local_view_does_not_depend_on_the_builders_cache(
        edits in proptest::collection::vec(edit(), 1..24),
    ) {
        let facts = fixture::facts("east");
        let mut builder = LocalViewBuilder::new(facts.clone());
        let mut objects = LocalObjects::default();
        let mut before = LocalView::default();
        for edit in &edits {
            apply_edit(&mut objects, edit);
            let view = builder.build(&objects, UnixMillis(7));
            prop_assert_eq!(without_recovery(&view), derive_local_view(&objects, &facts));
            for (id, export) in &view.exports {
                let same = before.exports.get(id).filter(|before| *before == export);
                prop_assert!(same.is_none_or(|before| Arc::ptr_eq(before, export)), "{} is a copy", id);
            }
            before = view;
        }
    }
}
