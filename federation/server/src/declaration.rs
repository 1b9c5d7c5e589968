//! Follows the file that declares the members and their grants. Each server proposes its own file,
//! and the catalog accepts only a higher generation.

mod file;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use federation_health::DeclarationHealth;
use federation_kit::exit::chain;
use federation_model::declaration::Declaration;
use federation_model::state::GONE_WITHOUT_WITNESS_MILLIS;
use federation_model::{ClusterId, Command};

use crate::command_set;
use crate::services::Context;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a server that has just started waits for the first agent.
const AGENTS_TIMEOUT: Duration = Duration::from_millis(GONE_WITHOUT_WITNESS_MILLIS);

/// Runs forever.
pub(crate) async fn follow(context: Arc<Context>, path: PathBuf) {
    loop {
        let cause = reconcile(&context, &path).await.err();
        let previous = context.ignored_declaration.send_replace(cause.clone());
        if cause.is_some() && cause != previous {
            tracing::warn!(cause, "ignoring the declaration of members");
        }

        tokio::time::sleep(INTERVAL).await;
    }
}

/// Proposes the file if it is new. Returns why it cannot be applied.
async fn reconcile(context: &Context, path: &Path) -> Result<(), String> {
    let declaration = file::read(path, context.trust.clusterset());
    let Some(declaration) = declaration.map_err(|error| chain(&error).to_string())? else {
        return Ok(());
    };

    // A server that has not received the catalog cannot compare its file.
    let is_applied = context
        .node
        .read(|state, _| state.declared().applied() == Some(&declaration));
    if is_applied || !command_set::allows_writes(&context.node) {
        return Ok(());
    }

    context
        .node
        .read(|state, _| state.check_declaration(&declaration))
        .map_err(|rejection| rejection.to_string())?;
    if !context.knows_all_removals(None) {
        return Err("the server has just started, and waits for the first agent".to_owned());
    }

    propose(context, declaration).await;
    Ok(())
}

/// The next call of [`reconcile`] repeats a failed proposal, or finds why it was rejected.
async fn propose(context: &Context, declaration: Declaration) {
    let generation = declaration.generation;
    tracing::info!(generation, "proposing the declaration of members");

    let command = Command::Declare(Box::new(declaration));
    if let Err(error) = context.node.propose(vec![command]).await {
        tracing::debug!(%error, "cannot propose the declaration, retrying");
    }
}

impl Context {
    /// Whether the catalog can be trusted to have the latest removals and grants. This server may
    /// have started from old data, which the first agent corrects. Without any agent, the wait
    /// ends, because all clusters may have been rebuilt.
    pub(crate) fn knows_all_removals(&self, except: Option<&ClusterId>) -> bool {
        let now = self.node.now();
        self.uptime() >= AGENTS_TIMEOUT
            || self
                .node
                .read(|state, _| state.is_confirmed_by_agents(except, now))
    }

    pub(crate) fn declaration_health(&self) -> DeclarationHealth {
        let mut health = DeclarationHealth::default();
        if let Some(cause) = self.ignored_declaration.borrow().clone() {
            health.ignored.insert(self.node.id().0, cause);
        }

        for (cluster, cause) in self.node.read(|state, _| state.declaration_differences()) {
            health.differences.insert(cluster.to_string(), cause);
        }
        health
    }
}
