//! Signs S3 requests without a query, with AWS Signature Version 4.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use jiff::Timestamp;
use ring::{digest, hmac};

use crate::error::WitnessError;

/// Headers by their lowercase names.
pub(crate) type Headers = BTreeMap<&'static str, String>;

pub(crate) struct Signer {
    key_id: String,
    secret: String,
    token: Option<String>,
    region: String,
}

impl Signer {
    /// Reads the same variables as restic. A host such as `s3.eu-west-1.amazonaws.com` implies its region.
    pub(crate) fn new(
        variables: &BTreeMap<String, String>,
        host: &str,
    ) -> Result<Self, WitnessError> {
        let get = |name: &str| variables.get(name).filter(|value| !value.is_empty()).cloned();
        let require = |name| get(name).ok_or(WitnessError::MissingVariable(name));
        let implied = host.strip_suffix(".amazonaws.com").and_then(|rest| rest.rsplit_once('.'));
        let implied = implied.map_or("us-east-1", |(_, region)| region);
        Ok(Self {
            key_id: require("AWS_ACCESS_KEY_ID")?,
            secret: require("AWS_SECRET_ACCESS_KEY")?,
            token: get("AWS_SESSION_TOKEN"),
            region: get("AWS_DEFAULT_REGION")
                .or_else(|| get("AWS_REGION"))
                .unwrap_or_else(|| implied.to_owned()),
        })
    }

    /// Adds the signature to the headers, which must include `host`. The path must need no escapes.
    pub(crate) fn sign(
        &self,
        (method, path): (&str, &str),
        body: &[u8],
        now: Timestamp,
        headers: &mut Headers,
    ) {
        let (time, payload) = (now.strftime("%Y%m%dT%H%M%SZ").to_string(), sha256(body));
        headers.insert("x-amz-date", time.clone());
        headers.insert("x-amz-content-sha256", payload.clone());
        headers.extend(self.token.clone().map(|token| ("x-amz-security-token", token)));
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let lines: String =
            headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let request = format!("{method}\n{path}\n\n{lines}\n{names}\n{payload}");
        let scope = format!("{}/{}/s3/aws4_request", now.strftime("%Y%m%d"), self.region);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(request.as_bytes()));
        let secret = format!("AWS4{}", self.secret).into_bytes();
        let signature = scope.split('/').chain([text.as_str()]).fold(secret, |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
        let (id, signature) = (&self.key_id, HEXLOWER.encode(&signature));
        let value = format!(
            "AWS4-HMAC-SHA256 Credential={id}/{scope},SignedHeaders={names},Signature={signature}"
        );
        headers.insert("authorization", value);
    }
}

fn sha256(content: &[u8]) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, content).as_ref())
}
