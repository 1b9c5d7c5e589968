//! Spill-over: divides the demand of client clusters among exporters of limited capacity.
//!
//! Each client cluster offers its demand by its usual shares. An exporter accepts its own clients
//! first, and equal parts from the others, until it has no room. The clients then offer the rest to
//! the remaining exporters. When no room is left, all exporters get a little more, so that an
//! overload is even. The result depends only on the offered demand, not on where it was served, so
//! it cannot oscillate.

use super::share::{Offer, Rules, TOTAL_SHARE, shares, thousandths};
use crate::capacity::{Rate, Utilization};
use crate::drain::Traffic;

/// Under overload, each round raises the utilization of all exporters by a twentieth, and at least
/// by 5 points: one round ends at 100 %.
const STEP_DIVISOR: u32 = 20;
/// The last round fills exporters to six times their capacity. More demand does not change the
/// shares.
const MAX_ROUNDS: usize = 40;

/// What an exporter accepts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) capacity: Rate,
    /// The part that it accepts before others are overloaded too.
    pub(super) room: Utilization,
}

/// A client cluster.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) demand: Rate,
    /// Each offer, with the index of its exporter in the limits.
    pub(super) offers: Vec<(usize, Offer)>,
    pub(super) rules: Rules,
}

/// A part of the demand of a client, offered to one exporter. Sorted in the order in which it is
/// accepted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Request {
    is_remote: bool,
    amount: u64,
    client: usize,
}

/// The shares of one client cluster. `None` if its usual shares fit.
pub(super) fn spill_over(
    demand: Rate,
    offers: &[Offer],
    rules: Rules,
    limits: &[Option<Limit>],
) -> Option<Vec<u32>> {
    let fits = |(share, limit): (u32, &Option<Limit>)| {
        limit.is_none_or(|limit| {
            demand.scale(share, TOTAL_SHARE) <= limit.room.apply(limit.capacity)
        })
    };
    if shares(offers, rules).into_iter().zip(limits).all(fits) {
        return None;
    }

    let client = Client {
        demand,
        offers: offers.iter().copied().enumerate().collect(),
        rules,
    };

    let accepted = allocate(&[client], limits).pop()?;
    if accepted.iter().any(|amount| *amount > 0) {
        Some(thousandths(&accepted))
    } else {
        None
    }
}

/// The calls per 1,000 seconds that each client sends to each exporter. An exporter without a limit
/// accepts everything.
pub(super) fn allocate(clients: &[Client], limits: &[Option<Limit>]) -> Vec<Vec<u64>> {
    let room =
        |limit: &Option<Limit>| limit.map_or(u64::MAX, |it| it.room.apply(it.capacity).millis());
    let mut allocation = Allocation {
        free: limits.iter().map(room).collect(),
        waiting: clients
            .iter()
            .map(|client| client.demand.millis())
            .collect(),
        accepted: vec![vec![0; limits.len()]; clients.len()],
    };

    let mut level = Utilization::TARGET.0;

    for _ in 0..MAX_ROUNDS {
        while allocation.place(clients) {}
        if allocation.waiting.iter().all(|waiting| *waiting == 0) {
            break;
        }

        let step = Utilization(level.max(Utilization::FULL.0) / STEP_DIVISOR);
        level += step.0;
        for (free, limit) in allocation.free.iter_mut().zip(limits) {
            *free =
                free.saturating_add(limit.map_or(0, |limit| step.apply(limit.capacity).millis()));
        }
    }

    allocation.accepted
}

struct Allocation {
    /// By exporter.
    free: Vec<u64>,
    /// By client.
    waiting: Vec<u64>,
    /// By client and exporter.
    accepted: Vec<Vec<u64>>,
}

impl Allocation {
    /// Offers all waiting demand once. Returns whether an exporter has rejected some, which leaves
    /// it without room.
    fn place(&mut self, clients: &[Client]) -> bool {
        let mut requests: Vec<Vec<Request>> = vec![Vec::new(); self.free.len()];
        let waiting = clients
            .iter()
            .zip(&mut self.waiting)
            .enumerate()
            .filter(|(_, (_, waiting))| **waiting > 0);

        for (index, (client, waiting)) in waiting {
            let demand = *waiting;

            for ((exporter, offer), share) in client.offers.iter().zip(client.shares(&self.free)) {
                if share > 0
                    && let Some(requests) = requests.get_mut(*exporter)
                {
                    let amount = demand * u64::from(share) / u64::from(TOTAL_SHARE);
                    requests.push(Request {
                        is_remote: offer.limited,
                        amount,
                        client: index,
                    });
                    *waiting = 0;
                }
            }
        }

        let mut has_rejected = false;
        for (exporter, (mut requests, free)) in requests.into_iter().zip(&mut self.free).enumerate()
        {
            requests.sort_unstable();

            for (remaining, request) in (1..=requests.len() as u64).rev().zip(requests) {
                let granted = request.amount.min(if request.is_remote {
                    *free / remaining
                } else {
                    *free
                });

                *free -= granted;
                has_rejected |= granted < request.amount;

                let accepted = self
                    .accepted
                    .get_mut(request.client)
                    .and_then(|all| all.get_mut(exporter));

                if let Some((accepted, waiting)) =
                    accepted.zip(self.waiting.get_mut(request.client))
                {
                    *accepted += granted;
                    *waiting += request.amount - granted;
                }
            }
        }

        has_rejected
    }
}

impl Client {
    /// The shares among the exporters that have room. A last resort takes no excess from a healthy
    /// exporter.
    fn shares(&self, free: &[u64]) -> Vec<u32> {
        let is_healthy =
            |offer: &Offer| !offer.last_resort && offer.ready > 0 && offer.traffic > Traffic::NONE;
        let has_healthy = self.offers.iter().any(|(_, offer)| is_healthy(offer));

        let open = |(exporter, offer): &(usize, Offer)| {
            let is_full = free.get(*exporter).is_none_or(|free| *free == 0);
            if is_full || (has_healthy && offer.last_resort) {
                Offer {
                    ready: 0,
                    total: 0,
                    ..*offer
                }
            } else {
                *offer
            }
        };

        shares(&Vec::from_iter(self.offers.iter().map(open)), self.rules)
    }
}
