//! Delay, loss and bandwidth of one direction by the kernel's netem.
//!
//! Filters of `tc` cannot tell which process sent a packet. So the router writes the packet to a
//! device of its direction, which returns it through netem.

use std::sync::Arc;

use crate::device::{Device, MTU, run};
use crate::emulator::MAX_PACKETS;
use crate::quality::Quality;

/// netem counts packets of any size, so a slow link needs room for many small ones.
const MIN_PACKETS: usize = 100;

pub(crate) struct Netem {
    pub(crate) device: Arc<Device>,
}

impl Netem {
    /// Fails if the kernel lacks netem.
    pub(crate) fn create() -> anyhow::Result<Self> {
        let netem = Self {
            device: Arc::new(Device::create()?),
        };
        netem.set(Quality::default())?;

        let name = &netem.device.name;
        run(&format!("tc qdisc add dev {name} ingress"))?;
        run(&format!(
            "tc filter add dev {name} parent ffff: protocol all u32 match u32 0 0 action mirred egress redirect dev {name}"
        ))?;
        Ok(netem)
    }

    pub(crate) fn set(&self, quality: Quality) -> anyhow::Result<()> {
        run(&format!(
            "tc qdisc replace dev {} root handle 1: netem {}",
            self.device.name,
            options(quality)
        ))
    }
}

fn options(quality: Quality) -> String {
    let Quality {
        round_trip,
        jitter,
        loss,
        bandwidth,
    } = quality;

    // The jitter of netem is a deviation to both sides.
    let delay = (round_trip + jitter) / 2;
    let deviation = jitter / 2;

    // The limit includes the packets on the wire.
    let limit = bandwidth.map_or(MAX_PACKETS, |bandwidth| {
        let packets = (delay + quality.queue_time()).as_nanos()
            / bandwidth.transfer_time(MTU).as_nanos().max(1);
        usize::try_from(packets)
            .unwrap_or(MAX_PACKETS)
            .clamp(MIN_PACKETS, MAX_PACKETS)
    });

    // Without a rate, netem would keep the previous rate, and jitter would reorder packets.
    let rate = bandwidth.map_or_else(|| "1000gbit".to_owned(), |bandwidth| bandwidth.to_string());

    format!(
        "limit {limit} delay {}us {}us loss {loss} rate {rate}",
        delay.as_micros(),
        deviation.as_micros()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_describe_one_direction() {
        for (quality, expected) in [
            (
                "80ms,0.1%,300mbit",
                "limit 3000 delay 40000us 0us loss 0.1% rate 300mbit",
            ),
            (
                "80ms,+10ms",
                "limit 100000 delay 45000us 5000us loss 0% rate 1000gbit",
            ),
        ] {
            assert_eq!(options(quality.parse().unwrap()), expected);
        }
    }
}
