//! Turns a query packet into a response packet. Questions about other zones are left to the
//! forwarder.

mod opt;

use hickory_proto::op::{
    Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode,
};
use hickory_proto::rr::{DNSClass, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};

use super::answer::{self, Answer};
use super::metrics::{DnsMetrics, Malformed, Zone};
use super::name::{self, ZoneName};
use super::record;
use super::table::SharedTable;

/// Largest response over UDP, in bytes, even if the client accepts more. Larger packets are
/// fragmented (DNS flag day 2020, RFC 9715).
pub const MAX_UDP_BYTES: u16 = 1_232;
/// Response size that every client accepts over UDP (RFC 1035, section 4.2.1).
const MIN_UDP_BYTES: u16 = 512;
/// Maximum number of additional records in a query: OPT, and a signature, which is ignored.
const MAX_ADDITIONALS: u16 = 2;

/// The transport of a query. It limits the size of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// Responses that are too large are truncated, with the TC bit set.
    Udp,
    /// Responses have at most 65,535 bytes.
    Tcp,
}

/// What to do with a received packet.
#[derive(Debug)]
pub enum Action {
    /// Ignore it.
    Drop,
    /// Send this response.
    Reply(Vec<u8>),
    /// The same, for a response that depends only on the table and the query.
    Answer(Vec<u8>, ResponseCode),
    /// Resolve the question at an upstream server.
    Forward(Box<Question>),
}

/// A decoded query with everything that its response depends on.
#[derive(Debug)]
pub struct Question {
    request: Metadata,
    query: Query,
    edns: Option<Edns>,
    transport: Transport,
}

/// The sections of a response after the question.
#[derive(Debug, Default)]
pub struct Sections {
    /// The answer section.
    pub answers: Vec<Record>,
    /// The authority section: the SOA record of a negative answer.
    pub authorities: Vec<Record>,
    /// The additional section: addresses of names in `answers`.
    pub additionals: Vec<Record>,
}

/// A packet without a question.
#[derive(Debug)]
pub(crate) struct InvalidPacket {
    /// Absent for another operation than a query.
    reason: Option<Malformed>,
    /// Absent if the packet must be ignored.
    pub(crate) response: Option<Vec<u8>>,
}

/// The flags of a response.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Flags {
    pub(crate) authoritative: bool,
    pub(crate) recursion_available: bool,
    /// Sets the TC bit, also if the response fits.
    pub(crate) truncated: bool,
    /// Copies the DO bit of the query (RFC 3225).
    pub(crate) echoes_dnssec_ok: bool,
}

/// Answers queries about `clusterset.local`.
#[derive(Debug, Clone)]
pub struct Responder {
    /// The records of the zone.
    pub table: SharedTable,
    /// Counts responses and malformed packets.
    pub metrics: DnsMetrics,
    /// Whether there is a forwarder. Without one, questions about other zones are refused.
    pub forwards: bool,
}

impl Responder {
    /// Handles one packet. Any input is safe: no panic, and no allocation out of proportion to the
    /// packet.
    pub fn handle(&self, packet: &[u8], transport: Transport) -> Action {
        match Question::decode(packet, transport) {
            Ok(question) => self.answer(question),
            Err(InvalidPacket { reason, response }) => {
                match reason {
                    Some(reason) => self.metrics.count_malformed(reason),
                    None => self
                        .metrics
                        .count_response(Zone::forwarded, ResponseCode::NotImp),
                }
                response.map_or(Action::Drop, Action::Reply)
            }
        }
    }

    fn answer(&self, question: Question) -> Action {
        let kind = question.query.query_type();
        let reply = |question: Question, code, sections, zone| {
            self.metrics.count_response(zone, code);
            Action::Reply(question.response(code, sections, zone))
        };
        let refuse = |question, code| reply(question, code, Sections::default(), Zone::forwarded);

        if let Some(code) = question.unsupported() {
            return refuse(question, code);
        }

        let table = self.table.load();
        let Some(answer) = answer::look_up(table.as_deref(), question.query.name(), kind) else {
            if self.forwards {
                return Action::Forward(Box::new(question));
            }
            return refuse(question, ResponseCode::Refused);
        };

        let negative = |ttl| Sections {
            authorities: vec![record::soa(ttl)],
            ..Sections::default()
        };

        let (code, sections) = match answer {
            Answer::Records {
                mut answers,
                additionals,
            } => {
                rotate(&mut answers, question.request.id);
                (
                    ResponseCode::NoError,
                    Sections {
                        answers,
                        authorities: Vec::new(),
                        additionals,
                    },
                )
            }
            Answer::NoData => (ResponseCode::NoError, negative(record::TTL_SECONDS)),
            Answer::NxDomain => (
                ResponseCode::NXDomain,
                negative(record::NXDOMAIN_TTL_SECONDS),
            ),
            Answer::NotLoaded => {
                return reply(
                    question,
                    ResponseCode::ServFail,
                    Sections::default(),
                    Zone::clusterset,
                );
            }
        };

        // The response is not prepared, so that the next query is counted too.
        if code == ResponseCode::NXDomain
            && let Some(ZoneName::Service(service)) = name::parse(question.query.name())
            && self.table.count_query_for_removed(&service)
        {
            return reply(question, code, sections, Zone::clusterset);
        }

        self.metrics.count_response(Zone::clusterset, code);
        Action::Answer(question.response(code, sections, Zone::clusterset), code)
    }
}

impl Question {
    pub(crate) fn decode(packet: &[u8], transport: Transport) -> Result<Self, InvalidPacket> {
        let ignore = |reason| InvalidPacket {
            reason: Some(reason),
            response: None,
        };
        let mut decoder = BinDecoder::new(packet);
        let header = Header::read(&mut decoder).map_err(|_| ignore(Malformed::short))?;
        let Header {
            metadata: request,
            counts,
        } = header;
        if request.message_type == MessageType::Response {
            return Err(ignore(Malformed::response));
        }

        let query = if counts.queries == 1 {
            Query::read(&mut decoder).ok()
        } else {
            None
        };
        let opt::Scan {
            edns,
            is_well_formed,
        } = opt::scan(packet);
        let reject = |reason, code| {
            let response = error_response(&request, code, query.as_ref(), edns.as_ref());
            InvalidPacket {
                reason,
                response: Some(response),
            }
        };
        if request.op_code != OpCode::Query {
            return Err(reject(None, ResponseCode::NotImp));
        }
        let malformed = |reason| reject(Some(reason), ResponseCode::FormErr);
        if counts.queries != 1
            || counts.answers != 0
            || counts.authorities != 0
            || counts.additionals > MAX_ADDITIONALS
        {
            return Err(malformed(Malformed::counts));
        }
        match query {
            Some(query) if is_well_formed => Ok(Self {
                request,
                query,
                edns,
                transport,
            }),
            _ => Err(malformed(Malformed::undecodable)),
        }
    }

    /// The response code for a later EDNS version, another class than IN, or a zone transfer.
    pub(crate) fn unsupported(&self) -> Option<ResponseCode> {
        if self.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return Some(ResponseCode::BADVERS);
        }

        let is_transfer = matches!(self.query.query_type(), RecordType::AXFR | RecordType::IXFR);
        if self.query.query_class() != DNSClass::IN || is_transfer {
            Some(ResponseCode::Refused)
        } else {
            None
        }
    }

    /// The name, type and class.
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// Encodes the response.
    pub fn response(self, code: ResponseCode, sections: Sections, zone: Zone) -> Vec<u8> {
        let flags = Flags {
            authoritative: zone == Zone::clusterset && code != ResponseCode::ServFail,
            recursion_available: zone == Zone::forwarded && code != ResponseCode::Refused,
            ..Flags::default()
        };
        self.encode(code, sections, flags)
    }

    pub(crate) fn encode(self, code: ResponseCode, sections: Sections, flags: Flags) -> Vec<u8> {
        let mut metadata = Metadata::response_from_request(&self.request);
        metadata.response_code = code;
        metadata.authoritative = flags.authoritative;
        metadata.recursion_available = flags.recursion_available;
        metadata.truncation = flags.truncated;

        let client_limit = self.edns.as_ref().map_or(MIN_UDP_BYTES, Edns::max_payload);
        let limit = match self.transport {
            Transport::Tcp => u16::MAX,
            Transport::Udp => client_limit.clamp(MIN_UDP_BYTES, MAX_UDP_BYTES),
        };

        let mut message = Message::new(metadata.id, MessageType::Response, metadata.op_code);
        message.metadata = metadata;
        message.queries = vec![self.query];
        message.answers = sections.answers;
        message.authorities = sections.authorities;
        message.additionals = sections.additionals;

        message.edns = self
            .edns
            .as_ref()
            .map(|asked| response_edns(flags.echoes_dnssec_ok && asked.flags().dnssec_ok));

        encode_within(message, limit).unwrap_or_else(|| {
            error_response(
                &self.request,
                ResponseCode::ServFail,
                None,
                self.edns.as_ref(),
            )
        })
    }
}

/// Encodes into at most `limit` bytes. If the message is too large, it omits the additional
/// section. If that is not enough, it keeps as many answers as fit and sets the TC bit. Most
/// clients then ask by TCP; old musl clients do not, and use the partial answer.
fn encode_within(mut message: Message, limit: u16) -> Option<Vec<u8>> {
    let (bytes, truncated) = encode(&message, limit)?;
    if !truncated {
        return Some(bytes);
    }

    message.additionals.clear();
    let (bytes, truncated) = encode(&message, limit)?;
    if !truncated {
        return Some(bytes);
    }

    message.authorities.clear();
    message.metadata.truncation = true;
    let answers = std::mem::take(&mut message.answers);

    // The most answers that are known to fit, and the fewest that do not.
    let mut fit = 0;
    let mut excess = answers.len();
    let mut encoded = message.to_vec().ok()?;

    while excess - fit > 1 {
        let count = fit.midpoint(excess);
        message.answers = answers.iter().take(count).cloned().collect();
        match message.to_vec() {
            Ok(bytes) if bytes.len() <= usize::from(limit) => (fit, encoded) = (count, bytes),
            _ => excess = count,
        }
    }

    Some(encoded)
}

/// Returns the encoded message, and whether records were omitted to fit the limit.
fn encode(message: &Message, limit: u16) -> Option<(Vec<u8>, bool)> {
    let mut bytes = Vec::with_capacity(usize::from(MIN_UDP_BYTES));
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    message.emit(&mut encoder).ok()?;
    // TC is bit 1 of the third byte (RFC 1035, section 4.1.1).
    let truncated =
        !message.metadata.truncation && bytes.get(2).is_some_and(|flags| flags & 0b10 != 0);
    Some((bytes, truncated))
}

fn response_edns(dnssec_ok: bool) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_UDP_BYTES)
        .set_version(0)
        .set_dnssec_ok(dnssec_ok);
    edns
}

/// A response without answers. If it lacked the OPT record, the client would turn EDNS off (RFC
/// 6891, section 7).
fn error_response(
    request: &Metadata,
    code: ResponseCode,
    query: Option<&Query>,
    edns: Option<&Edns>,
) -> Vec<u8> {
    let mut message = Message::new(request.id, MessageType::Response, request.op_code);
    message.metadata = Metadata::response_from_request(request);
    message.metadata.response_code = code;
    message.queries.extend(query.cloned());
    message.edns = edns.map(|asked| response_edns(asked.flags().dnssec_ok));
    message.to_vec().unwrap_or_default()
}

/// Rotates the records by the id of the query, so that clients which use only the first record
/// share the load.
fn rotate(answers: &mut [Record], id: u16) {
    if answers.len() > 1 {
        let by = usize::from(id) % answers.len();
        answers.rotate_left(by);
    }
}
