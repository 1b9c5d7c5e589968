//! Writes the sets of refused destinations with netlink. One Service without endpoints changes the
//! sets of all pods, which would take too long with a process of `nft` for each.
//!
//! The constants are from `linux/netlink.h` and `linux/netfilter/nf_tables.h`.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr};

use agent_inject::ambient::rules::{TABLE, refused_sets};
use federation_kit::netns::Network;
use nix::libc;
use socket2::{Domain, Protocol, Socket, Type};

/// Maximum number of destinations. The transaction must fit into the socket's buffer.
const MAX_ELEMENTS: usize = 4_096;
/// The length of an attribute has 16 bits.
const ELEMENTS_PER_MESSAGE: usize = 1_024;

const NLM_F_REQUEST: u16 = 1;
const NLA_F_NESTED: u16 = 0x8000;
const NFPROTO_INET: u8 = 1;
const NFNL_SUBSYS_NFTABLES: u16 = 10;
const NFNL_MSG_BATCH_BEGIN: u16 = 16;
const NFNL_MSG_BATCH_END: u16 = 17;
const NFT_MSG_NEWSETELEM: u16 = (NFNL_SUBSYS_NFTABLES << 8) | 12;
const NFT_MSG_DELSETELEM: u16 = (NFNL_SUBSYS_NFTABLES << 8) | 14;
const NFTA_SET_ELEM_LIST_TABLE: u16 = 1;
const NFTA_SET_ELEM_LIST_SET: u16 = 2;
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = NLA_F_NESTED | 3;
const NFTA_LIST_ELEM: u16 = NLA_F_NESTED | 1;
const NFTA_SET_ELEM_KEY: u16 = NLA_F_NESTED | 1;
const NFTA_DATA_VALUE: u16 = 1;

/// The sets of one pod, for the rules that this process has written.
#[derive(Debug)]
pub(crate) struct RefusedSets {
    kernel: Socket,
    names: [String; 2],
    is_empty: bool,
}

impl RefusedSets {
    pub(crate) fn open(network: &Network, outbound_port: u16) -> io::Result<Self> {
        let domain = Domain::from(libc::AF_NETLINK);
        let protocol = Protocol::from(libc::NETLINK_NETFILTER);

        Ok(Self {
            kernel: network
                .enter(|| Socket::new(domain, Type::RAW.nonblocking(), Some(protocol)))?,
            names: refused_sets(outbound_port),
            is_empty: true,
        })
    }

    /// Replaces the elements in one transaction. Does nothing before the rules exist, and after
    /// another process has replaced them.
    pub(crate) fn replace(&mut self, refused: &BTreeSet<SocketAddr>) -> io::Result<()> {
        if self.is_empty && refused.is_empty() {
            return Ok(());
        }

        self.is_empty = false;
        self.kernel.write_all(&transaction(&self.names, refused))?;
        match self.first_error() {
            Some(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => self.is_empty = refused.is_empty(),
        }
        Ok(())
    }

    /// The kernel handles a transaction before the write returns, and replies only to errors.
    fn first_error(&mut self) -> Option<io::Error> {
        // The header of netlink, and the negative error number. The kernel discards the rest.
        let mut reply = [0; 20];
        let mut first = None;

        loop {
            let error = match self.kernel.read(&mut reply) {
                Ok(_) => {
                    let [.., a, b, c, d] = reply;
                    io::Error::from_raw_os_error(i32::from_ne_bytes([a, b, c, d]).saturating_neg())
                }
                // The replies did not fit into the buffer, and the first ones follow.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => continue,
                Err(_empty) => return first,
            };
            first.get_or_insert(error);
        }
    }
}

fn transaction([ipv4, ipv6]: &[String; 2], refused: &BTreeSet<SocketAddr>) -> Vec<u8> {
    let mut bytes = message(NFNL_MSG_BATCH_BEGIN, 0, &[]);

    for (name, is_ipv4) in [(ipv4, true), (ipv6, false)] {
        let set = [
            attribute(NFTA_SET_ELEM_LIST_TABLE, format!("{TABLE}\0").as_bytes()),
            attribute(NFTA_SET_ELEM_LIST_SET, format!("{name}\0").as_bytes()),
        ]
        .concat();

        // Without elements, it deletes all.
        bytes.extend(message(NFT_MSG_DELSETELEM, NFPROTO_INET, &set));

        let all = refused.iter().take(MAX_ELEMENTS);
        let elements: Vec<_> = all
            .filter(|it| it.is_ipv4() == is_ipv4)
            .map(element)
            .collect();
        for part in elements.chunks(ELEMENTS_PER_MESSAGE) {
            let list = attribute(NFTA_SET_ELEM_LIST_ELEMENTS, &part.concat());
            let attributes = [set.as_slice(), &list].concat();
            bytes.extend(message(NFT_MSG_NEWSETELEM, NFPROTO_INET, &attributes));
        }
    }

    bytes.extend(message(NFNL_MSG_BATCH_END, 0, &[]));
    bytes
}

/// Each part of a concatenated key is padded to four bytes.
fn element(destination: &SocketAddr) -> Vec<u8> {
    let mut key = match destination.ip() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    key.extend(destination.port().to_be_bytes());
    key.extend([0, 0]);

    let key = attribute(NFTA_SET_ELEM_KEY, &attribute(NFTA_DATA_VALUE, &key));
    attribute(NFTA_LIST_ELEM, &key)
}

/// The headers of netlink and of netfilter, and the attributes.
fn message(kind: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(20 + attributes.len()).unwrap_or(u32::MAX);
    let sequence_and_port = [0; 8];
    let version = 0;

    let parts: [&[u8]; _] = [
        &length.to_ne_bytes(),
        &kind.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_port,
        &[family, version],
        &NFNL_SUBSYS_NFTABLES.to_be_bytes(),
        attributes,
    ];
    parts.concat()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
