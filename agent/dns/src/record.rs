//! Constructors of the zone's resource records.

use std::net::IpAddr;

use hickory_proto::rr::rdata::{A, AAAA, SOA, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record};

/// TTL of most records, in seconds. It is short because clients must notice changes of readiness
/// soon.
pub const TTL_SECONDS: u32 = 5;
/// TTL of the schema version, in seconds (from the example in the DNS specification).
pub const VERSION_TTL_SECONDS: u32 = 28_800;
/// How long clients may cache an NXDOMAIN, in seconds. Zero, because a service can be exported at
/// any moment, and because CoreDNS with `serve_stale` prefers a cached NXDOMAIN to a cached answer
/// while this server is down.
pub const NXDOMAIN_TTL_SECONDS: u32 = 0;
/// The supported version of the DNS schema (KEP-1645, DNS specification).
pub const SCHEMA_VERSION: &str = "1.0.0";

/// `clusterset.local.`.
pub fn apex() -> Name {
    name("clusterset.local.")
}

/// The SOA record of the zone. In a negative answer, both `minimum` and the record's TTL limit how
/// many seconds clients cache the answer (RFC 2308, section 5).
pub fn soa(minimum: u32) -> Record {
    let soa = SOA::new(
        name("ns.dns.clusterset.local."),
        name("hostmaster.clusterset.local."),
        1, // The serial is constant: zone transfers are refused.
        7_200,
        1_800,
        86_400,
        minimum,
    );

    Record::from_rdata(apex(), minimum, RData::SOA(soa))
}

/// An A or AAAA record.
pub fn address(owner: &Name, address: IpAddr) -> Record {
    let data = match address {
        IpAddr::V4(v4) => RData::A(A(v4)),
        IpAddr::V6(v6) => RData::AAAA(AAAA(v6)),
    };
    Record::from_rdata(owner.clone(), TTL_SECONDS, data)
}

/// An SRV record. All targets of a service have the same priority and weight.
pub fn srv(owner: &Name, port: u16, target: Name) -> Record {
    Record::from_rdata(
        owner.clone(),
        TTL_SECONDS,
        RData::SRV(SRV::new(0, 1, port, target)),
    )
}

/// The TXT record with the version of the DNS schema.
pub fn version(owner: &Name) -> Record {
    let data = RData::TXT(TXT::new(vec![SCHEMA_VERSION.to_owned()]));
    Record::from_rdata(owner.clone(), VERSION_TTL_SECONDS, data)
}

/// Converts text that consists of valid labels. Returns the root if the name is too long: only the
/// name of an endpoint can be, since a service's host has at most 4 × 63 bytes of labels and 22 of
/// suffix.
pub fn name(text: &str) -> Name {
    Name::from_ascii(text).map_or_else(|_| Name::root(), |name| name.to_lowercase())
}
