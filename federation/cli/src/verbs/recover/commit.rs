//! The values that an operator commits for a recovery, if a tool applies the chart from Git.

use federation_model::ClusterId;
use serde::Serialize;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::home::Member;
use crate::json::{merged, without};
use crate::output::note;
use crate::setup::server::{Server, local_server_values};
use crate::setup::synced;

#[derive(Debug, Serialize)]
pub(super) struct Commit {
    /// The cluster that gets the server.
    cluster: ClusterId,
    /// For the server's release in that cluster.
    server_values: Value,
    /// For the agent's release in all clusters. Absent until the server's load balancer has an
    /// address.
    agent_values: Option<Value>,
    /// For the agent's release in that cluster only.
    local_agent_values: Option<Value>,
}

impl Commit {
    pub(super) fn new(server: &Server<'_>, own: &Member) -> Result<Self, Failure> {
        let all = server.values(own);
        let of_server = all.get("server").unwrap_or(&Value::Null);
        let has_address = !own.is_pending();

        // The declaration stays in the file that all servers share.
        let mut omitted = vec!["declared"];
        if of_server.get("service") == Some(&json!({})) {
            omitted.push("service");
        }
        let of_server = merged([
            &without(of_server, &omitted),
            &json!({"members": [own], "replicas": u8::from(has_address)}),
        ]);

        Ok(Self {
            cluster: server.target.name.clone(),
            server_values: json!({"server": of_server}),
            agent_values: has_address.then(|| json!({"servers": [own.api]})),
            local_agent_values: Some(local_server_values(&all)?).filter(|it| !it.is_null()),
        })
    }

    /// The file names are those of `isthmus gitops init`.
    pub(super) fn to_text(&self) -> String {
        let cluster = &self.cluster;
        let mut text = "To replace the servers, commit these values, and keep the other values of each file.\n".to_owned();

        let mut add = |title: String, values: &Value| {
            let yaml = serde_saphyr::to_string(values).unwrap_or_else(|_| format!("{values}\n"));
            text += &format!("\n# {title}\n{yaml}");
        };
        add(
            format!("clusters/{cluster}/server.yaml: the release of the server in {cluster}"),
            &self.server_values,
        );
        if let Some(values) = &self.agent_values {
            let title = "values/agents.yaml: the release of the agent in all clusters";
            add(title.to_owned(), values);
        }
        if let Some(values) = &self.local_agent_values {
            let title =
                format!("clusters/{cluster}/agent.yaml: the release of the agent in {cluster}");
            add(title, values);
        }

        text + "\nAlso set server.enabled to false in all other clusters, and remove their localServer.\n"
    }
}

/// Says what to commit, and waits until a sync has applied the server. Returns the server.
pub(super) async fn install(server: &Server<'_>, recovery: &str) -> Result<Member, Failure> {
    server.store_ca().await?;

    let mut own = server.planned();
    if own.is_pending() {
        // An earlier run can have got the address.
        if server.balancer().await.is_err() {
            request(server, &own)?;
        }

        server
            .target
            .progress
            .step("waiting for the address of its load balancer");
        own = server.member(own.id, Some(&server.wait_for_balancer().await?));
    }

    let cluster = &server.target.cluster;
    let is_applied = async || synced::check_server(cluster, recovery, &own).await;
    if is_applied().await.is_err() {
        request(server, &own)?;
        server.target.progress.retry(is_applied).await?;
    }

    server.save(&own).await?;
    Ok(own)
}

fn request(server: &Server<'_>, own: &Member) -> Result<(), Failure> {
    note(Commit::new(server, own)?.to_text());
    server
        .target
        .progress
        .step("waiting for the commit and its sync");
    Ok(())
}
