//! The messages that the agent sends to one node proxy, without the network.

use std::sync::Arc;

use agent_ambient::{Changes, NodeConfig, NodeEncoder, NodeView, Update};
use agent_ir::Ir;

/// The stream of one node proxy.
pub struct NodeStream {
    proxy: String,
    encoder: NodeEncoder,
    sent: Option<NodeView>,
}

impl NodeStream {
    /// A stream of the node proxy in the pod `proxy`.
    pub fn new(proxy: &str) -> Self {
        Self {
            proxy: proxy.to_owned(),
            encoder: NodeEncoder::default(),
            sent: None,
        }
    }

    /// The JSON of the message for the next version of the IR. `None` if the IR lacks the node.
    pub fn message(&mut self, ir: &Arc<Ir>) -> Option<String> {
        let outdated = self.encoder.update(ir);
        let view = match self.sent.clone() {
            Some(mut view) if !outdated.nodes.contains(self.proxy.as_str()) => {
                if outdated.is_shared_part {
                    self.encoder.refresh(&mut view);
                }
                view
            }
            _ => self.encoder.view(&self.proxy)?,
        };

        let update = Update::new(self.sent.as_ref(), &view);
        self.sent = Some(view);

        let bytes = update.flat_map(|piece| piece.as_ref().to_vec());
        Some(String::from_utf8(bytes.collect()).unwrap())
    }

    /// Applies that message, as the node proxy does. Returns its size in bytes.
    pub fn update(&mut self, config: &mut NodeConfig, ir: &Arc<Ir>) -> Option<usize> {
        let message = self.message(ir)?;
        serde_json::from_str::<Changes>(&message)
            .unwrap()
            .apply(config);
        Some(message.len())
    }
}
