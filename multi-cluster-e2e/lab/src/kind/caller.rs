//! Sends requests from the pod `caller`, which has no sidecar, as an application would.

use anyhow::{Context, ensure};

use super::command::CommandOutput;
use super::state::KindLab;
use crate::backend::BackendResponse;
use crate::client::dns::{DnsAnswer, DnsRecord};
use crate::samples::NAMESPACE;

/// How commands are run in the pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PodAccess {
    /// With `kubectl exec`, through the API server.
    Exec,
    /// From the node, by entering the pod's namespaces. Works without an API server.
    Node,
}

/// The result of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Call {
    /// The response of the sample backend, or the error.
    pub(super) answer: Result<BackendResponse, String>,
    /// The address that `curl` connected to; empty if it did not connect.
    pub(super) dialed: String,
    /// The duration including name resolution, in milliseconds.
    pub(super) millis: u64,
}

/// Marks the line with the status that `curl` prints after each body.
const STATUS_PREFIX: &str = "#curl ";

impl KindLab {
    /// Runs a command in the pod `caller` of a cluster.
    pub(super) async fn in_caller(
        &self,
        cluster: &str,
        access: PodAccess,
        arguments: &[&str],
    ) -> anyhow::Result<CommandOutput> {
        match access {
            PodAccess::Exec => {
                let exec = ["-n", NAMESPACE, "exec", "deploy/caller", "--"];
                self.run_kubectl(cluster, &[&exec, arguments].concat(), "").await
            }
            PodAccess::Node => {
                let found = self.on_node(cluster, &["pgrep", "-o", "-f", "--", "--service caller "]).await?;
                let pid = found.success("finding the process of the pod caller")?;
                let enter =
                    ["nsenter", "--target", pid.trim(), "--mount", "--net", "--uts", "--ipc", "--pid", "--"];
                self.on_node(cluster, &[&enter, arguments].concat()).await
            }
        }
    }

    /// Sends `times` requests to `url`, one after the other.
    pub(super) async fn curl(
        &self,
        cluster: &str,
        access: PodAccess,
        url: &str,
        times: u32,
    ) -> anyhow::Result<Vec<Call>> {
        // CoreDNS waits for an agent that restarts, for up to about four seconds.
        let script = format!(
            "i=0; while [ $i -lt {times} ]; do curl -sS --max-time 8 -w '\\n{STATUS_PREFIX}%{{http_code}} %{{time_total}} \
             %{{remote_ip}} %{{errormsg}}\\n' '{url}' 2>/dev/null; i=$((i+1)); done"
        );
        let output = self.in_caller(cluster, access, &["sh", "-c", &script]).await?;
        let calls = parse_curl(&output.out);
        ensure!(
            calls.len() == usize::try_from(times)?,
            "curl finished {} of {times} requests: {}{}",
            calls.len(),
            output.err.trim(),
            output.out.trim()
        );
        Ok(calls)
    }

    /// Queries the cluster's own DNS server, as every pod does.
    pub(super) async fn dig(
        &self,
        cluster: &str,
        access: PodAccess,
        name: &str,
        kind: &str,
    ) -> anyhow::Result<DnsAnswer> {
        let dig = ["dig", "+noall", "+comments", "+answer", "+tries=2", name, kind];
        let output = self.in_caller(cluster, access, &dig).await?;
        parse_dig(&output.success(&format!("dig {name} {kind} in {cluster}"))?)
    }
}

fn parse_curl(text: &str) -> Vec<Call> {
    let mut calls = Vec::new();
    let mut body = String::new();
    for line in text.lines() {
        let Some(rest) = line.strip_prefix(STATUS_PREFIX) else {
            body.push_str(line);
            continue;
        };
        let mut fields = rest.splitn(4, ' ');
        let mut next = || fields.next().unwrap_or_default().to_owned();
        let (status, seconds, dialed, error) = (next(), next(), next(), next());
        let answer = match status.as_str() {
            "200" => serde_json::from_str(&body)
                .map_err(|_| format!("the response is not from a sample backend: {body}")),
            "000" => Err(error),
            _ => Err(format!("HTTP {status}: {body}")),
        };
        calls.push(Call { answer, dialed, millis: to_millis(&seconds) });
        body.clear();
    }
    calls
}

/// Converts decimal seconds to milliseconds.
fn to_millis(seconds: &str) -> u64 {
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let thousandths: String = fraction.chars().chain("000".chars()).take(3).collect();
    whole.parse::<u64>().unwrap_or(0) * 1000 + thousandths.parse::<u64>().unwrap_or(0)
}

fn parse_dig(text: &str) -> anyhow::Result<DnsAnswer> {
    let status = text.split_once("status: ").and_then(|(_, rest)| rest.split(',').next());
    let status = status.with_context(|| format!("dig got no answer: {}", text.trim()))?.to_owned();
    let records = text.lines().filter(|line| !line.starts_with(';')).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [name, ttl, _class, kind, data @ ..] = fields.as_slice() else { return None };
        let data = data.join(" ");
        let (name, kind, address) = ((*name).to_owned(), (*kind).to_owned(), data.parse().ok());
        Some(DnsRecord { name, ttl: ttl.parse().ok()?, kind, data, address })
    });
    Ok(DnsAnswer { status, records: records.collect(), micros: 0 })
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn parses_the_output_of_curl() {
        let text = "{\"cluster\":\"west\",\"service\":\"echo\",\"pod\":\"p\",\"path\":\"/\",\"headers\":{}}\n\
                    #curl 200 0.012345 240.240.0.1 \n\n#curl 000 5.000100  Connection timed out\n";
        let calls = parse_curl(text);
        let [good, bad] = calls.as_slice() else { panic!("{calls:?}") };
        assert_eq!(good.answer.as_ref().unwrap().cluster, "west");
        assert_eq!((good.dialed.as_str(), good.millis), ("240.240.0.1", 12));
        assert_eq!(bad.answer, Err("Connection timed out".to_owned()));
        assert_eq!(bad.millis, 5000);
    }

    #[test]
    fn parses_the_output_of_dig() {
        let found = ";; Got answer:\n;; ->>HEADER<<- opcode: QUERY, status: NOERROR, id: 7\n;; flags: qr; QUERY: 1\n\n\
                     ;; ANSWER SECTION:\necho.demo.svc.clusterset.local. 30 IN A 240.240.0.1\n\
                     _http._tcp.echo.demo. 30 IN SRV 0 100 80 echo.demo.svc.clusterset.local.\n";
        let found = parse_dig(found).unwrap();
        assert_eq!(found.status, "NOERROR");
        assert_eq!(found.addresses(), ["240.240.0.1".parse::<IpAddr>().unwrap()]);
        assert_eq!(found.records.last().unwrap().data, "0 100 80 echo.demo.svc.clusterset.local.");
        let unknown = parse_dig(";; ->>HEADER<<- opcode: QUERY, status: NXDOMAIN, id: 7\n").unwrap();
        assert!(unknown.is_nxdomain() && unknown.records.is_empty());
        assert!(parse_dig(";; no servers could be reached\n").is_err());
    }
}
