//! Registers and opens an account with an ACME CA. Does not store it.

use data_encoding::{BASE64, BASE64URL_NOPAD};
use instant_acme::{Account, Error, ExternalAccountKey, NewAccount, Problem};
use rustls::pki_types::PrivatePkcs8KeyDer;

use crate::acme::error_message;
use crate::client::AcmeHttpClient;
use muster_api::{ApiError, ExternalAccount};
use muster_model::AcmeAccount;

/// Type of the error of a CA whose customers need an account elsewhere.
const EXTERNAL_ACCOUNT_REQUIRED: &str = "urn:ietf:params:acme:error:externalAccountRequired";

/// Returns the account for requests.
///
/// # Errors
///
/// The error message for users.
pub async fn open(settings: &AcmeAccount, http: &AcmeHttpClient) -> Result<Account, String> {
    let key = BASE64.decode(settings.key.as_bytes());
    let key = PrivatePkcs8KeyDer::from(key.map_err(|error| error.to_string())?);
    let builder = Account::builder_with_http(Box::new(http.clone()));
    let opened = builder.from_parts(settings.url.clone(), key, settings.directory.clone()).await;
    opened.map_err(|error| unreachable(settings, &error))
}

fn unreachable(settings: &AcmeAccount, error: &Error) -> String {
    format!("cannot use `{}`: {}", settings.directory, error_message(error))
}

/// Creates an account. Returns its URL and key.
pub async fn register(
    settings: &AcmeAccount,
    external: Option<ExternalAccount>,
) -> Result<(String, String), ApiError> {
    let external = external.map(|account| {
        let key = BASE64URL_NOPAD.decode(account.key.trim().trim_end_matches('=').as_bytes());
        key.map(|key| ExternalAccountKey::new(account.id, &key)).map_err(|_| {
            ApiError::user("the external account key is not valid base64")
                .hint("store it in the file as the CA shows it")
        })
    });
    let external = external.transpose()?;
    let http = AcmeHttpClient::new(settings.directory_ca.as_deref()).map_err(ApiError::user)?;
    let contact = format!("mailto:{}", settings.email);
    let account = NewAccount {
        contact: &[&contact],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let builder = Account::builder_with_http(Box::new(http));
    let created = builder.create(&account, settings.directory.clone(), external.as_ref()).await;
    let (account, credentials) = created.map_err(|error| api_error(settings, &error))?;
    let key = BASE64.encode(credentials.private_key().secret_pkcs8_der());
    Ok((account.id().to_owned(), key))
}

/// Tells the CA the new email address.
pub async fn update_contact(settings: &AcmeAccount) -> Result<(), ApiError> {
    let http = AcmeHttpClient::new(settings.directory_ca.as_deref()).map_err(ApiError::user)?;
    let account = open(settings, &http).await.map_err(ApiError::cluster)?;
    let contact = format!("mailto:{}", settings.email);
    account.update_contacts(&[&contact]).await.map_err(|error| api_error(settings, &error))
}

fn api_error(settings: &AcmeAccount, error: &Error) -> ApiError {
    let message = unreachable(settings, error);
    match error {
        Error::Api(Problem { r#type: Some(kind), .. }) if kind == EXTERNAL_ACCOUNT_REQUIRED => {
            ApiError::user(message).hint(
                "create an account on the CA's website, and use `--eab-key-id` and \
                 `--eab-key-file`",
            )
        }
        Error::Api(_) => ApiError::user(message),
        // The enum is from another crate: the server did not respond, or not as expected.
        _ => ApiError::cluster(message).hint("check the address, and that this host can reach it"),
    }
}
