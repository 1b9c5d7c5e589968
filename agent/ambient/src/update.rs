//! Writes the JSON of [`Changes`](crate::Changes) piece by piece. Most pieces are shared between
//! all nodes, so the agent never holds a node's whole message.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::ops::Bound;
use std::sync::Arc;

use crate::NodeView;
use crate::changes::OwnChanges;
use crate::encoder::{OwnPart, json};

/// How many entries of a table are prepared at a time.
const BATCH: usize = 128;

/// A part of a JSON text.
#[derive(Debug, Clone)]
pub enum Piece {
    Fixed(&'static str),
    Encoded(Arc<str>),
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Fixed(text) => text.as_bytes(),
            Self::Encoded(text) => text.as_bytes(),
        }
    }
}

#[derive(Debug, Clone)]
enum Section {
    Text(Piece),
    /// The routes after this address, or all.
    Routes(Option<SocketAddr>),
    /// The same for peers.
    Peers(Option<IpAddr>),
}

/// The message that brings a node proxy from one [`NodeView`] to another. It iterates over the
/// pieces of its text.
#[derive(Debug, Clone)]
pub struct Update {
    view: NodeView,
    sections: VecDeque<Section>,
    has_changes: bool,
}

/// The elements of a JSON array.
#[derive(Default)]
struct List {
    pieces: Vec<Piece>,
    /// Whether it follows earlier elements.
    is_continued: bool,
}

impl List {
    fn push(&mut self, element: impl IntoIterator<Item = Piece>) {
        if self.is_continued || !self.pieces.is_empty() {
            self.pieces.push(Piece::Fixed(","));
        }
        self.pieces.extend(element);
    }

    /// Adds the pair `[key, value]`.
    fn push_pair(&mut self, key: impl std::fmt::Display, value: Option<Arc<str>>) {
        let key = Piece::Encoded(format!("[\"{key}\",").into());
        self.push([
            key,
            value.map_or(Piece::Fixed("null"), Piece::Encoded),
            Piece::Fixed("]"),
        ]);
    }

    fn into_sections(self) -> Vec<Section> {
        self.pieces.into_iter().map(Section::Text).collect()
    }
}

/// The lists of the shared part.
#[derive(Default)]
struct Tables {
    routes: Vec<Section>,
    peers: Vec<Section>,
    targets: Vec<Section>,
}

impl Update {
    /// The update from `last`, or else from nothing.
    pub fn new(last: Option<&NodeView>, view: &NodeView) -> Self {
        // The order of all endpoints depends on the topology.
        let last = last.filter(|last| last.node.topology == view.node.topology);

        let mut federation = view.shared.federation.as_ref();
        if last.is_some_and(|last| last.shared.federation.as_ref() == federation) {
            federation = None;
        }

        let tables = match last {
            Some(last) => changed_tables(last, view),
            None => Tables {
                routes: vec![Section::Routes(None)],
                peers: vec![Section::Peers(None)],
                targets: Vec::new(),
            },
        };

        let nothing = OwnPart::default();
        let mut own = view
            .own
            .changes_since(last.map_or(&nothing, |last| &last.own));
        own.share_rules();

        let has_changes = federation.is_some()
            || own != OwnChanges::default()
            || [&tables.routes, &tables.peers, &tables.targets]
                .iter()
                .any(|list| !list.is_empty());

        let head = format!(
            r#"{{"is_complete":{},"federation":{},"routes":["#,
            last.is_none(),
            json(&federation)
        );
        Self {
            view: view.clone(),
            sections: sections(head, tables, &own),
            has_changes,
        }
    }

    /// Whether the node proxy would learn anything.
    pub fn has_changes(&self) -> bool {
        self.has_changes
    }

    /// The length of the remaining text, in bytes.
    pub fn size(&self) -> usize {
        self.clone().map(|piece| piece.as_ref().len()).sum()
    }

    /// The next routes of the complete table, and the section for the rest.
    fn routes_after(&self, last: Option<SocketAddr>) -> Vec<Section> {
        let mut list = List {
            is_continued: last.is_some(),
            ..List::default()
        };
        let mut rest = None;

        let from = last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for (address, route) in self.view.shared.routes.after(from).take(BATCH) {
            list.push_pair(address, Some(route.json(&self.view.node.topology)));
            rest = Some(Section::Routes(Some(*address)));
        }
        list.into_sections().into_iter().chain(rest).collect()
    }

    /// The same for peers.
    fn peers_after(&self, last: Option<IpAddr>) -> Vec<Section> {
        let mut list = List {
            is_continued: last.is_some(),
            ..List::default()
        };
        let mut rest = None;

        let from = last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        for (address, peer) in self.view.shared.peers.after(from).take(BATCH) {
            list.push([Piece::Encoded(Arc::clone(peer))]);
            rest = Some(Section::Peers(Some(*address)));
        }
        list.into_sections().into_iter().chain(rest).collect()
    }
}

impl Iterator for Update {
    type Item = Piece;

    fn next(&mut self) -> Option<Piece> {
        loop {
            let sections = match self.sections.pop_front()? {
                Section::Text(piece) => return Some(piece),
                Section::Routes(last) => self.routes_after(last),
                Section::Peers(last) => self.peers_after(last),
            };

            for section in sections.into_iter().rev() {
                self.sections.push_front(section);
            }
        }
    }
}

fn changed_tables(last: &NodeView, view: &NodeView) -> Tables {
    let topology = &view.node.topology;
    let mut routes = List::default();
    let mut targets = List::default();

    for change in view.shared.routes.changes(&last.shared.routes) {
        let new = change.after.map(|route| route.json(topology));
        if new == change.before.map(|route| route.json(topology)) {
            continue;
        }

        match change.before.zip(change.after) {
            Some((old, route)) if let Some(changes) = route.changes_since(old, topology) => {
                targets.push_pair(change.key, Some(changes));
            }
            _ => routes.push_pair(change.key, new),
        }
    }

    let mut peers = List::default();
    for change in view.shared.peers.changes(&last.shared.peers) {
        match change.after {
            Some(peer) => peers.push([Piece::Encoded(Arc::clone(peer))]),
            None => peers.push_pair(change.key, None),
        }
    }

    Tables {
        routes: routes.into_sections(),
        peers: peers.into_sections(),
        targets: targets.into_sections(),
    }
}

fn sections(head: String, tables: Tables, own: &OwnChanges) -> VecDeque<Section> {
    let fixed = |text| Section::Text(Piece::Fixed(text));
    let mut sections = VecDeque::from([Section::Text(Piece::Encoded(head.into()))]);

    sections.extend(tables.routes);
    sections.push_back(fixed(r#"],"peers":["#));
    sections.extend(tables.peers);

    if !tables.targets.is_empty() {
        sections.push_back(fixed(r#"],"targets":["#));
        sections.extend(tables.targets);
    }

    // The fields of that object end the whole one.
    let own = json(own).replacen('{', "],", 1);
    sections.push_back(Section::Text(Piece::Encoded(own.into())));
    sections
}
