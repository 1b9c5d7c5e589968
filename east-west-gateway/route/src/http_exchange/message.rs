//! Finds the end of one HTTP/1.1 message (RFC 9112 section 6.3). It keeps one line, while a parser
//! such as `httparse` needs the whole head in one buffer. A result of `None` means that the end is
//! unknown.

/// Maximum length of a line, in bytes. Envoys accept heads of this size.
const MAX_LINE: usize = 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Request,
    Response,
    ResponseToHead,
}

#[derive(Debug, Default)]
pub(super) struct Message {
    step: Step,
    /// The beginning of an incomplete line.
    line: Vec<u8>,
    response_kind: Option<Kind>,
}

/// What the next bytes are. Numbers are remaining bytes, at least 1.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Step {
    #[default]
    StartLine,
    /// A request has no status.
    Headers {
        status: Option<u64>,
        framing: Option<Framing>,
    },
    Body(u64),
    ChunkSize,
    Chunk(u64),
    ChunkEnd,
    Trailers,
    Complete,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(u64),
    Chunked,
}

impl Message {
    pub(super) fn is_complete(&self) -> bool {
        self.step == Step::Complete
    }

    /// The kind of the response to this request; `None` before the end of the request line.
    pub(super) fn response_kind(&self) -> Option<Kind> {
        self.response_kind
    }

    pub(super) fn feed(&mut self, mut bytes: &[u8], kind: Kind) -> Option<()> {
        while !bytes.is_empty() {
            self.step = match self.step {
                Step::Complete => return None,
                Step::Body(remaining) => match skip(&mut bytes, remaining) {
                    0 => Step::Complete,
                    remaining => Step::Body(remaining),
                },
                Step::Chunk(remaining) => match skip(&mut bytes, remaining) {
                    0 => Step::ChunkEnd,
                    remaining => Step::Chunk(remaining),
                },
                _ => self.read_line(&mut bytes, kind)?,
            };
        }

        Some(())
    }

    fn read_line(&mut self, bytes: &mut &[u8], kind: Kind) -> Option<Step> {
        let length = bytes
            .iter()
            .position(|byte| *byte == b'\n')
            .map_or(bytes.len(), |end| end + 1);
        if self.line.len() + length > MAX_LINE {
            return None;
        }

        self.line.extend_from_slice(bytes.split_off(..length)?);
        let Some(line) = self.line.strip_suffix(b"\n") else {
            return Some(self.step);
        };

        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let next = match self.step {
            Step::StartLine if kind == Kind::Request => {
                self.response_kind = Some(parse_request_line(line)?);
                Step::Headers {
                    status: None,
                    framing: None,
                }
            }
            Step::StartLine => {
                let rest = line
                    .strip_prefix(b"HTTP/1.1 ")
                    .or_else(|| line.strip_prefix(b"HTTP/1.0 "))?;
                let status = parse_number(rest.split(|byte| *byte == b' ').next()?, 10)?;
                Step::Headers {
                    status: Some(status),
                    framing: None,
                }
            }
            Step::Headers { status, framing } if line.is_empty() => {
                begin_body(kind, status, framing)?
            }
            Step::Headers {
                status,
                mut framing,
            } => {
                apply_header(line, &mut framing)?;
                Step::Headers { status, framing }
            }
            Step::ChunkSize => match parse_number(line.split(|byte| *byte == b';').next()?, 16)? {
                0 => Step::Trailers,
                size => Step::Chunk(size),
            },
            Step::ChunkEnd if line.is_empty() => Step::ChunkSize,
            Step::Trailers if line.is_empty() => Step::Complete,
            Step::Trailers => Step::Trailers,
            Step::ChunkEnd | Step::Body(_) | Step::Chunk(_) | Step::Complete => return None,
        };

        self.line.clear();
        Some(next)
    }
}

/// Skips up to `count` bytes, and returns how many were missing.
fn skip(bytes: &mut &[u8], count: u64) -> u64 {
    let missing = count.saturating_sub(bytes.len() as u64);
    *bytes = bytes
        .get(usize::try_from(count).unwrap_or(usize::MAX)..)
        .unwrap_or_default();
    missing
}

/// Returns the kind of the response.
fn parse_request_line(line: &[u8]) -> Option<Kind> {
    match line
        .strip_suffix(b" HTTP/1.1")?
        .split(|byte| *byte == b' ')
        .next()?
    {
        b"CONNECT" => None,
        b"HEAD" => Some(Kind::ResponseToHead),
        _ => Some(Kind::Response),
    }
}

fn apply_header(line: &[u8], framing: &mut Option<Framing>) -> Option<()> {
    let mut parts = line.splitn(2, |byte| *byte == b':');
    let name = parts.next()?;
    let value = parts.next()?;

    let is =
        |text: &[u8], expected: &str| text.trim_ascii().eq_ignore_ascii_case(expected.as_bytes());
    let closes = is(name, "connection")
        && value
            .split(|byte| *byte == b',')
            .any(|option| is(option, "close"));
    if closes || name.iter().any(u8::is_ascii_whitespace) {
        return None;
    }

    let declared = if is(name, "content-length") {
        Framing::Length(parse_number(value, 10)?)
    } else if is(name, "transfer-encoding") {
        is(value, "chunked").then_some(Framing::Chunked)?
    } else {
        return Some(());
    };

    if *framing.get_or_insert(declared) == declared {
        Some(())
    } else {
        None
    }
}

fn begin_body(kind: Kind, status: Option<u64>, framing: Option<Framing>) -> Option<Step> {
    match (status, framing) {
        (Some(101), _) => None,
        (Some(100..=199), _) => Some(Step::StartLine),
        _ if kind == Kind::ResponseToHead => Some(Step::Complete),
        // Parsers disagree on whether a last chunk follows.
        (Some(204 | 304), Some(Framing::Chunked)) => None,
        (Some(204 | 304), _) | (None, None) | (_, Some(Framing::Length(0))) => Some(Step::Complete),
        (_, Some(Framing::Length(length))) => Some(Step::Body(length)),
        (_, Some(Framing::Chunked)) => Some(Step::ChunkSize),
        // The body ends with the connection.
        (Some(_), None) => None,
    }
}

fn parse_number(text: &[u8], radix: u32) -> Option<u64> {
    let digits = str::from_utf8(text.trim_ascii())
        .ok()
        .filter(|digits| !digits.starts_with('+'))?;
    u64::from_str_radix(digits, radix).ok()
}
