//! Responses that are encoded once after each change of the table, and then reused.
//!
//! Queries over UDP with the same bytes after their id get the same response, except for the order
//! of the addresses.

use std::collections::HashMap;
use std::sync::Arc;

use agent_ir::dns::DnsTable;
use prometheus_client::metrics::counter::Counter;

use super::metrics::Zone;
use super::wire::{Action, Responder, Transport};

/// Maximum number of responses that are kept. Each needs about 250 bytes.
const MAX_RESPONSES: usize = 16_384;
/// Size of a DNS header.
const HEADER: usize = 12;
/// Size of a record's fields before its data, if its name is a pointer.
const RECORD_HEADER: usize = 12;

/// Answers queries over UDP.
#[derive(Debug)]
pub struct PreparedResponses {
    responder: Responder,
    /// Where the responses come from.
    table: Option<Arc<DnsTable>>,
    /// By the query without its id.
    responses: HashMap<Box<[u8]>, Prepared>,
}

impl PreparedResponses {
    /// No response yet.
    pub fn new(responder: Responder) -> Self {
        Self {
            responder,
            table: None,
            responses: HashMap::new(),
        }
    }

    /// Handles one packet, like [`Responder::handle`].
    pub fn handle(&mut self, packet: &[u8]) -> Action {
        if !self.responder.table.is_current(self.table.as_ref()) {
            self.responses = HashMap::new();
            self.table = self.responder.table.load();
        }

        let (id, query) = packet.split_at(packet.len().min(2));
        if let Some(prepared) = self.responses.get(query) {
            prepared.count.inc();
            return Action::Reply(prepared.respond(id));
        }

        let action = self.responder.handle(packet, Transport::Udp);
        if let Action::Answer(response, code) = &action
            && is_common(packet)
            && let Some(addresses) = Addresses::find(response)
        {
            if self.responses.len() >= MAX_RESPONSES {
                self.responses.clear();
            }

            let count = self
                .responder
                .metrics
                .responses_counter(Zone::clusterset, *code);

            self.responses.insert(
                query.into(),
                Prepared {
                    response: response.as_slice().into(),
                    addresses,
                    count,
                },
            );
        }

        action
    }
}

/// Whether others could send the same query: it ends with its question, or with an OPT record
/// without options such as cookies.
fn is_common(packet: &[u8]) -> bool {
    packet.get(10..HEADER) == Some(&[0, 0]) || packet.ends_with(&[0, 0])
}

/// An encoded response.
#[derive(Debug)]
struct Prepared {
    response: Box<[u8]>,
    addresses: Addresses,
    count: Counter,
}

impl Prepared {
    fn respond(&self, id: &[u8]) -> Vec<u8> {
        let mut response = self.response.to_vec();
        if let Some(start) = response.get_mut(..id.len()) {
            start.copy_from_slice(id);
        }
        self.addresses.rotate(&mut response, id);
        response
    }
}

/// The address records of a response. They have the same size, so their order can be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Addresses {
    start: usize,
    size: usize,
    count: usize,
}

impl Addresses {
    /// `None` if the response has several records, but not only addresses.
    fn find(response: &[u8]) -> Option<Self> {
        let count = usize::from(u16::from_be_bytes(response.get(6..8)?.try_into().ok()?));
        let mut start = HEADER;
        while let length @ 1.. = usize::from(*response.get(start)?) {
            start += 1 + length;
        }

        // The end of the name, the type and the class of the question.
        start += 5;

        if count < 2 {
            return Some(Self {
                start,
                size: 0,
                count,
            });
        }

        let records = response.get(start..)?;
        let first = records.get(..RECORD_HEADER)?;
        let size = match first {
            [0xc0, 12, 0, 1, ..] => RECORD_HEADER + 4,
            [0xc0, 12, 0, 28, ..] => RECORD_HEADER + 16,
            _ => return None,
        };

        let all = records.chunks_exact(size).take(count);
        if all.len() == count && all.clone().all(|record| record.starts_with(first)) {
            Some(Self { start, size, count })
        } else {
            None
        }
    }

    /// Clients that use only the first address share the load.
    fn rotate(self, response: &mut [u8], id: &[u8]) {
        let Self { start, size, count } = self;
        if count > 1
            && let Some(records) = response.get_mut(start..start + size * count)
        {
            let id = id
                .iter()
                .fold(0, |number, byte| number << 8 | usize::from(*byte));
            records.rotate_left(id % count * size);
        }
    }
}

#[cfg(test)]
mod tests;
