//! Discovery, and the two steps of a login.

use std::collections::BTreeSet;

use openidconnect::core::{
    CoreAuthDisplay, CoreAuthPrompt, CoreAuthenticationFlow, CoreClientAuthMethod,
    CoreErrorResponseType, CoreGenderClaim, CoreJsonWebKey, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata, CoreRevocableToken, CoreRevocationErrorResponse,
    CoreTokenIntrospectionResponse, CoreTokenType,
};
use openidconnect::{
    AdditionalClaims, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    DiscoveryError, EmptyExtraTokenFields, EndpointMaybeSet, EndpointNotSet, EndpointSet,
    IdTokenFields, IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, Scope, StandardErrorResponse, StandardTokenResponse, TokenResponse,
    UserInfoClaims,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::transport::{Transport, is_secure};
use muster_runtime::telemetry::chain;

/// The scope and the claim with a person's groups.
const GROUPS: &str = "groups";
/// The lengths that RFC 7636 allows for a verifier.
const VERIFIER_LENGTHS: std::ops::RangeInclusive<usize> = 43..=128;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Claims {
    /// A list, or a single name.
    #[serde(default)]
    groups: Value,
}

impl AdditionalClaims for Claims {}

type Tokens = StandardTokenResponse<
    IdTokenFields<
        Claims,
        EmptyExtraTokenFields,
        CoreGenderClaim,
        CoreJweContentEncryptionAlgorithm,
        CoreJwsSigningAlgorithm,
    >,
    CoreTokenType,
>;

type Client = openidconnect::Client<
    Claims,
    CoreAuthDisplay,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJsonWebKey,
    CoreAuthPrompt,
    StandardErrorResponse<CoreErrorResponseType>,
    Tokens,
    CoreTokenIntrospectionResponse,
    CoreRevocableToken,
    CoreRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// A provider, and how muster is registered there.
#[derive(Clone)]
pub struct Provider {
    /// The provider's URL.
    pub issuer: String,
    /// The id of the client.
    pub client_id: String,
    /// The client secret; `None` for a public client.
    pub client_secret: Option<String>,
    /// The certificate of a further CA for the provider's HTTPS server, in PEM.
    pub authority: Option<String>,
    /// Whether to ask for groups.
    pub needs_groups: bool,
}

/// A login that has begun.
pub struct Login {
    /// Where to send the browser.
    pub url: String,
    /// What the provider sends back with the code. The browser has to compare it.
    pub state: String,
    /// The secret that [`Provider::finish`] needs.
    pub verifier: String,
}

/// Who has signed in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The id of the account, which the provider never gives to another account.
    pub subject: String,
    /// The account's name, which its owner may be able to change.
    pub username: Option<String>,
    /// The account's groups.
    pub groups: BTreeSet<String>,
}

/// Why a step has failed.
#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    /// The URL cannot belong to an issuer.
    #[error("invalid issuer `{0}`: it must be an `https://` URL without a query")]
    Issuer(String),
    /// The provider is down, or not set up as expected.
    #[error("cannot use the provider: {0}")]
    Discovery(String),
    /// The login is not valid.
    #[error("the sign-in was refused: {0}")]
    Refused(String),
}

fn refused(error: impl std::error::Error + 'static) -> OidcError {
    OidcError::Refused(chain(&error))
}

/// Derives the nonce from the verifier, so that the code and the URL of a login are not enough to finish it, even with
/// a provider that ignores PKCE.
fn nonce(verifier: &PkceCodeVerifier) -> Nonce {
    let other = PkceCodeVerifier::new(verifier.secret().chars().rev().collect());
    Nonce::new(PkceCodeChallenge::from_code_verifier_sha256(&other).as_str().to_owned())
}

impl Provider {
    /// Fetches the provider's configuration and keys, and returns its issuer. The issuer may differ from the configured
    /// URL by a final slash.
    pub async fn check(&self) -> Result<String, OidcError> {
        Ok(self.discover().await?.issuer().to_string())
    }

    /// Begins a login that returns to `redirect`.
    pub async fn start(&self, redirect: &str) -> Result<Login, OidcError> {
        let metadata = self.discover().await?;
        // Providers may refuse a scope that they do not know.
        let has_groups =
            metadata.scopes_supported().is_some_and(|all| all.iter().any(|it| **it == GROUPS));
        let scopes =
            ["profile"].into_iter().chain((self.needs_groups && has_groups).then_some(GROUPS));
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (client, nonce) = (self.client(metadata, redirect)?, nonce(&verifier));
        let (url, state, _) = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, CsrfToken::new_random, || {
                nonce
            })
            .add_scopes(scopes.map(|scope| Scope::new(scope.to_owned())))
            .set_pkce_challenge(challenge)
            .url();
        if !is_secure(&url) {
            return Err(OidcError::Discovery("its login page does not use HTTPS".to_owned()));
        }
        Ok(Login { url: url.into(), state: state.into_secret(), verifier: verifier.into_secret() })
    }

    /// Redeems a code, and checks the signature, issuer, audience, lifetime and nonce of the ID token.
    pub async fn finish(
        &self,
        redirect: &str,
        code: String,
        verifier: String,
    ) -> Result<Identity, OidcError> {
        if !verifier.is_ascii() || !VERIFIER_LENGTHS.contains(&verifier.len()) {
            return Err(OidcError::Refused("the verifier is malformed".to_owned()));
        }
        let (verifier, transport) = (PkceCodeVerifier::new(verifier), self.transport());
        let (client, nonce) = (self.client(self.discover().await?, redirect)?, nonce(&verifier));
        let request = client.exchange_code(AuthorizationCode::new(code)).map_err(refused)?;
        let tokens =
            request.set_pkce_verifier(verifier).request_async(&transport).await.map_err(refused)?;
        let token = tokens
            .id_token()
            .ok_or_else(|| OidcError::Refused("there is no ID token".to_owned()))?;
        let checks = client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = token.claims(&checks, &nonce).map_err(refused)?.clone();
        drop(checks);
        // Some providers add audiences, but must then name the client that the token was issued to.
        let is_ours = claims
            .authorized_party()
            .map_or(claims.audiences().len() == 1, |it| **it == self.client_id);
        if !is_ours {
            return Err(OidcError::Refused("the token is for another audience".to_owned()));
        }
        let mut username = claims.preferred_username().map(|name| name.to_string());
        let mut groups = claims.additional_claims().groups.clone();
        if self.needs_groups
            && (groups.is_null() || username.is_none())
            && let Ok(request) =
                client.user_info(tokens.access_token().clone(), Some(claims.subject().clone()))
        {
            let more: UserInfoClaims<Claims, CoreGenderClaim> =
                request.request_async(&transport).await.map_err(refused)?;
            username = username.or(more.preferred_username().map(|name| name.to_string()));
            if groups.is_null() {
                groups = more.additional_claims().groups.clone();
            }
        }
        let groups = groups.as_array().map_or(std::slice::from_ref(&groups), Vec::as_slice);
        let groups = groups.iter().filter_map(Value::as_str).map(str::to_owned).collect();
        Ok(Identity { subject: claims.subject().to_string(), username, groups })
    }

    fn transport(&self) -> Transport {
        Transport(self.authority.clone())
    }

    async fn discover(&self) -> Result<CoreProviderMetadata, OidcError> {
        let transport = self.transport();
        let parse = |text: String| {
            let issuer = IssuerUrl::new(text).ok();
            let is_valid = |url: &url::Url| {
                is_secure(url) && url.query().is_none() && url.authority().find('@').is_none()
            };
            issuer
                .filter(|it| is_valid(it.url()))
                .ok_or_else(|| OidcError::Issuer(self.issuer.clone()))
        };
        let mut found =
            CoreProviderMetadata::discover_async(parse(self.issuer.clone())?, &transport).await;
        if matches!(found, Err(DiscoveryError::Validation(_))) {
            let other =
                self.issuer.strip_suffix('/').map_or(format!("{}/", self.issuer), str::to_owned);
            found = CoreProviderMetadata::discover_async(parse(other)?, &transport).await.or(found);
        }
        found.map_err(|error| OidcError::Discovery(chain(&error)))
    }

    fn client(&self, metadata: CoreProviderMetadata, redirect: &str) -> Result<Client, OidcError> {
        let methods = metadata.token_endpoint_auth_methods_supported();
        let has_basic =
            methods.is_none_or(|all| all.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let (id, secret) = (ClientId::new(self.client_id.clone()), self.client_secret.clone());
        Ok(Client::from_provider_metadata(metadata, id, secret.map(ClientSecret::new))
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
            .set_redirect_uri(RedirectUrl::new(redirect.to_owned()).map_err(refused)?))
    }
}
