//! Tests whether the kernel can redirect connections, in a network namespace without a pod.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

use agent_inject::ambient::rules::{self, ProbeSecret, Redirection, TO_PEER};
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
        inbound_port: PORT,
        outbound_port: PORT,
        probe_secret: Some(secret),
        probe_ports: &[1].into(),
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
    use federation_testkit::namespace::in_namespaces_with_packet_edits;

    use super::*;

    #[test]
    fn self_test_fails_if_the_kernel_rejects_or_ignores_the_rules() {
        in_namespaces_with_packet_edits(|| {
            assert_eq!(run(), Ok(()));

            let rejected =
                test("add rule inet missing chain fib daddr type local return").unwrap_err();
            assert!(
                rejected.contains("fib daddr") && rejected.contains("use a node image"),
                "{rejected}"
            );

            let ignored = test(&rules::release()).unwrap_err();
            assert!(ignored.contains("no effect"), "{ignored}");
        });
    }
}
