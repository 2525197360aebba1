//! Finds the blocks of a PEM text as Kafka's `PemParser` does, and writes such blocks.
//!
//! Any white space separates the parts of a block, because a value in a properties file is usually one line. But Kafka
//! finds only one block of a kind in each line.

use base64::prelude::{BASE64_STANDARD, Engine};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

pub(super) const BEGIN: &str = "-BEGIN";

pub(crate) struct Block {
    /// The words after `BEGIN`, separated by one space.
    pub label: String,
    /// `None` if the block is not valid Base64.
    pub der: Option<Vec<u8>>,
    first_line: usize,
    last_line: usize,
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

pub(crate) fn of_certificates(certificates: &[CertificateDer<'_>]) -> Vec<u8> {
    certificates.iter().flat_map(|it| encode("CERTIFICATE", it).into_bytes()).collect()
}

/// The blocks whose label contains `kind`.
pub(crate) fn blocks(text: &str, kind: &str) -> Vec<Block> {
    let (mut found, mut line) = (Vec::<Block>::new(), 0);
    for part in text.split(BEGIN).skip(1) {
        if let Some(block) = block(part, line).filter(|it| it.label.contains(kind)) {
            match found.last_mut() {
                Some(last) if last.first_line == line => *last = block,
                Some(last) if last.last_line == line => {}
                Some(_) | None => found.push(block),
            }
        }
        line += line_ends(part);
    }
    found
}

/// `text` is what follows [`BEGIN`].
fn block(text: &str, first_line: usize) -> Option<Block> {
    let (block, _) = text.split_once("-END")?;
    let (label, body) = block.split_once('-')?;
    let body = Some(body.trim_matches('-')).filter(|body| body.starts_with(char::is_whitespace))?;
    // A line with a colon is a header, such as `Proc-Type: 4,ENCRYPTED`.
    let base64: String = body.lines().filter(|line| !line.contains(':')).flat_map(str::split_whitespace).collect();
    // rustls exposes its Base64 decoder only for a whole block.
    let regular = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
    Some(Block {
        label: label.split_whitespace().collect::<Vec<_>>().join(" "),
        der: CertificateDer::from_pem_slice(regular.as_bytes()).ok().map(|der| der.to_vec()),
        first_line,
        last_line: first_line + line_ends(block),
    })
}

fn line_ends(text: &str) -> usize {
    text.matches(['\n', '\r']).count()
}
