//! Converts a `docker run` command to a Compose file. An unknown option is an error; values are checked when the file
//! is loaded.

mod error;
mod options;
mod words;

use serde_json::{Value, json};

pub use self::error::RunError;
use self::options::Target;

/// Returns a name for the app, and its Compose file.
///
/// # Errors
///
/// If a part of the command would be lost.
pub fn convert(command: &str) -> Result<(String, Value), RunError> {
    let words = words::split(command)?;
    let mut words = words.iter().map(String::as_str).peekable();
    words.next_if_eq(&"sudo");
    words.next_if(|word| ["docker", "podman"].contains(word)).ok_or(RunError::OtherCommand)?;
    words.next_if_eq(&"container");
    words.next_if(|word| ["run", "create"].contains(word)).ok_or(RunError::OtherCommand)?;
    let mut draft =
        Draft { name: None, service: json!({"image": ""}), file: json!({"services": {}}) };
    while let Some(word) = words.next_if(|word| word.starts_with('-')).filter(|word| *word != "--")
    {
        let mut word = word.to_owned();
        loop {
            let is_long = word.starts_with("--");
            let end =
                if is_long { word.find('=') } else { word.char_indices().nth(2).map(|(at, _)| at) };
            let (option, rest) = word.split_at(end.unwrap_or(word.len()));
            let target = options::target(option).ok_or(RunError::Unsupported(option.to_owned()))?;
            let is_flag = matches!(target, Target::Dropped | Target::Flag(_));
            let value = match rest.strip_prefix('=') {
                None if is_flag => Some("true"),
                None if rest.is_empty() => words.next(),
                attached => attached.or(Some(rest)),
            };
            draft.add(option, target, value.ok_or(RunError::Value(option.to_owned()))?)?;
            if !is_flag || rest.is_empty() || rest.starts_with('=') {
                break;
            }
            // More short options follow, as in `-it`.
            word = format!("-{rest}");
        }
    }
    let image = words.next().ok_or(RunError::NoImage)?;
    let Draft { name, mut service, mut file } = draft;
    service["image"] = image.into();
    if words.peek().is_some() {
        service["command"] = words.collect();
    }
    let repository = image.rsplit('/').next().and_then(|last| last.split([':', '@']).next());
    let name = name.as_deref().or(repository).unwrap_or_default().to_ascii_lowercase();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
    let name = Some(name.trim_matches(['-', '_'])).filter(|name| !name.is_empty()).unwrap_or("app");
    file["services"][name] = service;
    Ok((name.to_owned(), file))
}

struct Draft {
    name: Option<String>,
    service: Value,
    file: Value,
}

impl Draft {
    fn add(&mut self, option: &str, target: Target, value: &str) -> Result<(), RunError> {
        let invalid = || RunError::Value(option.to_owned());
        match target {
            Target::Dropped => {}
            Target::Name => self.name = Some(value.to_owned()),
            Target::Flag(key) => {
                *self.at(key) = value.parse::<bool>().map_err(|_| invalid())?.into()
            }
            Target::Value(key @ "stop_grace_period") => *self.at(key) = format!("{value}s").into(),
            Target::Value(key) => *self.at(key) = value.into(),
            Target::Item(key) => self.push(key, value.into()),
            Target::Entry(key) => {
                let (name, value) = value.split_once('=').ok_or_else(invalid)?;
                self.at(key)[name] = value.into();
            }
            Target::Entrypoint => *self.at("entrypoint") = json!([value]),
            Target::Ulimit => {
                let (name, limits) = value.split_once('=').ok_or_else(invalid)?;
                let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
                self.at("ulimits")[name] = json!({"soft": soft, "hard": hard});
            }
            Target::Network if ["bridge", "default"].contains(&value) => {}
            Target::Network if ["host", "none"].contains(&value) || value.contains(':') => {
                *self.at("network_mode") = value.into();
            }
            Target::Network => {
                self.push("networks", value.into());
                self.file["networks"][value] = json!({"external": true});
            }
            Target::Volume => {
                value.split_once(':').inspect(|(source, _)| self.declare_volume(source));
                self.push("volumes", value.into());
            }
            Target::Mount => self.add_mount(value)?,
        }
        Ok(())
    }

    fn add_mount(&mut self, text: &str) -> Result<(), RunError> {
        let mut mount = json!({"type": "volume"});
        for field in text.split(',') {
            let (key, value) = field.split_once('=').unwrap_or((field, "true"));
            let is_set = !["false", "0"].contains(&value);
            match key {
                "type" => mount["type"] = value.into(),
                "source" | "src" => mount["source"] = value.into(),
                "target" | "destination" | "dst" => mount["target"] = value.into(),
                "readonly" | "ro" => mount["read_only"] = is_set.into(),
                "bind-propagation" => mount["bind"]["propagation"] = value.into(),
                "volume-nocopy" => mount["volume"]["nocopy"] = is_set.into(),
                "volume-subpath" => mount["volume"]["subpath"] = value.into(),
                "tmpfs-size" => mount["tmpfs"]["size"] = value.into(),
                _ => return Err(RunError::Unsupported(format!("--mount {key}"))),
            }
        }
        if let Some(source) = mount["source"].as_str().filter(|_| mount["type"] == "volume") {
            self.declare_volume(source);
        }
        self.push("volumes", mount);
        Ok(())
    }

    /// A volume keeps its name, so that the app finds the data of an earlier `docker run`.
    fn declare_volume(&mut self, source: &str) {
        if !source.starts_with(['/', '.', '~', '$']) {
            self.file["volumes"][source] = json!({"name": source});
        }
    }

    fn at(&mut self, key: &str) -> &mut Value {
        key.split('.').fold(&mut self.service, |value, part| &mut value[part])
    }

    fn push(&mut self, key: &str, item: Value) {
        match self.at(key) {
            Value::Array(items) => items.push(item),
            empty => *empty = json!([item]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_become_keys_of_a_valid_file() {
        for (options, mut expected) in [
            ("-dit --rm", json!({"stdin_open": true, "tty": true})),
            (
                "-dp80:80 -p=53:53/udp --publish 22:22",
                json!({"ports": ["80:80", "53:53/udp", "22:22"]}),
            ),
            ("--init=false --stop-timeout 9", json!({"init": false, "stop_grace_period": "9s"})),
            (
                r#"-e 'A=$1 #' -e "B=${B:-b} \$2" -e C"#,
                json!({"environment": ["A=$$1 #", "B=${B:-b} $$2", "C"]}),
            ),
            ("\\ \r\n  -u 1 `#optional` \\\r\n", json!({"user": "1"})),
            (
                "-v \"$(pwd)\"/a:/a -v db:/db:ro -v /c",
                json!({"volumes": ["./a:/a", "db:/db:ro", "/c"]}),
            ),
            (
                "--mount src=db,dst=/db,ro",
                json!({"volumes": [{"type": "volume", "source": "db", "target": "/db", "read_only": true}]}),
            ),
            ("--net host", json!({"network_mode": "host"})),
            ("--network proxy", json!({"networks": ["proxy"]})),
            ("--ulimit nofile=1:2", json!({"ulimits": {"nofile": {"soft": "1", "hard": "2"}}})),
            (
                "--log-opt a.b=c --health-cmd 'a | b'",
                json!({"logging": {"options": {"a.b": "c"}}, "healthcheck": {"test": "a | b"}}),
            ),
        ] {
            let command =
                format!("$ sudo docker run {options} localhost:5000/a/web:1 serve -p 'x y'\n");
            let (name, file) = convert(&command).unwrap();
            expected["image"] = "localhost:5000/a/web:1".into();
            expected["command"] = json!(["serve", "-p", "x y"]);
            assert_eq!((name.as_str(), &file["services"]["web"]), ("web", &expected));
            crate::samples::loaded(&file.to_string());
        }
    }

    #[test]
    fn nothing_is_dropped_silently() {
        for (command, error) in [
            ("docker pull nginx", RunError::OtherCommand),
            ("docker run -d", RunError::NoImage),
            ("docker run -p", RunError::Value("-p".into())),
            ("docker run -dP nginx", RunError::Unsupported("-P".into())),
            ("docker run -ä nginx", RunError::Unsupported("-ä".into())),
            ("docker run -u $(id -u) nginx", RunError::Shell("$(".into())),
            ("docker run nginx && ls", RunError::Shell("&".into())),
            ("docker run nginx\ndocker run redis", RunError::SecondLine),
            ("docker run 'nginx", RunError::Quote),
        ] {
            assert_eq!(convert(command), Err(error), "{command}");
        }
    }
}
