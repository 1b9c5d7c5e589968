//! Checks the parts of a CA certificate that webpki skips, but that Envoy's BoringSSL parses.
//!
//! One secret has the CAs of all clusters, and Envoy rejects the whole secret for one invalid
//! certificate.

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const NULL: u8 = 0x05;
const OID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;
/// NumericString, PrintableString, TeletexString and IA5String. BoringSSL accepts any bytes in
/// them.
const BYTE_STRINGS: [u8; 4] = [0x12, 0x13, 0x14, 0x16];
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// The explicit tags `[0]` and `[3]`.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// A tag and its content.
type Element<'a> = (u8, &'a [u8]);

/// Whether `der` has exactly the structure of an X.509 v3 certificate (RFC 5280), with valid
/// values. The values of extensions are opaque.
pub(super) fn is_certificate(der: &[u8]) -> bool {
    has(
        der,
        |all| matches!(all, [(SEQUENCE, certificate)] if has(certificate, is_signed)),
    )
}

fn is_signed(fields: &[Element<'_>]) -> bool {
    matches!(fields, [(SEQUENCE, signed), algorithm, (BIT_STRING, _)] if is_algorithm(*algorithm) && has(signed, is_body))
}

fn is_body(fields: &[Element<'_>]) -> bool {
    let [
        (VERSION, version),
        (INTEGER, _),
        algorithm,
        issuer,
        (SEQUENCE, validity),
        subject,
        (SEQUENCE, key),
        (EXTENSIONS, extensions),
    ] = fields
    else {
        return false;
    };

    let is_time = |(tag, _): &Element<'_>| [UTC_TIME, GENERALIZED_TIME].contains(tag);
    *version == [INTEGER, 1, 2]
        && is_algorithm(*algorithm)
        && is_name(*issuer)
        && is_name(*subject)
        && has(validity, |times| {
            times.len() == 2 && times.iter().all(is_time)
        })
        && has(
            key,
            |key| matches!(key, [algorithm, (BIT_STRING, _)] if is_algorithm(*algorithm)),
        )
        && has(
            extensions,
            |all| matches!(all, [list] if is_list(*list, SEQUENCE, is_extension)),
        )
}

fn is_algorithm((tag, content): Element<'_>) -> bool {
    tag == SEQUENCE
        && has(content, |fields| {
            matches!(fields, [(OID, _)] | [(OID, _), (NULL | OID | SEQUENCE, _)])
        })
}

fn is_name(name: Element<'_>) -> bool {
    let is_text = |tag: u8| BYTE_STRINGS.contains(&tag) || [UTF8_STRING, BMP_STRING].contains(&tag);
    let is_attribute = |(tag, content): Element<'_>| {
        tag == SEQUENCE
            && has(
                content,
                |fields| matches!(fields, [(OID, _), (tag, _)] if is_text(*tag)),
            )
    };

    is_list(name, SEQUENCE, |part| {
        !part.1.is_empty() && is_list(part, SET, is_attribute)
    })
}

fn is_extension((tag, content): Element<'_>) -> bool {
    let is_complete = |fields: &[Element<'_>]| {
        matches!(
            fields,
            [(OID, _), (OCTET_STRING, _)] | [(OID, _), (BOOLEAN, _), (OCTET_STRING, _)]
        )
    };
    tag == SEQUENCE && has(content, is_complete)
}

fn is_list(
    (tag, content): Element<'_>,
    expected: u8,
    is_item: impl Fn(Element<'_>) -> bool,
) -> bool {
    tag == expected && has(content, |items| items.iter().copied().all(&is_item))
}

/// Whether `content` consists of valid elements that meet a condition.
fn has(mut content: &[u8], condition: impl FnOnce(&[Element<'_>]) -> bool) -> bool {
    let mut elements = Vec::new();
    while let Some((element, rest)) =
        split_element(content).filter(|(element, _)| is_valid(*element))
    {
        elements.push(element);
        content = rest;
    }
    content.is_empty() && condition(&elements)
}

/// The first element and what follows it. Lengths must have their shortest form.
fn split_element(bytes: &[u8]) -> Option<(Element<'_>, &[u8])> {
    let (tag, length, rest) = match bytes {
        [tag, length @ 0..=0x7f, rest @ ..] | [tag, 0x81, length @ 0x80..=0xff, rest @ ..] => {
            (*tag, (*length).into(), rest)
        }
        [tag, 0x82, high @ 1..=0xff, low, rest @ ..] => {
            (*tag, u16::from_be_bytes([*high, *low]), rest)
        }
        _ => return None,
    };

    let (content, rest) = rest.split_at_checked(length.into())?;
    Some(((tag, content), rest))
}

fn is_valid((tag, content): Element<'_>) -> bool {
    match (tag, content) {
        (BOOLEAN, _) => matches!(content, [0 | 0xff]),
        (INTEGER, _) => !matches!(content, [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..]),
        (BIT_STRING, _) => matches!(content, [0, ..]),
        (NULL, _) => content.is_empty(),
        (OID, [.., 0..=0x7f]) => content
            .split_inclusive(|byte| *byte < 0x80)
            .all(|arc| arc.first() != Some(&0x80)),
        (OID, _) => false,
        (UTF8_STRING, _) => {
            str::from_utf8(content).is_ok_and(|text| text.chars().all(is_character))
        }
        (BMP_STRING, _) => {
            let (units, rest) = content.as_chunks();
            let character = |unit: &[u8; 2]| char::from_u32(u16::from_be_bytes(*unit).into());
            rest.is_empty()
                && units
                    .iter()
                    .all(|unit| character(unit).is_some_and(is_character))
        }
        // x509-parser has checked the date.
        (UTC_TIME, [digits @ .., b'Z']) => {
            digits.len() == 12 && digits.iter().all(u8::is_ascii_digit)
        }
        (GENERALIZED_TIME, [digits @ .., b'Z']) => {
            digits.len() == 14 && digits.iter().all(u8::is_ascii_digit)
        }
        (UTC_TIME | GENERALIZED_TIME, _) => false,
        _ => true,
    }
}

/// Whether a code point is none of Unicode's noncharacters.
fn is_character(code_point: char) -> bool {
    u32::from(code_point) & 0xfffe != 0xfffe && !('\u{fdd0}'..='\u{fdef}').contains(&code_point)
}
