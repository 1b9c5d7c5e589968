//! The identity with which a client reaches a service. A pod without a proxy has no identity in its
//! own cluster, and the identity of its east-west gateway in the other clusters.

use federation_model::ClusterId;
use serde::Deserialize;

use super::NONE;
use crate::arguments::{ConnectionArgs, RequestArgs};
use crate::home::Home;
use crate::kubectl::Agent;
use crate::output::note;
use crate::verbs::explain_request::encode;

/// The names under which the agent of the destination must evaluate a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Identities {
    One(String),
    /// Only some pods have a proxy, or the cluster of the client does not answer.
    Either {
        own: String,
        without_proxy: String,
    },
}

/// How many pods of a client have a proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Proxies {
    All,
    Some,
    None,
    #[serde(other)]
    Unknown,
}

#[derive(Deserialize)]
struct ClientPage {
    proxies: Proxies,
}

impl Identities {
    /// Asks the agent of the client's cluster. A SPIFFE ID and `none` name an identity already.
    pub(super) async fn find(
        connection: &ConnectionArgs,
        destination: &Agent<'_>,
        name: String,
    ) -> Self {
        let (cluster, without_proxy) = match name.split('/').collect::<Vec<_>>().as_slice() {
            [_, account] if *account != NONE => (None, NONE.to_owned()),
            [cluster, _, _] => (cluster.parse().ok(), format!("{cluster}/{NONE}")),
            _ => return Self::One(name),
        };

        let proxies = ask(connection, destination, cluster, &name).await;
        match proxies.unwrap_or(Proxies::Unknown) {
            Proxies::All => Self::One(name),
            Proxies::None => {
                note(format_args!(
                    "{name} has no proxy, so policies see it as {without_proxy}"
                ));
                Self::One(without_proxy)
            }
            Proxies::Some | Proxies::Unknown => Self::Either {
                own: name,
                without_proxy,
            },
        }
    }
}

/// `None` if no context of the cluster is saved, or its agent does not answer.
async fn ask(
    connection: &ConnectionArgs,
    destination: &Agent<'_>,
    cluster: Option<ClusterId>,
    name: &str,
) -> Option<Proxies> {
    let client = [("client", name.to_owned())].into_iter();
    let path = format!("client?{}", encode(client, &RequestArgs::default()).ok()?);
    let decode = |page: String| Some(serde_json::from_str::<ClientPage>(&page).ok()?.proxies);

    let local = destination.page(&path).await.ok().and_then(decode);
    if local.is_some_and(|proxies| proxies != Proxies::Unknown) {
        return local;
    }

    let saved = Home::new(connection)
        .load()
        .ok()?
        .clusters
        .remove(&cluster?)?;
    saved.access.authenticate().await;
    decode(saved.access.agent_page(&path).await.ok()?)
}
