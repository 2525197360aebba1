//! Splits and joins DER values, where a crate needs a key or a store in another form than Java writes.

use x509_parser::asn1_rs::{Any, FromDer};

pub(super) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const SEQUENCE: u8 = 0x30;
/// The explicit tag `[0]`. Add n for `[n]`.
pub(super) const EXPLICIT: u8 = 0xa0;

/// A value with and without its tag and length.
#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    pub whole: &'a [u8],
    pub content: &'a [u8],
}

/// The values at the start of these bytes, up to the first invalid one.
pub(super) fn values(mut der: &[u8]) -> impl Iterator<Item = Value<'_>> {
    std::iter::from_fn(move || {
        let (rest, value) = Any::from_der(der).ok()?;
        let whole = der.get(..der.len() - rest.len())?;
        der = rest;
        Some(Value { whole, content: value.data })
    })
}

/// The content of a nested value. `path` has its index at each level.
pub(super) fn at<'a>(der: &'a [u8], path: &[usize]) -> Option<&'a [u8]> {
    path.iter().try_fold(der, |der, index| Some(values(der).nth(*index)?.content))
}

pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match content.len() {
        short @ 0..0x80 => [&[tag, short as u8], &content[..]].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], &length[..], &content].concat(),
    }
}
