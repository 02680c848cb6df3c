//! Delivers a message to a webhook, ntfy, a mail server or a program, and sends heartbeats.

use data_encoding::BASE64;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use url::Url;

use super::markup;
use super::message::Message;
use muster_model::Receiver;
use muster_runtime::http_client::{self, DELIVERY_TIMEOUT, Endpoint, SendError};
use muster_runtime::subprocess;

const HTTP_SCHEMES: &[&str] = &["https", "http"];
/// With STARTTLS, with TLS from the start, and without encryption.
const SMTP_SCHEMES: &[&str] = &["smtp", "smtps", "smtp+plain"];

type Smtp = AsyncSmtpTransport<Tokio1Executor>;

/// Checks the settings of a receiver without contacting it.
///
/// # Errors
///
/// A message for users.
pub fn check(receiver: &Receiver) -> Result<(), String> {
    match receiver {
        Receiver::Webhook { url } | Receiver::Heartbeat { url } => {
            http_client::parse(url, HTTP_SCHEMES).map(drop)
        }
        Receiver::Ntfy { url } => match http_client::parse(url, HTTP_SCHEMES)?.path() {
            "/" => Err("the URL has no topic: use one like `https://ntfy.sh/TOPIC`".to_owned()),
            _ => Ok(()),
        },
        Receiver::Email { smtp, from, to } => {
            let url = http_client::parse(smtp, SMTP_SCHEMES)?;
            if url.scheme() == "smtp+plain" && http_client::credentials(&url).is_some() {
                return Err("a password needs encryption: use `smtp://` or `smtps://`".to_owned());
            }
            email(from, to, "", "").map(drop)
        }
        Receiver::Command { program } if !program.starts_with('/') => {
            Err(format!("`{program}` is not an absolute path"))
        }
        Receiver::Command { program } => subprocess::check_executable(program),
    }
}

/// Returns the type and the target of a receiver, without credentials.
pub fn describe(receiver: &Receiver) -> (&'static str, String) {
    match receiver {
        Receiver::Webhook { url } => ("webhook", http_client::origin(url)),
        Receiver::Ntfy { url } => ("ntfy", http_client::origin(url)),
        Receiver::Email { to, .. } => ("email", to.join(", ")),
        Receiver::Command { program } => ("command", program.clone()),
        Receiver::Heartbeat { url } => ("heartbeat", http_client::origin(url)),
    }
}

/// Sends a message, without retries. A heartbeat receiver only gets an empty request.
pub async fn send(receiver: &Receiver, message: &Message) -> Result<(), SendError> {
    let parse = |url, schemes| http_client::parse(url, schemes).map_err(SendError::Failed);
    let delivery = async {
        match receiver {
            Receiver::Webhook { url } => {
                let endpoint = Endpoint::new(parse(url, HTTP_SCHEMES)?)?;
                endpoint.post("application/json", &[], message.json()).await
            }
            // Uptime Kuma 1 only accepts GET.
            Receiver::Heartbeat { url } => Endpoint::new(parse(url, HTTP_SCHEMES)?)?.get().await,
            Receiver::Ntfy { url } => publish(parse(url, HTTP_SCHEMES)?, message).await,
            Receiver::Email { smtp, from, to } => {
                let email = email(from, to, &markup::header(&message.title), &message.plain);
                let email = email.map_err(SendError::Failed)?;
                // lettre's error messages already include their causes.
                let failed =
                    |error: lettre::transport::smtp::Error| SendError::Failed(error.to_string());
                let server = mail_server(&parse(smtp, SMTP_SCHEMES)?).map_err(failed)?;
                server.send(email).await.map(drop).map_err(failed)
            }
            Receiver::Command { program } => run(program, message).await.map_err(SendError::Failed),
        }
    };
    http_client::with_timeout(delivery).await
}

/// Publishes to a topic of ntfy.
async fn publish(url: Url, message: &Message) -> Result<(), SendError> {
    // Headers are ASCII; other text is encoded as in RFC 2047.
    let title = match message.title.is_ascii() {
        true => markup::header(&message.title),
        false => format!("=?UTF-8?B?{}?=", BASE64.encode(message.title.as_bytes())),
    };
    let (priority, tag) =
        if message.is_urgent() { ("high", "warning") } else { ("default", "white_check_mark") };
    let headers = [("title", title.as_str()), ("priority", priority), ("tags", tag)];
    Endpoint::new(url)?.post("text/plain; charset=utf-8", &headers, message.plain.clone()).await
}

fn email(from: &str, to: &[String], subject: &str, text: &str) -> Result<lettre::Message, String> {
    let mailbox = |address: &str| {
        address.parse::<Mailbox>().map_err(|_| format!("`{address}` is not an email address"))
    };
    let mut builder = lettre::Message::builder();
    for address in to {
        builder = builder.to(mailbox(address)?);
    }
    let builder = builder.from(mailbox(from)?).subject(subject).message_id(None);
    builder.header(ContentType::TEXT_PLAIN).body(text.to_owned()).map_err(|error| error.to_string())
}

fn mail_server(url: &Url) -> Result<Smtp, lettre::transport::smtp::Error> {
    let host = http_client::host(url);
    let mut server = match url.scheme() {
        "smtps" => Smtp::relay(&host)?,
        "smtp+plain" => Smtp::builder_dangerous(host),
        _ => Smtp::starttls_relay(&host)?,
    };
    if let Some(port) = url.port() {
        server = server.port(port);
    }
    if let Some((user, password)) = http_client::credentials(url) {
        server = server.credentials(Credentials::new(user, password));
    }
    Ok(server.build())
}

async fn run(program: &str, message: &Message) -> Result<(), String> {
    subprocess::check_executable(program)?;
    let output = subprocess::call(program, &[], &(message.json() + "\n"), DELIVERY_TIMEOUT).await?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let last = stderr.lines().last().map(|line| format!(": {line}")).unwrap_or_default();
    match output.code {
        Some(0) => Ok(()),
        Some(code) => Err(format!("`{program}` exited with code {code}{last}")),
        None => Err(format!("`{program}` was killed by a signal{last}")),
    }
}
