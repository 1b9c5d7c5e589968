//! The writer with a fake API server.

use agent_testkit::fake_api::objects::put;
use agent_translate::ingress::GatewayAddress;
use federation_kit::drain::{self, DrainTrigger};
use federation_testkit::eventually;

use super::*;
use crate::apply::fake::{FakeApiServer, key};
use crate::write_errors::WriteErrors;

const LONG: Duration = Duration::from_secs(600);
type States = watch::Receiver<Arc<BTreeMap<ObjectKey, EnvoyState>>>;

/// The Gateways whose Envoys are desired.
type Desired = watch::Sender<Option<Arc<GatewayObjects>>>;

fn start(fake: &FakeApiServer, cluster: watch::Receiver<()>) -> (Desired, States, DrainTrigger) {
    let (desired, desired_seen) = watch::channel(None);
    let (states, states_seen) = watch::channel(Arc::default());
    let (trigger, watcher) = drain::channel();

    tokio::spawn(run(
        fake.client(),
        vec!["isthmus"],
        desired_seen,
        cluster,
        states,
        WriteErrors::default().reporter("test"),
        watcher,
    ));

    (desired, states_seen, trigger)
}

/// The objects of the Gateway `shop/web`.
fn gateway() -> Option<Arc<GatewayObjects>> {
    let object = |version: &str, kind: &str| {
        let labels = json!({ MANAGED_LABEL.0: MANAGED_LABEL.1, GATEWAY_LABEL: "web" });
        let metadata = json!({ "namespace": "shop", "name": "web-isthmus", "labels": labels });
        json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": {} })
    };

    let objects = vec![
        object("v1", "ServiceAccount"),
        object("apps/v1", "Deployment"),
        object("v1", "Service"),
    ];

    Some(Arc::new(
        [(
            ObjectKey::from("shop/web".to_owned()),
            ("web-isthmus".to_owned(), objects),
        )]
        .into(),
    ))
}

const RESOURCES: [&str; 3] = ["serviceaccounts", "deployments", "services"];

fn existing(fake: &FakeApiServer) -> Vec<&'static str> {
    let exists = |resource: &&str| fake.get(&key(resource, "shop/web-isthmus")).is_some();
    RESOURCES.into_iter().filter(exists).collect()
}

#[tokio::test(start_paused = true)]
async fn gateway_has_envoys_until_it_belongs_to_another_controller() {
    let fake = FakeApiServer::new();
    let (cluster, cluster_seen) = watch::channel(());
    let (desired, mut states, _drain) = start(&fake, cluster_seen);
    desired.send_replace(gateway());
    eventually(LONG, async || existing(&fake) == RESOURCES)
        .await
        .unwrap();
    assert!(!states.borrow().values().any(|state| state.is_ready));

    tokio::time::sleep(LONG).await;

    // What Kubernetes adds.
    fake.edit(|store| {
        store.change(&key("deployments", "shop/web-isthmus"), |object| {
            object["status"] = json!({ "readyReplicas": 1 })
        });
        store.change(&key("services", "shop/web-isthmus"), |object| {
            object["spec"]["clusterIPs"] = json!(["10.0.0.1"])
        });
    });

    let changed_at = Instant::now();
    cluster.send_replace(());

    let ready =
        |states: &Arc<BTreeMap<ObjectKey, EnvoyState>>| states.values().any(|state| state.is_ready);
    let states = states.wait_for(ready).await.unwrap().clone();
    assert!(
        changed_at.elapsed() < Duration::from_secs(1),
        "{:?}",
        changed_at.elapsed()
    );

    let addresses: Vec<_> = states.values().flat_map(|state| &state.addresses).collect();
    assert_eq!(
        addresses,
        [&GatewayAddress::Ip("10.0.0.1".parse().unwrap())]
    );

    // Deleted objects come back.
    fake.edit(|store| store.remove(&key("services", "shop/web-isthmus")));
    eventually(LONG, async || existing(&fake) == RESOURCES)
        .await
        .unwrap();
    desired.send_replace(Some(Arc::default()));
    eventually(LONG, async || existing(&fake).is_empty())
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn objects_of_users_stay_unchanged() {
    let fake = FakeApiServer::new();
    let service = key("services", "shop/web-isthmus");
    fake.edit(|store| {
        put(
            store,
            &service,
            json!({ "metadata": {}, "spec": { "type": "NodePort" } }),
        )
    });

    let before = fake.get(&service);
    let (desired, _states, _drain) = start(&fake, watch::channel(()).1);
    desired.send_replace(gateway());
    eventually(LONG, async || existing(&fake) == RESOURCES)
        .await
        .unwrap();

    desired.send_replace(Some(Arc::default()));
    eventually(LONG, async || existing(&fake) == ["services"])
        .await
        .unwrap();
    assert_eq!(fake.get(&service), before);
}

#[tokio::test(start_paused = true)]
async fn many_gateways_of_one_namespace_do_not_delay_another_namespace() {
    let fake = FakeApiServer::new();
    let (desired, mut states, _drain) = start(&fake, watch::channel(()).1);
    let mut all = GatewayObjects::clone(&gateway().unwrap());
    let (_, objects) = all.values().next().unwrap().clone();

    for name in (0..50).map(|index| format!("edge-{index}")) {
        let mut objects = objects.clone();
        for object in &mut objects {
            object["metadata"]["namespace"] = json!("busy");
            object["metadata"]["name"] = json!(name);
        }
        all.insert(format!("busy/{name}").into(), (name, objects));
    }

    desired.send_replace(Some(all.into()));
    let first = states
        .wait_for(|states| !states.is_empty())
        .await
        .unwrap()
        .clone();

    assert!(
        first.len() < 20 && first.contains_key(&"shop/web".to_owned().into()),
        "{first:?}"
    );

    states.wait_for(|states| states.len() == 51).await.unwrap();
}
