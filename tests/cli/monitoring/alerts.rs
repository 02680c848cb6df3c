//! `muster alert`, with real agents and a fake engine.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use muster::docker::fake::{Behaviour, FakeImage};

use super::receivers::Receiver;
use crate::access::operators::Host;
use crate::harness::{isolated, wait_until};

const TEST: &str = "this is a test";

#[test]
fn each_type_of_channel_gets_a_test_message() {
    isolated(|| {
        let host = Host::initialized();
        let (web, mail) = (Receiver::http(), Receiver::smtp());
        let at = format!("127.0.0.1:{}", web.port);
        host.succeeds(&format!("alert add chat --webhook http://{at}/hooks/secret"));
        host.succeeds(&format!("alert add phone --ntfy http://:token@{at}/topic --after 5m"));
        let [hook, ntfy] = &web.messages()[..] else { panic!("{:?}", web.messages()) };
        assert!(
            hook.starts_with("POST /hooks/secret ") && hook.contains(r#""kind":"test""#),
            "{hook}"
        );
        for part in ["POST /topic ", "authorization: Basic OnRva2Vu", "title: muster: this is"] {
            assert!(ntfy.contains(part), "{part}: {ntfy}");
        }

        let email = "alert add mail --email a@example.org --email b@example.org --smtp";
        let plain = format!("127.0.0.1:{}", mail.port);
        host.refuses(&format!("{email} smtp://{plain}"), "STARTTLS");
        host.succeeds(&format!("{email} smtp+plain://{plain}"));
        for part in
            ["MAIL FROM:<a@example.org>", "RCPT TO:<b@example.org>", "Subject: muster: this"]
        {
            assert_eq!(mail.count(part), 1, "{part}: {:?}", mail.messages());
        }

        let program = host.sandbox.project().join("tell");
        host.sandbox.write("tell", "#!/bin/sh\ncat >>\"$0.json\"\n");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let command = format!("alert add own --command {}", program.display());
        host.succeeds(&command);
        host.succeeds("alert test own");
        let received = fs::read_to_string(program.with_extension("json")).unwrap();
        assert_eq!(received.lines().filter(|line| line.contains(TEST)).count(), 2);

        let laptop = host.invite("anna");
        laptop.refuses(&format!("--context lab {command}"), "can only be chosen on a host");
        let shown =
            ["alert ls", "alert ls --json", "access audit"].map(|message| host.run(message).stdout);
        assert!(shown[0].contains(&format!("ntfy      http://{at}")), "{}", shown[0]);
        assert!(!shown.concat().contains("secret") && !shown.concat().contains("token@"));
    });
}

#[test]
fn invalid_channel_is_rejected() {
    isolated(|| {
        let host = Host::initialized();
        let web = Receiver::http();
        web.refuse(Some(401));
        let hook = format!("--webhook http://127.0.0.1:{}/", web.port);
        for (options, message) in [
            (hook.as_str(), "cannot send a test message: the server responded with 401"),
            ("--webhook chat.example/hook", "it must begin with `https://` or `http://`"),
            ("--ntfy http://127.0.0.1:1", "the URL has no topic"),
            ("--email nobody --smtp smtp://127.0.0.1:1", "`nobody` is not an email address"),
            ("--email a@example.org --smtp smtp+plain://a:b@127.0.0.1:1", "needs encryption"),
            ("--heartbeat ping.example/id", "it must begin with `https://` or `http://`"),
            ("--command tell", "not an absolute path"),
        ] {
            let output = host.run(&format!("alert add one {options}"));
            assert!(output.code == 1 && output.stderr.contains(message), "{options}: {output:?}");
        }
        for option in ["--cpu 0", "--cpu 100", "--memory 0.9", "--disk 80:soon"] {
            let output = host.run(&format!("alert add one {hook} {option}"));
            assert!(output.code == 2 && output.stderr.contains(": use a "), "{option}: {output:?}");
        }
        host.refuses(&format!("alert add a/b {hook}"), "not a valid name for a channel");
        assert_eq!(host.run("alert ls -q").stdout, "");
        host.succeeds(&format!("alert add chat {hook} --no-test"));
        host.refuses("alert rm chats", "did you mean `chat`");
        host.succeeds("alert rm chat");
        assert_eq!(host.run("alert ls -q").stdout, "");
    });
}

fn two_hosts() -> [(&'static str, Host); 2] {
    let hosts = [("one", Host::at(7400)), ("two", Host::at(7401))];
    hosts[0].1.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
    let token = hosts[0].1.token("access token create");
    hosts[1].1.succeeds(&format!("cluster join {token} --name two --advertise 127.0.0.1:7401"));
    // The first connection is replaced once both know each other's key, which breaks requests on it.
    for (_, host) in &hosts {
        wait_until("the usage", || {
            host.run("host ls --usage --json").stdout.matches("cpu_percent").count() == 2
        });
    }
    hosts
}

/// Every machine that has built this uses more than 1% of a disk.
#[test]
fn threshold_alerts_only_its_channel_about_every_host() {
    isolated(|| {
        let [(_, host), _other] = &two_hosts();
        let (strict, lax) = (Receiver::http(), Receiver::http());
        let add = |options: &str, to: &Receiver| {
            let hook = format!("--webhook http://127.0.0.1:{}/", to.port);
            host.succeeds(&format!("alert add {options} --after 0 --no-test {hook}"));
        };
        add("lax --cpu 80", &lax);
        add("strict --disk 1:0s", &strict);
        assert!(host.run("alert ls").stdout.contains("80% for 30m   90% for 10m   90% for 5m"));
        let has_both = |status: &str| {
            let item = |name| format!(r#""{status}","kind":"disk_full","subject":"{name}:/"#);
            ["one", "two"].iter().all(|name| strict.count(&item(name)) > 0)
        };
        wait_until("the alerts", || has_both("firing"));
        add("strict --disk off", &strict);
        wait_until("their end", || has_both("resolved"));
        assert_eq!(lax.count("threshold"), 0);
    });
}

#[test]
fn heartbeat_is_secret_and_outlives_its_sender() {
    isolated(|| {
        let (mut hosts, monitor) = (two_hosts(), Receiver::http());
        let url = format!("http://127.0.0.1:{}/push/secret?status=up", monitor.port);
        hosts[0].1.succeeds(&format!("alert add alive --heartbeat {url}"));
        if hosts[0].1.run("alert test alive").stderr.contains("`two` sent") {
            hosts.reverse();
        }
        let [(_, sender), (_, other)] = &hosts;
        let count = || monitor.count("GET /push/secret?status=up ");
        wait_until("a heartbeat besides the two tests", || count() > 2);
        sender.stop();
        monitor.refuse(Some(503));
        wait_until("the warning", || other.run("alert ls").stderr.contains("with 503"));
        let before = count();
        monitor.refuse(None);
        wait_until("a heartbeat of the other host", || count() > before);
        assert_eq!(monitor.count("POST"), 0);
        let shown = other.run("alert ls --json").stdout;
        assert!(shown.contains("heartbeat") && !shown.contains("secret"), "{shown}");
        assert_eq!(other.run("host ls --usage").stdout.matches("unknown").count(), 3);
    });
}

/// Stops each host in turn, so the sending host fails too.
#[test]
fn host_outage_and_recovery_each_alert_once() {
    isolated(|| {
        let hosts = two_hosts();
        let web = Receiver::http();
        let add = format!("alert add chat --after 0 --webhook http://127.0.0.1:{}/", web.port);
        hosts[1].1.succeeds(&add);
        for (down, other) in [(&hosts[0], &hosts[1].1), (&hosts[1], &hosts[0].1)] {
            let (name, host) = down;
            let count = |status: &str| {
                web.count(&format!(r#""status":"{status}","kind":"host_down","subject":"{name}""#))
            };
            web.refuse(Some(503));
            host.stop();
            wait_until("the warning", || other.run("alert ls").stderr.contains("with 503"));
            web.refuse(None);
            let problem = format!("host `{name}` is down");
            wait_until("the alert", || other.run("alert ls").stdout.contains(&problem));
            host.start();
            let is_over = |host: &Host| !host.run("alert ls").stdout.contains(&problem);
            wait_until("its end", || count("resolved") > 0 && is_over(host) && is_over(other));
            assert_eq!((count("firing"), count("resolved")), (1, 1), "{:?}", web.messages());
        }
        assert!(web.n_refused() >= 2);
    });
}

#[test]
fn container_text_is_escaped_in_alerts() {
    isolated(|| {
        let host = Host::initialized();
        let (chat, phone, mail) = (Receiver::http(), Receiver::http(), Receiver::smtp());
        for channel in [
            format!("chat --webhook http://127.0.0.1:{}/", chat.port),
            format!("phone --ntfy http://127.0.0.1:{}/topic", phone.port),
            format!("mail --email a@example.org --smtp smtp+plain://127.0.0.1:{}", mail.port),
        ] {
            host.succeeds(&format!("alert add {channel} --after 0 --no-test"));
        }
        let reason = "=?UTF-8?B?Cg==?= <!channel> @everyone [a](https://a.example)";
        let behaviour = Behaviour { fail_start: Some(reason.to_owned()), ..Behaviour::default() };
        host.engine.with(|engine| engine.add_image("loud:1", FakeImage::new(behaviour)));
        host.sandbox.write("compose.yaml", "services: {web: {image: 'loud:1'}}");
        host.run("up --detach");
        wait_until("the alert", || {
            [&chat, &phone, &mail].iter().all(|to| to.count("shop/web") > 0)
        });

        let hook = chat.messages().remove(0);
        let json: serde_json::Value =
            serde_json::from_str(hook.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert!(json["alerts"][0]["message"].as_str().unwrap().contains(reason), "{json}");
        for (field, channel) in [("text", "&lt;!channel&gt;"), ("content", "<!channel>")] {
            let text = json[field].as_str().unwrap();
            assert!(text.contains(channel) && text.ends_with('`'), "{text}");
            assert!(!text.contains("@everyone") && !text.contains("https://"), "{text}");
        }
        assert_eq!(phone.count(reason), 1, "only the body has it: {:?}", phone.messages());
        for message in [phone.messages().remove(0), mail.messages().remove(0)] {
            let (headers, _) = message.split_once("\r\n\r\n").unwrap();
            assert!(headers.contains("?UTF-8?B?Cg") && !headers.contains("=?UTF-8"), "{headers}");
        }
    });
}
