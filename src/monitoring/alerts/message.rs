//! The text and the JSON of a message with alerts. Pure.

use serde::Serialize;
use serde_json::json;

use super::markup;
use muster_logic::alerts::Notice;
use muster_model::{Alert, AlertKind, WallSeconds};

/// Maximum length of the text in bytes. Discord accepts 2000 characters, ntfy 4096 bytes.
const TEXT_MAX: usize = 1_900;
/// Maximum length of the title in characters.
const TITLE_MAX: usize = 120;
/// Discord's message flag that turns off previews of links.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

/// One message. Webhooks and commands get it as JSON.
#[derive(Debug, Serialize)]
pub struct Message {
    /// Id of the cluster.
    cluster: String,
    /// Name of the sending host.
    host: String,
    /// A summary.
    pub(super) title: String,
    /// One line per alert, for receivers that show plain text.
    #[serde(skip)]
    pub(super) plain: String,
    /// The message text for Slack and Mattermost.
    text: String,
    /// The message text for Discord.
    content: String,
    alerts: Vec<Item>,
}

#[derive(Debug, Serialize)]
struct Item {
    status: &'static str,
    #[serde(flatten)]
    alert: Alert,
    since: WallSeconds,
}

impl Message {
    /// Formats the notices that `host` sends together.
    pub fn new(cluster: &str, host: &str, notices: &[Notice]) -> Self {
        let lines: Vec<String> = notices.iter().map(|notice| line(notice, str::to_owned)).collect();
        let n_resolved = notices.iter().filter(|notice| notice.is_resolved).count();
        let title = match (lines.as_slice(), notices.len() - n_resolved) {
            _ if is_report(notices) => "newer images are available".to_owned(),
            ([only], _) => only.chars().take(TITLE_MAX).collect(),
            (_, 0) => format!("{n_resolved} problems resolved"),
            (_, n_new) if n_resolved == 0 => format!("{n_new} problems"),
            (_, n_new) => format!("{n_new} new, {n_resolved} resolved"),
        };
        let item = |notice: &Notice| Item {
            status: if notice.is_resolved { "resolved" } else { "firing" },
            alert: notice.alert.clone(),
            since: notice.since,
        };
        let command = if is_report(notices) { "image outdated" } else { "alert ls" };
        let escaped = |escape: fn(&str) -> String| {
            join_lines(
                &notices.iter().map(|notice| line(notice, escape)).collect::<Vec<_>>(),
                command,
            )
        };
        Self {
            cluster: cluster.to_owned(),
            host: host.to_owned(),
            title: format!("muster: {title}"),
            plain: join_lines(&lines, command),
            text: escaped(markup::slack),
            content: escaped(markup::markdown),
            alerts: notices.iter().map(item).collect(),
        }
    }

    /// Returns true if the message reports a new problem.
    pub(super) fn is_urgent(&self) -> bool {
        let is_problem = |kind| ![AlertKind::Test, AlertKind::ImageOutdated].contains(&kind);
        self.alerts.iter().any(|item| item.status == "firing" && is_problem(item.alert.kind))
    }

    /// Returns the JSON, with the options that turn off mentions and previews in Discord and Slack.
    pub(super) fn json(&self) -> String {
        let mut json = json!(self);
        json["allowed_mentions"] = json!({"parse": []});
        json["flags"] = SUPPRESS_EMBEDS.into();
        json["unfurl_links"] = false.into();
        json["unfurl_media"] = false.into();
        json.to_string()
    }
}

fn is_report(notices: &[Notice]) -> bool {
    notices.iter().any(|notice| notice.alert.kind == AlertKind::ImageOutdated)
}

fn line(notice: &Notice, escape: fn(&str) -> String) -> String {
    let resolved = if notice.is_resolved { "resolved: " } else { "" };
    format!("{resolved}{}", escape(&notice.alert.message))
}

/// Joins as many lines as fit. `command` shows all of them.
fn join_lines(lines: &[String], command: &str) -> String {
    let mut length = 0;
    let fits = |line: &&String| {
        length += line.len() + 1;
        length <= TEXT_MAX
    };
    let mut shown: Vec<String> = lines.iter().take_while(fits).cloned().collect();
    if shown.len() < lines.len() {
        shown.push(format!("and {} more: see `muster {command}`", lines.len() - shown.len()));
    }
    shown.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn down(host: usize, is_resolved: bool) -> Notice {
        let (subject, message) = (format!("h{host}"), format!("host `h{host}` is down"));
        let alert = Alert { kind: AlertKind::HostDown, subject, message };
        Notice { alert, since: WallSeconds(7), is_resolved }
    }

    #[test]
    fn message_has_structured_fields_and_chat_text() {
        let message = Message::new("c1", "h1", &[down(2, true)]);
        let text = "resolved: host `h2` is down";
        let alert = serde_json::json!({
            "status": "resolved", "kind": "host_down", "subject": "h2",
            "message": "host `h2` is down", "since": 7,
        });
        let expected = serde_json::json!({
            "cluster": "c1", "host": "h1", "title": format!("muster: {text}"),
            "text": text, "content": text, "alerts": [alert],
            "allowed_mentions": {"parse": []}, "flags": 4,
            "unfurl_links": false, "unfurl_media": false,
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&message.json()).unwrap(), expected);
        assert!(!message.is_urgent());
    }

    #[test]
    fn escaping_does_not_make_a_message_too_long() {
        let mut notice = down(2, false);
        notice.alert.message = "&".repeat(300);
        let message = Message::new("c1", "h1", &vec![notice; 5]);
        assert!(message.text.len() < 2000 && message.text.starts_with("`&amp;"));
        assert_eq!(message.content.lines().count(), 5);
    }

    #[test]
    fn many_alerts_fit_in_one_chat_message() {
        let notices: Vec<Notice> = (100..300).map(|host| down(host, host < 110)).collect();
        let message = Message::new("c1", "h1", &notices);
        assert_eq!(message.title, "muster: 190 new, 10 resolved");
        assert!(message.text.len() < 2000 && message.is_urgent());
        assert!(
            message.text.ends_with("\nand 110 more: see `muster alert ls`"),
            "{}",
            message.text
        );
        assert_eq!(message.alerts.len(), 200);
    }
}
