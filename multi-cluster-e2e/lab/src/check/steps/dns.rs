//! A cluster's DNS server answers names of exported services: A with the VIP, SRV with the port,
//! and a VIP for each pod of a headless service. Other names do not exist.

use std::net::IpAddr;

use anyhow::ensure;

use crate::check::context::{CheckContext, EAST, host};
use crate::topology::SERVICE_PORT;

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let east = lab.cluster(EAST)?;
    let echo = host("echo");

    let a = lab.dig(EAST, &echo, "A").await?;
    let addresses = a.addresses();
    let is_vip =
        |ip: &IpAddr| matches!(ip, IpAddr::V4(v4) if v4.octets().starts_with(&[127, east.octet]));
    ensure!(
        addresses.len() == 1 && addresses.iter().all(is_vip),
        "A {echo}: expected one address in {}, got {}",
        east.vip_view(),
        a.brief()
    );
    let aaaa = lab.dig(EAST, &echo, "AAAA").await?;
    ensure!(
        aaaa.status == "NOERROR" && aaaa.records.is_empty(),
        "AAAA {echo}: expected no records, got {}",
        aaaa.brief()
    );

    let srv = lab.dig(EAST, &format!("_http._tcp.{echo}"), "SRV").await?;
    let target = format!(" {SERVICE_PORT} {echo}.");
    ensure!(
        srv.records
            .iter()
            .any(|r| r.kind == "SRV" && r.data.ends_with(&target)),
        "SRV _http._tcp.{echo}: expected port {SERVICE_PORT} of {echo}, got {}",
        srv.brief()
    );

    let peers = lab.dig(EAST, &host("peers"), "A").await?;
    let found = peers.addresses();
    let clusters = lab.topology().clusters.iter();
    let pods = clusters.flat_map(|c| c.backends_of("peers")).count();
    ensure!(
        found.len() == pods && found.iter().all(is_vip),
        "A {}: expected {pods} addresses in {}, got {found:?}",
        host("peers"),
        east.vip_view()
    );

    let unknown = lab.dig(EAST, &host("nosuch"), "A").await?;
    ensure!(
        unknown.is_nxdomain(),
        "A {}: expected NXDOMAIN, got {}",
        host("nosuch"),
        unknown.brief()
    );
    Ok(format!(
        "{echo} resolves to {} in {}.{} ms, with port {SERVICE_PORT} in its SRV record; the headless service peers \
         resolves to a VIP for each of its {pods} pods; an unknown name returns NXDOMAIN",
        a.brief(),
        a.micros / 1000,
        a.micros % 1000 / 100
    ))
}
