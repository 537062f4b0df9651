//! Reads certificates and keys from PEM files, and names the form of any other file.

use std::io;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::config::text_file::MARK;

const BEGIN: &str = "-----BEGIN ";

/// Returns the certificates of a PEM file.
///
/// # Errors
/// If the file cannot be read, or has no certificate, or a malformed one.
pub fn pem_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = read(path)?;
    let all = Result::<Vec<_>, _>::from_iter(CertificateDer::pem_slice_iter(text.as_bytes()));
    let all = all.ok().filter(|it| !it.is_empty());
    all.ok_or_else(|| lacks("CERTIFICATE", &text))
}

/// Returns the first private key of a PEM file.
///
/// # Errors
/// If the file cannot be read, or has no usable key.
pub fn pem_key(path: &Path) -> io::Result<PrivateKeyDer<'static>> {
    let text = read(path)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| match text.contains("ENCRYPTED") {
        true => io::Error::other("the key is encrypted: decrypt it with `openssl pkey`"),
        false => lacks("PRIVATE KEY", &text),
    })
}

/// Returns a text in which every item begins a line, because the parser skips any other without a
/// word. An item may follow a byte order mark, the indent of a YAML file, or the end of another.
pub(super) fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = String::from_utf8_lossy(&bytes).replace(MARK, "");
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    // A program in C may write the end of its string too.
    let lines = text.trim_end_matches('\0').split(['\n', '\r']);
    let text = Vec::from_iter(lines.map(str::trim)).join("\n");
    Err(io::Error::other(match bytes[..] {
        _ if !text.contains('\0') => return Ok(text),
        // Both forms are a sequence of ASN.1, and that of PKCS#12 begins with the version 3.
        [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..] => {
            "the file is in PKCS#12 form: convert it to PEM with `openssl pkcs12 -nodes`"
        }
        [0x30, ..] => {
            "the file is in DER form: convert it to PEM with `openssl x509`, `openssl pkey` or `openssl pkcs7 -print_certs`, and `-inform der`"
        }
        _ => "the file, or a part of it, is in UTF-16 or binary: save it as PEM in UTF-8",
    }))
}

/// Explains why a text gave no item with this label. The parser's own error may quote a key.
pub(super) fn lacks(label: &str, text: &str) -> io::Error {
    let labels = text.split(BEGIN).skip(1);
    let labels =
        Vec::from_iter(labels.filter_map(|it| Some(it.lines().next()?.split_once('-')?.0)));
    let is_wanted = |it: &&str| it.trim_start_matches("RSA ").trim_start_matches("EC ") == label;
    io::Error::other(match labels.first() {
        None => format!("the file is not in PEM form: no line is {BEGIN}{label}-----"),
        Some(_) if labels.iter().any(is_wanted) => {
            "an item is cut off or damaged, or has lost its line breaks: copy the file again".into()
        }
        Some(other) => format!("the file holds the PEM item {other}, but no {label}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_form_is_named() {
        let own = rcgen::generate_simple_self_signed(["node".to_owned()]).expect("a certificate");
        let (cert, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        let file = tempfile::NamedTempFile::new().expect("a file");
        let faults = |bytes: &[u8]| {
            std::fs::write(&file, bytes).expect("written");
            let path = file.path();
            [pem_certificates(path).err(), pem_key(path).err()].map(|it| Some(it?.to_string()))
        };
        let both = format!("{key}{cert}");
        assert_eq!(faults(both.as_bytes()), [None, None]);
        let wide = Vec::from_iter(both.encode_utf16().flat_map(u16::to_le_bytes));
        let header = "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
        for (bytes, causes) in [
            (own.cert.der().to_vec(), ["DER"; 2]),
            (own.signing_key.serialize_der(), ["DER"; 2]),
            (
                b"0\x82\x04\x10\x02\x01\x030\x82\0\x09".into(),
                ["PKCS#12"; 2],
            ),
            (wide, ["UTF-16"; 2]),
            (b"LS0tLS1CRUdJTiBD".into(), ["not in PEM form"; 2]),
            (both.replace('\n', "\\n").into(), ["line breaks"; 2]),
            (cert.replace("CERTIFICATE", "PKCS7").into(), ["PKCS7"; 2]),
            (
                key.replace("PRIVATE", "ENCRYPTED PRIVATE").into(),
                ["no CERTIFICATE", "is encrypted"],
            ),
            (
                key.replacen("KEY-----\n", header, 1).into(),
                ["no CERTIFICATE", "is encrypted"],
            ),
        ] {
            for (fault, cause) in faults(&bytes).into_iter().zip(causes) {
                let fault = fault.expect(cause);
                assert!(fault.contains(cause), "{cause}: {fault}");
            }
        }
    }
}
