//! The documents with which an operator adds the stub zone. Each one is YAML, and its comment says
//! where it goes.

use std::net::IpAddr;

use super::block::{Listen, ZONE, stub_zone};
use super::corefile::listen;
use super::edit::{CorefileError, insert_block};
use super::{custom, openshift};

/// A merge patch for the ConfigMap `coredns-custom` (AKS, k3s).
#[must_use]
pub fn custom_patch(dns: IpAddr, listen: &Listen) -> String {
    format!(
        "# Create the ConfigMap if it does not exist, and add this file:
#   kubectl -n kube-system create configmap coredns-custom
#   kubectl -n kube-system patch configmap coredns-custom --type merge --patch-file FILE
data:
  {}: |
{}",
        custom::KEY,
        indent(&stub_zone(dns, listen), 4)
    )
}

/// The entry for `stubDomains` of kube-dns (GKE).
#[must_use]
pub fn kube_dns_entry(dns: IpAddr) -> String {
    format!(
        "# Add this entry to stubDomains, and keep the existing ones:
#   kubectl -n kube-system edit configmap kube-dns
data:
  stubDomains: |
    {{\"{ZONE}\": [\"{dns}\"]}}
"
    )
}

/// The entry for `spec.servers` of OpenShift's DNS operator.
#[must_use]
pub fn openshift_server(dns: IpAddr) -> String {
    format!(
        "# Add this entry to spec.servers, and keep the existing ones:
#   oc edit dns.operator/default
spec:
  servers:
    - {}
",
        openshift::server(dns)
    )
}

/// The HelmChartConfig for the CoreDNS chart of RKE2.
#[must_use]
pub fn rke2_config(dns: IpAddr, listen: &Listen) -> String {
    let block = stub_zone(dns, listen);
    let (key, body) = block.split_once(' ').unwrap_or_default();

    // The chart inserts the text into its ConfigMap as it is, so all lines but the first need that
    // indentation, too.
    let body = indent(body, 14);

    format!(
        "# Apply this resource with kubectl. If it already exists, or Rancher manages the cluster, add these values to the
# existing values of the chart rke2-coredns instead.
apiVersion: helm.cattle.io/v1
kind: HelmChartConfig
metadata:
  name: rke2-coredns
  namespace: kube-system
spec:
  valuesContent: |
    nodelocal:
      extraClusterDomains: [{ZONE}]
    extraConfig:
      \"{key}\":
        parameters: |-
          {}",
        body.trim_start()
    )
}

/// The configuration values of the CoreDNS add-on of EKS, which accepts only a whole Corefile.
///
/// # Errors
/// If the stub zone cannot be added to `corefile`.
pub fn eks_values(dns: IpAddr, corefile: &str) -> Result<String, CorefileError> {
    let corefile = insert_block(corefile, &stub_zone(dns, &listen(corefile)))?;
    Ok(format!(
        "# These values replace all configuration values of the add-on, so add the existing ones first:
#   aws eks describe-addon --cluster-name CLUSTER --addon-name coredns --query addon.configurationValues
#   aws eks update-addon --cluster-name CLUSTER --addon-name coredns --resolve-conflicts OVERWRITE --configuration-values file://FILE
corefile: |
{}",
        indent(corefile.trim_start(), 2)
    ))
}

fn indent(text: &str, spaces: usize) -> String {
    text.lines()
        .map(|line| " ".repeat(spaces) + line + "\n")
        .collect()
}
