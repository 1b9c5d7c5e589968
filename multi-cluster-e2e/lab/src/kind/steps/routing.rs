//! Runs the commands of the guide about routing. Part of the step `sidecars`, whose pods it uses.

use anyhow::ensure;

use super::sidecars::{commands, repeat_commands, run_commands};
use crate::kind::context::KindContext;

const GUIDE: &str = include_str!("../../../../../docs/guides/routing.md");
/// Creates a rule for a service that does not exist.
const UNKNOWN_SERVICE: &str = r#"
kubectl apply -f - <<END
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: unresolved, namespace: shop}
spec: {hosts: [nowhere], http: [{route: [{destination: {host: nowhere}}]}]}
END
kubectl -n shop get virtualservice unresolved -o jsonpath='{.status.conditions[*].reason}' | grep UnknownService
kubectl -n shop get events --field-selector involvedObject.name=unresolved | grep UnknownService
"#;

pub(super) async fn check(context: &KindContext) -> anyhow::Result<()> {
    let result = run_guide(context).await;
    repeat_commands(context, UNKNOWN_SERVICE).await?;
    run_commands(context, "kubectl -n shop delete virtualservice unresolved").await?;
    for sample in ["external", "clusters", "canary"] {
        let delete = format!("kubectl delete --ignore-not-found -f deploy/kind/samples/{sample}.yaml");
        run_commands(context, &delete).await?;
    }
    result
}

async fn run_guide(context: &KindContext) -> anyhow::Result<()> {
    let blocks: Vec<&str> = commands(GUIDE).collect();
    ensure!(blocks.len() == 3, "the guide has {} blocks of commands", blocks.len());
    for block in blocks {
        // A sidecar has new rules shortly after the command that creates them.
        repeat_commands(context, block).await?;
    }
    Ok(())
}
