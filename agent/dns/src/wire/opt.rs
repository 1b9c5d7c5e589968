//! Finds the OPT record of a query (RFC 6891).
//!
//! No response depends on an option or on another record. So they are skipped, whereas hickory's
//! decoder rejects the whole packet if it cannot read one of them.

use hickory_proto::op::{Edns, Header};
use hickory_proto::rr::RecordType;
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

/// The DO bit in the flags of an OPT record (RFC 3225).
const DNSSEC_OK: u16 = 0x8000;

/// What the records of a packet contain.
#[derive(Debug)]
pub(super) struct Scan {
    /// The first OPT record without its options, also if it is invalid.
    pub(super) edns: Option<Edns>,
    /// Whether all records are complete, and at most one is an OPT record, which belongs to the
    /// root.
    pub(super) is_well_formed: bool,
}

/// Reads each byte at most once, and allocates nothing.
pub(super) fn scan(packet: &[u8]) -> Scan {
    let mut edns = None;
    let is_well_formed = read_records(&mut BinDecoder::new(packet), &mut edns).is_some();
    Scan {
        edns,
        is_well_formed,
    }
}

fn read_records(decoder: &mut BinDecoder<'_>, edns: &mut Option<Edns>) -> Option<()> {
    let counts = Header::read(decoder).ok()?.counts;
    for _ in 0..counts.queries {
        skip_name(decoder)?;
        // The type and the class.
        decoder.read_slice(4).ok()?;
    }

    let records =
        u32::from(counts.answers) + u32::from(counts.authorities) + u32::from(counts.additionals);
    for _ in 0..records {
        let is_root = decoder.peek()?.unverified() == 0;
        skip_name(decoder)?;
        let kind = RecordType::from(read_u16(decoder)?);
        // Other records have their class and TTL in these three fields.
        let max_payload = read_u16(decoder)?;
        let [_, version] = read_u16(decoder)?.to_be_bytes();
        let flags = read_u16(decoder)?;
        let length = read_u16(decoder)?;

        if kind == RecordType::OPT {
            if edns.is_some() {
                return None;
            }

            let found = edns.insert(Edns::new());
            found
                .set_max_payload(max_payload)
                .set_version(version)
                .set_dnssec_ok(flags & DNSSEC_OK != 0);

            if !is_root {
                return None;
            }
        }
        decoder.read_slice(length.into()).ok()?;
    }
    Some(())
}

/// A name ends with an empty label or a pointer (RFC 1035, section 4.1.4).
fn skip_name(decoder: &mut BinDecoder<'_>) -> Option<()> {
    loop {
        match decoder.read_u8().ok()?.unverified() {
            0 => return Some(()),
            length @ 1..=63 => decoder.read_slice(length.into()).ok()?,
            0xc0.. => return decoder.read_u8().ok().map(drop),
            _ => return None,
        };
    }
}

fn read_u16(decoder: &mut BinDecoder<'_>) -> Option<u16> {
    Some(decoder.read_u16().ok()?.unverified())
}
