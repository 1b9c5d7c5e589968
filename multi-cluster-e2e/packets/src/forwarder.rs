//! The path of a packet: from the device to its direction, past the faults, through the queue, and
//! back to the device.
//!
//! The NAT of a site is at the far end of its links: packets pass it after the queue, and replies
//! before the queue.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Instant;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::attachment::Attachment;
use crate::classifier::{Classifier, Syn};
use crate::device::Device;
use crate::emulator::Emulator;
use crate::flows::{Direction, Flows};
use crate::nat::Nat;
use crate::netem::Netem;
use crate::packet::{Headers, swap_addresses};
use crate::quality::Quality;
use crate::router::Shaper;

/// Maximum number of packets that are read before due packets are delivered.
const BATCH: usize = 256;

/// A fault of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// All packets are lost.
    DropAll,
    /// The first packet of each TCP connection is lost, and so are its retransmissions.
    DropSyn,
    /// TCP connections are reset at their next packet, and new ones are refused.
    Reset,
}

enum Queue {
    Emulator(Emulator),
    Netem(Netem),
}

pub(crate) struct Forwarder {
    pub(crate) attachment: Attachment,
    device: Arc<Device>,
    /// `None` if the source address gives the direction.
    classifier: Option<Classifier>,
    pub(crate) flows: Flows,
    faults: BTreeMap<Direction, Option<Fault>>,
    /// Directions without a queue deliver at once.
    queues: BTreeMap<Direction, Queue>,
    /// By site.
    pub(crate) nats: BTreeMap<usize, Nat>,
    random: SmallRng,
}

impl Forwarder {
    pub(crate) fn attach(attachment: Attachment) -> anyhow::Result<Self> {
        let device = Arc::new(Device::create()?);
        attachment.attach(&device)?;

        let classifier = match &attachment {
            Attachment::Loopback { lookup, .. } => Some(Classifier::start(Arc::clone(lookup))?),
            Attachment::Ingress { .. } => None,
        };

        let (flows, faults, queues, nats) = Default::default();
        Ok(Self {
            attachment,
            device,
            classifier,
            flows,
            faults,
            queues,
            nats,
            random: SmallRng::from_os_rng(),
        })
    }

    pub(crate) fn set(
        &mut self,
        direction: Direction,
        quality: Quality,
        fault: Option<Fault>,
        shaper: Shaper,
    ) -> anyhow::Result<()> {
        if quality != Quality::default() && !self.queues.contains_key(&direction) {
            let queue = match shaper {
                Shaper::Emulator => Queue::Emulator(Emulator::default()),
                Shaper::Netem => Queue::Netem(Netem::create()?),
            };
            self.queues.insert(direction, queue);
        }

        match self.queues.get_mut(&direction) {
            Some(Queue::Emulator(emulator)) => emulator.quality = quality,
            Some(Queue::Netem(netem)) => netem.set(quality)?,
            None => {}
        }

        self.faults.insert(direction, fault);
        Ok(())
    }

    /// Forwards waiting packets. Call it again when one of the returned files is readable, or at
    /// the returned time.
    pub(crate) fn forward(&mut self, buffer: &mut [u8]) -> (Vec<Arc<dyn AsFd>>, Option<Instant>) {
        for _ in 0..BATCH {
            let Some(packet) = self.device.receive(buffer) else {
                break;
            };
            self.accept(packet, Instant::now());
        }

        while let Some((syn, direction)) =
            self.classifier.as_ref().and_then(Classifier::next_result)
        {
            self.open_connection(syn, direction);
        }

        let mut files: Vec<Arc<dyn AsFd>> = vec![self.device.clone()];
        if let Some(classifier) = &self.classifier {
            files.push(classifier.ready.clone());
        }

        let nats: Vec<_> = self
            .nats
            .values()
            .map(|nat| (nat.inside.clone(), nat.outside.clone()))
            .collect();

        for (inside, outside) in nats {
            while let Some(reply) = inside.receive(buffer) {
                self.accept(reply, Instant::now());
            }

            while let Some(packet) = outside.receive(buffer) {
                // Not the kernel's router solicitations.
                if Headers::parse(packet).is_some_and(|headers| headers.tcp.is_some()) {
                    self.device.send(packet);
                }
            }

            files.push(inside);
            files.push(outside);
        }

        let now = Instant::now();

        let mut next_arrival = None;
        for (direction, queue) in &mut self.queues {
            let exit = self
                .nats
                .get(&direction.from)
                .map_or(&self.device, |nat| &nat.inside);

            match queue {
                Queue::Emulator(emulator) => {
                    while let Some(packet) = emulator.receive(now) {
                        exit.send(&packet);
                    }
                    next_arrival = next_arrival
                        .into_iter()
                        .chain(emulator.next_arrival())
                        .min();
                }
                Queue::Netem(netem) => {
                    while let Some(packet) = netem.device.receive(buffer) {
                        exit.send(packet);
                    }
                    files.push(netem.device.clone());
                }
            }
        }

        (files, next_arrival)
    }

    fn accept(&mut self, packet: &mut [u8], now: Instant) {
        let Some(headers) = Headers::parse(packet) else {
            return;
        };

        let destination = headers.tcp.map(|segment| segment.destination.ip());
        if let Some(nat) = self
            .nats
            .values()
            .find(|nat| Some(nat.public) == destination)
        {
            return nat.outside.send(packet);
        }

        match (headers.tcp, &self.classifier, &self.attachment) {
            (Some(segment), Some(classifier), _) if segment.opens_connection() => {
                return classifier.submit(Syn {
                    packet: packet.to_vec(),
                    segment,
                });
            }
            (Some(segment), _, Attachment::Ingress { sources, .. }) => {
                let addresses = [segment.source, segment.destination];
                // A connection can be older than the router.
                if segment.opens_flow() || !self.flows.contains(&addresses) {
                    self.flows
                        .open(addresses, sources.get(&headers.source).copied(), now);
                }
            }
            _ => {}
        }

        self.route(packet, headers, now);
    }

    /// Adds both flows of a connection between local processes.
    fn open_connection(
        &mut self,
        Syn {
            mut packet,
            segment,
        }: Syn,
        direction: Option<Direction>,
    ) {
        let now = Instant::now();
        let [client, server] = [segment.source, segment.destination];
        let replies = [
            (client.ip(), server.port()).into(),
            (server.ip(), client.port()).into(),
        ];
        self.flows.open([client, server], direction, now);
        self.flows
            .open(replies, direction.map(Direction::reverse), now);

        self.route(
            &mut packet,
            Headers {
                source: client.ip(),
                tcp: Some(segment),
            },
            now,
        );
    }

    fn route(&mut self, packet: &mut [u8], Headers { source, tcp }: Headers, now: Instant) {
        let flow = tcp.and_then(|segment| self.flows.record(&segment, packet.len(), now));
        if flow.is_some_and(|flow| flow.killed) {
            return;
        }

        let direction = match &self.attachment {
            // The kernel's router solicitations.
            Attachment::Loopback { .. } if source.is_ipv6() => return,
            Attachment::Loopback { .. } => {
                swap_addresses(packet);
                flow.map(|flow| flow.direction)
            }
            Attachment::Ingress { sources, .. } => sources.get(&source).copied(),
        };

        let Some(direction) = direction else {
            return self.device.send(packet);
        };

        let exit = self
            .nats
            .get(&direction.from)
            .map_or(&self.device, |nat| &nat.inside);

        match (self.faults.get(&direction).copied().flatten(), tcp) {
            (Some(Fault::DropAll), _) => return,
            (Some(Fault::DropSyn), Some(segment)) if segment.opens_connection() => return,
            (Some(Fault::Reset), Some(segment)) => {
                // The receiver closes its socket, and then answers the original packet with a
                // reset.
                if let Some(reset) = segment.to_reset(packet) {
                    exit.send(&reset);
                }
                return exit.send(packet);
            }
            _ => {}
        }

        match self.queues.get_mut(&direction) {
            Some(Queue::Emulator(emulator)) => emulator.send(packet, now, || self.random.random()),
            Some(Queue::Netem(netem)) => netem.device.send(packet),
            None => exit.send(packet),
        }
    }
}
