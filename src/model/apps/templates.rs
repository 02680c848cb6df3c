//! Templates such as `{{.Task.Slot}}`, which give each replica texts of its own: names of volumes, environment
//! variables and others. The syntax is that of Go's `text/template`; values and meaning are as in Docker Swarm.

mod functions;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use gotmpl::{MissingKey, Template, TemplateError, Value};
use serde::{Deserialize, Serialize};

use self::functions::functions;
use crate::ServiceName;

/// Objects that templates can use.
const OBJECTS: [&str; 3] = ["Service", "Node", "Task"];
/// Stands for each value of a host that is not known yet. No volume name can contain this text.
pub(crate) const ANY_HOST: &str = "<host>";
/// Maximum size of a text in bytes. Linux allows no longer environment variables.
pub(crate) const TEXT_MAX: usize = 128 << 10;
/// Maximum number of repetitions in a text, which is more than a service has labels.
const REPEATS_MAX: u64 = 1_000;
/// Maximum length of a text times its repetitions. Texts of more than a kilobyte get fewer repetitions.
const REPEATED_MAX: u64 = 1 << 20;

/// What the templates of a container can use, besides its replica and host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Templates {
    /// The service in the Compose file. Replicas of `muster run` have another name.
    pub service: ServiceName,
    /// The number that all containers have, such as the runs of a job; `None` means the replica's number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<u32>,
    /// `deploy.labels`, if a template uses them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// The values for the templates of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateValues {
    /// `.Service.ID`.
    pub service_id: String,
    /// `.Service.Name`, which includes the app, as for the stacks of Docker Swarm.
    pub service_name: String,
    /// `.Service.Labels`.
    pub service_labels: BTreeMap<String, String>,
    /// `.Node.ID`.
    pub node_id: String,
    /// `.Node.Hostname`.
    pub node_hostname: String,
    /// `.Node.Platform.OS`.
    pub node_os: String,
    /// `.Node.Platform.Architecture`.
    pub node_architecture: String,
    /// `.Task.ID`, which stays the same when the container is replaced.
    pub task_id: String,
    /// `.Task.Name`.
    pub task_name: String,
    /// `.Task.Slot`.
    pub task_slot: String,
}

/// Returns true if a name differs between hosts, according to values without a host.
pub fn is_of_any_host(name: &str) -> bool {
    name.contains(ANY_HOST)
}

impl TemplateValues {
    /// Fills in the templates in a text. Leaves the text unchanged if it has no templates, or only another program's.
    pub fn fill<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match self.read(text) {
            Some(Ok(filled)) => Cow::Owned(filled),
            Some(Err(_)) | None => Cow::Borrowed(text),
        }
    }

    /// Fills in the templates in a text, or returns why this is not possible. Returns `None` if it has none.
    pub fn read(&self, text: &str) -> Option<Result<String, String>> {
        let has_some = !placeholders(text).is_empty();
        has_some.then(|| self.evaluate(text).map_err(|error| error.to_string()))
    }

    fn evaluate(&self, text: &str) -> Result<String, TemplateError> {
        let room = room(text, labels_size(&self.service_labels));
        let template = Template::new("")
            .missing_key(MissingKey::Error)
            .max_range_iters(repeats_max(text))
            .funcs(functions(room))
            .parse(text)?;
        if !template.templates().is_empty() {
            // Nested templates could call one another without end.
            return Err(TemplateError::Exec("`define` and `block` are not supported".to_owned()));
        }
        let mut filled = BoundedString { text: String::new(), room };
        template.execute_fmt(&mut filled, &self.data())?;
        Ok(filled.text)
    }

    fn data(&self) -> Value {
        let map = |pairs: &[(&str, Value)]| {
            let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
            Value::from(pairs.collect::<BTreeMap<String, Value>>())
        };
        let text = |text: &String| Value::from(text.as_str());
        let labels = self.service_labels.iter();
        let labels: BTreeMap<String, Value> =
            labels.map(|(key, value)| (key.clone(), text(value))).collect();
        let service = [
            ("ID", text(&self.service_id)),
            ("Name", text(&self.service_name)),
            ("Labels", Value::from(labels)),
        ];
        let platform =
            [("OS", text(&self.node_os)), ("Architecture", text(&self.node_architecture))];
        let node = [
            ("ID", text(&self.node_id)),
            ("Hostname", text(&self.node_hostname)),
            ("Platform", map(&platform)),
        ];
        let task = [
            ("ID", text(&self.task_id)),
            ("Name", text(&self.task_name)),
            ("Slot", text(&self.task_slot)),
        ];
        map(&[("Service", map(&service)), ("Node", map(&node)), ("Task", map(&task))])
    }
}

/// Returns the templates in a text that use values of a replica. Ignores templates for programs in the container.
pub fn placeholders(text: &str) -> Vec<&str> {
    let mut rest = text;
    let parts = std::iter::from_fn(|| {
        let from_start = &rest[rest.find("{{")?..];
        let (part, after) = from_start.split_at(from_start.find("}}")? + 2);
        rest = after;
        Some(part)
    });
    parts.filter(|part| part.split(|c: char| !is_path(c)).any(is_swarm_path)).collect()
}

/// Returns a bound for the work and memory that filling in a text takes for one replica, in bytes. `labels` is the
/// [`labels_size`] of its service.
pub fn template_cost(text: &str, labels: usize) -> u64 {
    if placeholders(text).is_empty() {
        return 0;
    }
    let repeats = if text.contains("range") { 8 * repeats_max(text) } else { 1 };
    // Each action can compare labels.
    let actions = (repeats * text.len() as u64).saturating_mul(1 + labels as u64 / 4_096);
    actions.saturating_add((room(text, labels) + labels) as u64)
}

/// Returns the size of the labels that templates can use, with an allowance for each entry.
pub fn labels_size(labels: &BTreeMap<String, String>) -> usize {
    labels.iter().map(|(key, value)| key.len() + value.len() + 32).sum()
}

fn repeats_max(text: &str) -> u64 {
    (REPEATED_MAX / text.len().max(1) as u64).clamp(1, REPEATS_MAX)
}

/// Returns the maximum size of a filled text, and of all results of its functions.
fn room(text: &str, labels: usize) -> usize {
    (1_024 + 16 * text.len().min(TEXT_MAX) + 4 * labels.min(TEXT_MAX)).min(TEXT_MAX)
}

fn is_path(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '_')
}

/// Returns true for a path such as `.Task.Slot`.
fn is_swarm_path(word: &str) -> bool {
    let object = word.strip_prefix('.').and_then(|path| path.split('.').next());
    object.is_some_and(|object| OBJECTS.contains(&object))
}

/// A text that refuses to become longer than `room`.
struct BoundedString {
    text: String,
    room: usize,
}

impl fmt::Write for BoundedString {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        if self.text.len() + more.len() > self.room {
            return Err(fmt::Error);
        }
        self.text.push_str(more);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{bind, deployment, facts, host};
    use crate::{Deployment, Replicas};

    fn numbered(replicas: Replicas) -> Deployment {
        let mut db = deployment("db", 1);
        db.replicas = replicas;
        db.container.templates = Some(Templates {
            service: "db".into(),
            slot: None,
            labels: [("tier".to_owned(), "back".to_owned())].into(),
        });
        db
    }

    /// Returns the values of replica 2 on host 1.
    fn values(deployment: &Deployment) -> TemplateValues {
        let host = (&host(1), &facts(1));
        deployment.template_values(&"shop".into(), 2, Some(host)).expect("it has templates")
    }

    #[test]
    fn swarm_templates_are_distinguished_from_others() {
        let cases: [(&str, &[&str]); 8] = [
            ("web-{{.Task.Slot}}", &["{{.Task.Slot}}"]),
            (
                "{{ .Node.Hostname }}/{{.Service.Name}}",
                &["{{ .Node.Hostname }}", "{{.Service.Name}}"],
            ),
            ("{{index .Service.Labels \"a\"}}", &["{{index .Service.Labels \"a\"}}"]),
            ("{{printf \"%s\" $.Task.ID}}", &["{{printf \"%s\" $.Task.ID}}"]),
            ("{{upstreams 8080}}", &[]),
            ("{{.Name}} {{.Nodes}} .Task.Slot", &[]),
            ("{{.Task.Slot", &[]),
            ("}}{{", &[]),
        ];
        for (text, expected) in cases {
            assert_eq!(placeholders(text), expected, "{text}");
        }
    }

    #[test]
    fn placeholders_do_not_overlap() {
        let text = format!("{}.Task.Slot}}}}", "{{".repeat(100_000));
        assert_eq!(placeholders(&text).len(), 1);
    }

    #[test]
    fn template_syntax_and_values_match_swarm() {
        let values = values(&numbered(Replicas::Count(3)));
        let id = &values.task_id;
        for (text, expected) in [
            ("db-{{.Task.Slot}}", "db-2".to_owned()),
            ("{{ .Service.Name }}", "shop_db".to_owned()),
            ("{{.Task.Name}}", format!("shop_db.2.{id}")),
            ("{{.Node.ID}} {{.Node.Hostname}}", "h1 name1".to_owned()),
            ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/x86_64".to_owned()),
            ("{{.Service.Labels.tier}}", "back".to_owned()),
            (r#"{{index .Service.Labels "none"}}{{.Task.Slot}}"#, "2".to_owned()),
            ("{{range $k, $v := .Service.Labels}}{{$k}}={{$v}},{{end}}", "tier=back,".to_owned()),
            (r#"{{if eq .Task.Slot "1"}}first{{else}}other{{end}}"#, "other".to_owned()),
            (r#"{{join "-" "a" .Task.Slot}}"#, "a-2".to_owned()),
            (r#"{{printf "%03d|%-3s|%v%%" .Task.Slot "a" 5}}"#, "002|a  |5%".to_owned()),
            (r#"{{"{{.Task.Slot}}"}}"#, "{{.Task.Slot}}".to_owned()),
            ("{{.Task.Slot -}}  end", "2end".to_owned()),
        ] {
            assert_eq!(values.read(text), Some(Ok(expected)), "{text}");
        }
        assert_eq!((values.service_id.len(), id.len()), (25, 25));
    }

    #[test]
    fn non_swarm_templates_are_left_unchanged() {
        let values = values(&numbered(Replicas::Count(3)));
        for text in [
            "Host(`{{ .Name }}.example.com`)",
            "{{upstreams 8080}}",
            "{{.Service.Port}}",
            "{{.Task.Slot",
            "{{.Task.Slot}} {{.Name}}",
            "{{lower .Task.Slot}}",
            "{{.Task}",
        ] {
            assert_eq!(values.fill(text), text);
        }
        assert!(values.read("{{.Service.Port}}").is_some_and(|read| read.is_err()));
        assert_eq!(values.read("{{.Name}}"), None);
    }

    #[test]
    fn template_expansion_is_bounded() {
        let values = values(&numbered(Replicas::Count(3)));
        let double = r#"{{$x = print $x $x}}"#.repeat(100);
        let stages = r#" | printf "%[1]s%[1]s""#.repeat(90);
        for text in [
            format!("{{{{$x := .Task.Slot}}}}{double}{{{{$x}}}}"),
            r#"{{range 999}}{{$x := printf "%99s" $.Task.Slot}}{{end}}"#.to_owned(),
            format!("{{{{range 999}}}}{}{{{{end}}}}", "{{$x := $.Task.Slot}}".repeat(999)),
            "{{range 1000000}}{{$.Task.Slot}}{{end}}".to_owned(),
            r#"{{define "a"}}{{template "a" .}}{{end}}{{template "a" .Task}}"#.to_owned(),
            format!("{{{{.Task.Slot{stages}}}}}"),
            format!("{{{{{}.Task.Slot{}}}}}", "(".repeat(5_000), ")".repeat(5_000)),
            r#"{{printf "%999999999s" .Task.Slot}}"#.to_owned(),
        ] {
            let short: String = text.chars().take(40).collect();
            assert!(values.read(&text).is_some_and(|read| read.is_err()), "{short}");
        }
    }

    #[test]
    fn container_templates_expand_per_replica() {
        let mut db = numbered(Replicas::Count(3));
        let slot = "{{.Task.Slot}}".to_owned();
        db.container.hostname = Some(format!("db-{slot}"));
        db.container.environment.insert("ID".to_owned(), slot.clone());
        db.container.labels.insert("id".to_owned(), slot.clone());
        db.container.mounts = vec![bind(&format!("/srv/{slot}"))];
        values(&db).fill_container(&mut db.container);
        assert_eq!(db.container.hostname.as_deref(), Some("db-2"));
        assert_eq!(db.container.environment["ID"], "2");
        assert_eq!(db.container.mounts, [bind("/srv/2")]);
        assert_eq!(db.container.labels["id"], slot, "Docker Swarm does not fill in labels");
    }

    #[test]
    fn global_service_uses_hosts_instead_of_slots() {
        assert_eq!(values(&numbered(Replicas::Global)).task_slot, "h1");
        let db = numbered(Replicas::Count(3));
        let unplaced = db.template_values(&"shop".into(), 2, None).expect("it has templates");
        for (text, expected) in [
            ("{{.Task.Slot}}", false),
            ("{{.Task.Name}}", false),
            ("{{.Node.ID}}", true),
            ("{{.Node.Platform.Architecture}}", true),
        ] {
            assert_eq!(is_of_any_host(&unplaced.fill(text)), expected, "{text}");
        }
    }
}
