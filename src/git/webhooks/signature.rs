//! Authenticates the request of a Git server while its body streams past. Compares in constant time.

use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use hyper::HeaderMap;
use ring::hmac::{Context, HMAC_SHA256, Key};
use subtle::ConstantTimeEq;

use super::SECRET_PREFIX;

/// Headers with the hexadecimal HMAC of the body, and its prefix: of GitHub, Forgejo, Gitea and Bitbucket.
const BODY_SIGNATURES: [(&str, &str); 4] = [
    ("x-hub-signature-256", "sha256="),
    ("x-forgejo-signature", ""),
    ("x-gitea-signature", ""),
    ("x-hub-signature", "sha256="),
];

/// A request whose headers may be authentic.
pub(super) struct Verifier {
    /// The HMAC so far, and the signatures that the request claims. `None` if the headers are proof enough.
    signed: Option<(Context, Vec<Vec<u8>>)>,
    form: Option<Form>,
}

/// The HMAC of the value in a form with a single field. Gitea signs this value, and GitHub the whole body.
struct Form {
    hmac: Context,
    is_in_value: bool,
    /// The digits so far, after a `%`.
    escape: Option<Vec<u8>>,
}

impl Form {
    fn update(&mut self, body: &[u8]) {
        let mut value = Vec::with_capacity(body.len());
        for &byte in body {
            match (&mut self.escape, byte) {
                _ if !self.is_in_value => self.is_in_value = byte == b'=',
                (Some(digits), _) if digits.is_empty() => digits.push(byte),
                (Some(digits), _) => {
                    value
                        .extend(HEXLOWER_PERMISSIVE.decode(&[digits[0], byte]).unwrap_or_default());
                    self.escape = None;
                }
                (None, b'%') => self.escape = Some(Vec::new()),
                (None, b'+') => value.push(b' '),
                (None, _) => value.push(byte),
            }
        }
        self.hmac.update(&value);
    }
}

impl Verifier {
    /// Returns `None` if the request cannot be authentic, whatever its body is.
    pub(super) fn new(secret: &str, headers: &HeaderMap) -> Option<Self> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let start = |key: &[u8]| Context::with_key(&Key::new(HMAC_SHA256, key));
        let of_body =
            BODY_SIGNATURES.iter().find_map(|(name, prefix)| header(name)?.strip_prefix(prefix));
        if let Some(signature) = of_body {
            let claimed = HEXLOWER_PERMISSIVE.decode(signature.as_bytes()).ok()?;
            let hmac = start(secret.as_bytes());
            let is_form = header("content-type").is_some_and(|it| it.contains("form-urlencoded"));
            let form =
                is_form.then(|| Form { hmac: hmac.clone(), is_in_value: false, escape: None });
            return Some(Self { signed: Some((hmac, vec![claimed])), form });
        }
        // GitLab's signing token follows Standard Webhooks.
        if let Some(signatures) = header("webhook-signature") {
            let mut hmac =
                start(&BASE64.decode(secret.strip_prefix(SECRET_PREFIX)?.as_bytes()).ok()?);
            hmac.update(
                format!("{}.{}.", header("webhook-id")?, header("webhook-timestamp")?).as_bytes(),
            );
            let claimed = signatures.split(' ').filter_map(|one| one.strip_prefix("v1,"));
            let claimed = claimed.filter_map(|one| BASE64.decode(one.as_bytes()).ok());
            return Some(Self { signed: Some((hmac, claimed.collect())), form: None });
        }
        // GitLab's secret token is the secret itself.
        is_equal(header("x-gitlab-token")?.as_bytes(), secret.as_bytes())
            .then_some(Self { signed: None, form: None })
    }

    pub(super) fn update(&mut self, body: &[u8]) {
        if let Some((hmac, _)) = &mut self.signed {
            hmac.update(body);
        }
        self.form.iter_mut().for_each(|form| form.update(body));
    }

    pub(super) fn verify(self) -> bool {
        self.signed.is_none_or(|(hmac, claimed)| {
            let mut expected =
                self.form.map(|form| form.hmac).into_iter().chain([hmac]).map(Context::sign);
            expected.any(|expected| claimed.iter().any(|one| is_equal(one, expected.as_ref())))
        })
    }
}

fn is_equal(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(secret: &str, headers: &[(&'static str, &str)], body: &str) -> bool {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        Verifier::new(secret, &headers.collect()).is_some_and(|mut verifier| {
            body.as_bytes().chunks(5).for_each(|chunk| verifier.update(chunk));
            verifier.verify()
        })
    }

    /// The example in GitHub's documentation.
    #[test]
    fn signature_of_the_body_must_match() {
        let (secret, body) = ("It's a Secret to Everybody", "Hello, World!");
        let hmac = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        for (name, prefix) in BODY_SIGNATURES {
            let signature = format!("{prefix}{hmac}");
            assert!(accepts(secret, &[(name, &signature)], body));
            assert!(!accepts(secret, &[(name, &signature)], "Hello, World?"));
            assert!(!accepts("other", &[(name, &signature)], body));
            assert!(!accepts(secret, &[(name, &signature[..signature.len() - 2])], body));
            assert!(!accepts(secret, &[(name, prefix)], body));
        }
        assert!(!accepts(secret, &[], body));
        let form =
            [("x-gitea-signature", hmac), ("content-type", "application/x-www-form-urlencoded")];
        assert!(
            accepts(secret, &form, "payload=Hello%2C+World%21") && accepts(secret, &form, body)
        );
        assert!(!accepts(secret, &form, "payload=Hello%2C+World%3F"));
    }

    /// The example of Standard Webhooks.
    #[test]
    fn gitlab_signs_or_sends_the_secret() {
        let (secret, body) = ("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", r#"{"test": 2432232314}"#);
        let signed = |time| {
            let signature = "v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
            let id = ("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek");
            [id, ("webhook-timestamp", time), ("webhook-signature", signature)]
        };
        assert!(accepts(secret, &signed("1614265330"), body));
        assert!(
            !accepts(secret, &signed("1614265331"), body)
                && !accepts(secret, &signed("1614265330"), "")
        );
        assert!(accepts(secret, &[("x-gitlab-token", secret)], body));
        assert!(!accepts(secret, &[("x-gitlab-token", "whsec_")], body));
    }
}
