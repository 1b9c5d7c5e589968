//! Turns a query packet into a response packet.

use hickory_proto::op::ResponseCode;

use super::hosts::HostTable;
use super::metrics::{AuthoritativeMetrics, Outcome};
use super::options::AuthoritativeOptions;
use super::rate_limit::Verdict;
use super::zone::{Answer, Zone};
use crate::wire::{Flags, InvalidPacket, Question, Sections, Transport};

/// Answers queries about the zone.
#[derive(Debug)]
pub struct Responder {
    zone: Zone,
    pub(super) table: HostTable,
    pub(super) metrics: AuthoritativeMetrics,
}

impl Responder {
    /// Answers for the zone of `options` with the hosts in `table`.
    pub fn new(
        options: &AuthoritativeOptions,
        table: HostTable,
        metrics: AuthoritativeMetrics,
    ) -> Self {
        Self {
            zone: Zone::new(options),
            table,
            metrics,
        }
    }

    /// Handles one packet, and returns the response if there is one. Any input is safe.
    pub fn handle(&self, packet: &[u8], transport: Transport, verdict: Verdict) -> Option<Vec<u8>> {
        let (outcome, response) = self.respond(packet, transport, verdict);
        self.metrics.count_query(outcome, transport);
        response
    }

    fn respond(
        &self,
        packet: &[u8],
        transport: Transport,
        verdict: Verdict,
    ) -> (Outcome, Option<Vec<u8>>) {
        if verdict == Verdict::Drop {
            return (Outcome::dropped, None);
        }

        let question = match Question::decode(packet, transport) {
            Ok(question) => question,
            Err(InvalidPacket { response: None, .. }) => return (Outcome::ignored, None),
            Err(_) if verdict == Verdict::Slip => return (Outcome::dropped, None),
            Err(InvalidPacket { response, .. }) => return (Outcome::malformed, response),
        };

        let (outcome, code, sections) = match question.unsupported() {
            _ if verdict == Verdict::Slip => {
                (Outcome::slipped, ResponseCode::NoError, Sections::default())
            }
            Some(code) => (Outcome::refused, code, Sections::default()),
            None => self.answer(&question),
        };

        let flags = Flags {
            authoritative: !matches!(
                outcome,
                Outcome::refused | Outcome::servfail | Outcome::slipped
            ),
            recursion_available: false,
            truncated: outcome == Outcome::slipped,
            echoes_dnssec_ok: true,
        };

        (outcome, Some(question.encode(code, sections, flags)))
    }

    fn answer(&self, question: &Question) -> (Outcome, ResponseCode, Sections) {
        let hosts = self.table.load();
        let query = question.query();
        let negative = || Sections {
            authorities: vec![self.zone.soa.clone()],
            ..Sections::default()
        };

        match self
            .zone
            .look_up(hosts.as_deref(), query.name(), query.query_type())
        {
            Answer::Records(answers, cluster) => {
                if let Some(cluster) = cluster {
                    let is_current =
                        |other: &_| hosts.as_ref().is_some_and(|it| it.has_target(other));
                    self.metrics.count_answer(cluster, is_current);
                }

                (
                    Outcome::answered,
                    ResponseCode::NoError,
                    Sections {
                        answers,
                        ..Sections::default()
                    },
                )
            }
            Answer::NoData => (Outcome::no_data, ResponseCode::NoError, negative()),
            Answer::NxDomain => (Outcome::nxdomain, ResponseCode::NXDomain, negative()),
            Answer::Unavailable => (
                Outcome::servfail,
                ResponseCode::ServFail,
                Sections::default(),
            ),
            Answer::Refused => (Outcome::refused, ResponseCode::Refused, Sections::default()),
        }
    }
}
