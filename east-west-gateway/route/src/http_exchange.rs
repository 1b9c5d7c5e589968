//! Follows the requests and responses of an HTTP/1.1 connection, to tell when it is idle.
//!
//! It changes and rejects nothing. After anything that it does not understand, the connection is
//! never idle again.

mod message;
#[cfg(test)]
mod tests;

use self::message::{Kind, Message};

/// The current request and its response.
#[derive(Debug, Default)]
pub struct HttpExchange(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    Active {
        request: Message,
        response: Message,
    },
    /// Another protocol, pipelining, ambiguous framing, or the last exchange of the connection.
    Opaque,
}

impl HttpExchange {
    /// Whether all requests and their responses are complete, so that the next request can use
    /// another connection.
    pub fn is_idle(&self) -> bool {
        matches!(self.0, State::Idle)
    }

    /// Follows the next bytes from the client.
    pub fn observe_request(&mut self, bytes: &[u8]) {
        if self.is_idle() {
            self.0 = State::Active {
                request: Message::default(),
                response: Message::default(),
            };
        }
        self.advance(|request, _| request.feed(bytes, Kind::Request));
    }

    /// Follows the next bytes from the server.
    pub fn observe_response(&mut self, bytes: &[u8]) {
        self.advance(|request, response| response.feed(bytes, request.response_kind()?));
    }

    /// Records that the client has closed its side, so that no request follows.
    pub fn observe_end(&mut self) {
        self.0 = State::Opaque;
    }

    fn advance(&mut self, feed: impl FnOnce(&mut Message, &mut Message) -> Option<()>) {
        let State::Active { request, response } = &mut self.0 else {
            self.0 = State::Opaque;
            return;
        };

        if feed(request, response).is_none() {
            self.0 = State::Opaque;
        } else if request.is_complete() && response.is_complete() {
            self.0 = State::Idle;
        }
    }
}
