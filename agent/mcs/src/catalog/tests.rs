use std::sync::Arc;

use agent_exports::local::{LocalExport, LocalView};
use federation_model::{
    ClusterId, Export, ExportKind, ExportScope, FederationView, Lease, ServiceId, UnixMillis,
    VipRanges, testing,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::tests::fixture::{Federation, HERE, views};

fn here() -> ClusterId {
    HERE.parse().unwrap()
}

fn echo() -> ServiceId {
    "demo/echo".parse().unwrap()
}

fn federation(exports: &str) -> Federation {
    serde_saphyr::from_str(&format!("kind: Federation\nexports: [{exports}]")).unwrap()
}

/// Builds two successive catalogs. Returns whether the second is the same pointer.
fn unchanged(before: &str, after: &str) -> bool {
    let mut builder = CatalogBuilder::default();
    let mut build = |yaml: &str| {
        let (view, local) = views(&federation(yaml));
        let catalog = builder.build(&here(), &view, &local, true);
        assert_eq!(
            *catalog,
            *CatalogBuilder::default().build(&here(), &view, &local, true),
            "{yaml}"
        );
        catalog
    };

    Arc::ptr_eq(&build(before), &build(after))
}

#[test]
fn catalog_ignores_endpoints_behind_a_vip() {
    let of = |kind: &str, endpoints: &str| {
        format!(
            "{{cluster: west, service: demo/echo, ports: [':80/TCP'], {kind}endpoints: [{endpoints}]}}"
        )
    };

    let vip = "{cluster: west, service: demo/echo, ports: [':80/TCP']";
    let own = "{cluster: east, service: demo/echo, ports: [':80/TCP']";
    let one = "{address: 10.0.0.1}";
    let two = "{address: 10.0.0.1}, {address: 10.0.0.2}";

    for (before, after, same) in [
        (format!("{vip}}}"), format!("{vip}}}"), true),
        (
            format!("{vip}}}"),
            format!("{vip}, not_ready: true}}"),
            false,
        ),
        (format!("{own}}}"), format!("{own}}}"), true),
        (
            format!("{own}}}"),
            format!("{own}, not_ready: true}}"),
            false,
        ),
        (
            format!("{own}}}"),
            format!("{own}, withdrawn: true}}"),
            false,
        ),
        (
            format!("{vip}}}"),
            format!("{vip}, labels: {{a: b}}}}"),
            false,
        ),
        (
            of("headless: true, ", one),
            of("headless: true, ", one),
            true,
        ),
        (
            of("headless: true, ", one),
            of("headless: true, ", two),
            false,
        ),
        (format!("{vip}}}"), String::new(), false),
    ] {
        assert_eq!(unchanged(&before, &after), same, "{before} -> {after}");
    }
}

#[test]
fn catalog_ignores_generations_and_endpoint_counts() {
    let (mut view, local) = views(&federation(
        "{cluster: west, service: demo/echo, ports: [':80/TCP']}",
    ));

    let mut builder = CatalogBuilder::default();
    let before = builder.build(&here(), &view, &local, true);
    let exporters = Arc::make_mut(view.exports.get_mut(&echo()).unwrap());
    let export = Arc::make_mut(exporters.values_mut().next().unwrap());
    export.generation.0 += 1;
    export.localities[0].ready += 3;
    view.revision.0 += 1;

    assert!(Arc::ptr_eq(
        &before,
        &builder.build(&here(), &view, &local, true)
    ));
}

#[test]
fn unchecked_own_export_is_kept_separate() {
    let yaml = "{cluster: east, service: demo/echo, ports: [':80/TCP'], withdrawn: true}, \
                {cluster: west, service: demo/echo, ports: [':80/TCP']}, \
                {cluster: south, service: demo/echo, ports: [':80/TCP'], scope: [west]}";
    let (view, local) = views(&federation(yaml));
    let catalog = CatalogBuilder::default().build(&here(), &view, &local, true);
    let service = &catalog.services[&echo()];

    let exporters = |merged: &Option<Arc<MergedService>>| -> Vec<String> {
        let merged = merged.as_ref().unwrap();
        merged
            .exporters
            .iter()
            .map(|exporter| exporter.cluster.to_string())
            .collect()
    };

    assert_eq!(exporters(&service.merged), ["west"]);
    assert_eq!(exporters(&service.merged_with_unchecked), ["east", "west"]);
}

proptest! {
    /// Each step changes or removes one export, and the lease of its cluster.
    #[test]
    fn catalog_does_not_depend_on_the_previous_one(
        steps in vec((select(vec!["east", "south", "west"]), 0..3_u32, any::<[bool; 6]>()), 1..16),
    ) {
        let mut view = FederationView::default();
        let mut local = LocalView::default();
        let mut builder = CatalogBuilder::default();
        let east = testing::parse("east");
        for (name, service, [exists, is_headless, is_ready, is_private, is_offered, is_expired]) in steps {
            let mut cluster = testing::cluster(name);
            if is_expired {
                cluster.lease = Lease::Expired { at: UnixMillis(5) };
            }
            view.clusters.insert(cluster.id.clone(), cluster);
            let export = Export {
                kind: if is_headless { ExportKind::Headless } else { ExportKind::ClusterSetIp },
                scope: if is_private { ExportScope::Clusters([].into()) } else { ExportScope::All },
                localities: vec![testing::locality(is_ready.into(), 1)],
                ..testing::export(name, &format!("demo/s{service}"))
            };
            let id = export.service.clone();
            if exists {
                if name == "east" && is_offered {
                    local.exports.insert(id.clone(), LocalExport::new(export.clone()).into());
                }
                Arc::make_mut(view.exports.get_or_insert_with(&id, Arc::default)).insert(export.cluster.clone(), export.into());
                view.vips.insert(id, VipRanges::DEFAULT.nth(service).unwrap());
            } else {
                view.exports.remove(&id);
                local.exports.remove(&id);
            }
            view.revision.0 += 1;
            let cached = builder.build(&east, &view, &local, true);
            prop_assert_eq!(&cached, &CatalogBuilder::default().build(&east, &view, &local, true));
            prop_assert!(Arc::ptr_eq(&cached, &builder.build(&east, &view, &local, true)));
        }
    }
}
