//! Tests whether the kernel can redirect connections, in a network namespace without a pod.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

use agent_inject::ambient::denials::Denials;
use agent_inject::ambient::rules::{self, LocalAddresses, ProbeSecret, Redirection, TO_PEER};
use agent_inject::options::PodOptions;
use federation_kit::netns::Network;
use socket2::{Domain, SockRef, Socket, Type};

use crate::wait::has_rules;

const PORT: u16 = 15_100;
const TIMEOUT: Duration = Duration::from_secs(2);

/// # Errors
/// With the cause and the next step.
pub(crate) fn run() -> Result<(), String> {
    let secret = ProbeSecret(1, 1);
    let of_pod = rules::redirect(&Redirection {
        options: &PodOptions::default(),
        local_addresses: LocalAddresses::Listed(&BTreeSet::new()),
        inbound_port: PORT,
        outbound_port: PORT,
        probe_secret: Some(secret),
        probe_ports: &[1].into(),
        denials: &Denials::default(),
    });

    let probed = [
        (Ipv4Addr::LOCALHOST.into(), secret),
        (Ipv6Addr::LOCALHOST.into(), secret),
    ];
    test(&(of_pod + &rules::mark_probes(&probed.into())))
}

fn test(rules: &str) -> Result<(), String> {
    Network::with_rules(rules)?.enter(redirect).map_err(|error| {
        format!("the rules have no effect: {error}; use a node image with connection tracking and NAT for nftables")
    })
}

/// Does what the init container and the proxy do in a pod.
fn redirect() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PORT))?;
    SockRef::from(&listener).set_read_timeout(Some(TIMEOUT))?;

    let destination = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let client = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    client.set_mark(TO_PEER)?;
    client.connect_timeout(&destination.into(), TIMEOUT)?;

    if SockRef::from(&listener.accept()?.0)
        .original_dst_v4()?
        .as_socket()
        != Some(destination)
    {
        return Err(io::Error::other(
            "the original destination of a connection is lost",
        ));
    }

    if !has_rules() {
        return Err(io::Error::other("the init container cannot detect them"));
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, TcpStream};

    use agent_data_plane::sidecars::PortSet;
    use federation_testkit::namespace::{in_namespaces, in_namespaces_with_packet_edits, shell};

    use super::*;
    use crate::sandbox::addresses_to_list;

    /// A pod at `.2` and `::2` that routes nothing, and its client.
    const TWO_NAMESPACES: &str = "
        mount -t tmpfs none /run; ip netns add client
        ip link add pod type veth peer name eth0 netns client
        ip address add 192.0.2.2/24 dev pod; ip address add 2001:db8::2/64 dev pod nodad
        ip link set pod up; ip link set lo up; ip route add local 203.0.113.0/24 dev lo
        client() { ip -n client \"$@\"; }
        client address add 192.0.2.1/24 dev eth0; client address add 2001:db8::1/64 dev eth0 nodad
        client link set eth0 up
        client route add default via 192.0.2.2; client -6 route add default via 2001:db8::2";

    #[test]
    fn rules_redirect_only_connections_to_the_addresses_of_the_pod() {
        in_namespaces(|| {
            shell(TWO_NAMESPACES);
            let pod = Network::at("/proc/self/ns/net".into()).unwrap();
            let client = Network::at("/run/netns/client".into()).unwrap();
            let _proxy = TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)).unwrap();

            let load = |local_addresses| {
                let rules = rules::redirect(&Redirection {
                    options: &PodOptions {
                        inbound_ports: PortSet::all(),
                        ..PodOptions::default()
                    },
                    local_addresses,
                    inbound_port: PORT,
                    outbound_port: PORT,
                    probe_secret: None,
                    probe_ports: &BTreeSet::new(),
                    denials: &Denials::default(),
                });
                pod.nft(&rules)
            };

            // Only the proxy listens, so a connection to port 80 succeeds only if it is redirected.
            let connect = |address: &str, timeout| {
                let address = SocketAddr::new(address.parse::<IpAddr>().unwrap(), 80);
                client.enter(|| TcpStream::connect_timeout(&address, timeout))
            };
            let expect_redirected = |addresses: &[&str]| {
                for own in addresses {
                    connect(own, Duration::from_secs(60)).unwrap();
                }
                for other in ["198.51.100.1", "2001:db8:1::1"] {
                    connect(other, Duration::from_millis(300)).unwrap_err();
                }
            };

            let addresses = pod.addresses().unwrap();
            load(LocalAddresses::Listed(&addresses)).unwrap();
            expect_redirected(&["192.0.2.2", "2001:db8::2"]);

            let has_route_lookup = load(LocalAddresses::Routed).is_ok();
            assert_eq!(addresses_to_list(&pod).unwrap().is_none(), has_route_lookup);
            if has_route_lookup {
                expect_redirected(&["192.0.2.2", "2001:db8::2", "203.0.113.7"]);
            }
        });
    }

    #[test]
    fn self_test_fails_if_the_kernel_rejects_or_ignores_the_rules() {
        in_namespaces_with_packet_edits(|| {
            assert_eq!(run(), Ok(()));

            let rejected = test("add rule inet missing chain ct state new return").unwrap_err();
            assert!(
                rejected.contains("missing chain") && rejected.contains("use a node image"),
                "{rejected}"
            );

            let ignored = test(&rules::release()).unwrap_err();
            assert!(ignored.contains("no effect"), "{ignored}");
        });
    }
}
