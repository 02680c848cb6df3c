//! Recognizes and decrypts a file in any format that SOPS writes.

use std::path::Path;

use crate::cipher::{Ciphertext, ENCRYPTED_PREFIX};
use crate::document::Node;
use crate::metadata::Metadata;
use crate::{EncryptedFile, Keys, SopsError, ini};

/// Returns true if a file has an encrypted value. The file need not have metadata, so that a truncated file counts too.
pub fn has_ciphertext(content: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(content) else { return false };
    // The prefix has a bracket, so no text is searched twice.
    text.match_indices(ENCRYPTED_PREFIX).any(|(start, prefix)| {
        let length = text[start + prefix.len()..].find(['[', ']']);
        length.and_then(|n| Ciphertext::parse(&text[start..=start + prefix.len() + n])).is_some()
    })
}

/// Returns the content of a file with the values that `sops decrypt` prints. `None` if it is not encrypted.
///
/// # Errors
///
/// If no key fits, or the file was changed without SOPS.
pub fn decrypt_file(
    path: &Path,
    content: &[u8],
    keys: &Keys,
) -> Result<Option<Vec<u8>>, SopsError> {
    if !has_ciphertext(content) {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(content);
    let text = text.trim_start_matches('\u{feff}');
    let has_line = |wanted: &str| text.lines().any(|line| line.trim_end() == wanted);
    let plain = if text.trim_start().starts_with('{') {
        return decrypt_json(path, text, keys).map(Some);
    } else if has_line("sops:") {
        decrypt_yaml(text, keys)?
    } else if has_line(ini::METADATA_HEADER) {
        ini::decrypt(text, keys)?
    } else if text.lines().any(|line| line.starts_with("sops_mac=")) {
        EncryptedFile::parse_entries(text)?.decrypt(keys)?
    } else {
        return Err(SopsError::Damaged("its metadata".to_owned()));
    };
    Ok(Some(plain.into_bytes()))
}

fn decrypt_json(path: &Path, text: &str, keys: &Keys) -> Result<Vec<u8>, SopsError> {
    let mut document = Node::from_json(text)?;
    let metadata = Metadata::new(document.take_metadata())?;
    let mut reader = metadata.reader(keys)?;
    // Only the name tells a JSON file with one field `data` from a wrapped file.
    let is_json = path.extension().is_some_and(|extension| extension == "json");
    let plain = match document.as_whole_file().filter(|_| !is_json) {
        Some(data) => reader.value(&["data"], data)?.0,
        None => {
            let plain = document.decrypt(&mut Vec::new(), &mut reader)?;
            plain.iter().flat_map(|node| (node.to_json() + "\n").into_bytes()).collect()
        }
    };
    reader.verify().map(|()| plain)
}

fn decrypt_yaml(text: &str, keys: &Keys) -> Result<String, SopsError> {
    let mut documents = Node::from_yaml(text)?;
    // Each document has a copy of the metadata.
    let metadata = Metadata::new(documents.iter_mut().flat_map(Node::take_metadata).collect())?;
    let (mut reader, mut plain) = (metadata.reader(keys)?, Vec::new());
    for document in &documents {
        plain.extend(document.decrypt(&mut Vec::new(), &mut reader)?.map(|node| node.to_yaml()));
    }
    reader.verify().map(|()| plain.join("---\n"))
}
