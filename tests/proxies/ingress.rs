//! muster's side: `muster check`, the translation of `muster up`, and the process of the ingress.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::process::Command;

use muster::compose::{LoadOptions, load};
use muster::ingress::control::{Control, ControlCommand, ControlResponse};
use muster::model::{HostId, KeyPair, SiteRoute, Sites, WallSeconds};
use muster::translate::{Context, translate};
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::http::PROXY;
use crate::process::{Process, listen};
use crate::{Labels, Listeners};

const MUSTER: &str = env!("CARGO_BIN_EXE_muster");

pub(crate) struct Ingress {
    pub(crate) listeners: Listeners,
    control: Control,
    /// Has the certificate for `a.test` and its key in `site.pem` and `site.key`.
    pub(crate) folder: TempDir,
    _process: Process,
}

impl Ingress {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("orders.sock");
        let orders = OwnedFd::from(UnixListener::bind(&socket).unwrap());
        let process = Process::start(Command::new(MUSTER).arg("ingress-proxy").stdin(orders));
        let mut control = Control::open(&socket).unwrap();
        let ((plain, http), (secure, https)) = (listen(), listen());
        control.ask(&ControlCommand::Listen, &[plain.as_fd(), secure.as_fd()]).unwrap();
        let certified = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        let pair =
            KeyPair { chain: certified.cert.pem(), key: certified.signing_key.serialize_pem() };
        std::fs::write(folder.path().join("site.pem"), &pair.chain).unwrap();
        std::fs::write(folder.path().join("site.key"), &pair.key).unwrap();
        control.ask(&ControlCommand::Certify(vec![pair]), &[]).unwrap();
        Self {
            listeners: Listeners { http, https: Some(https) },
            control,
            folder,
            _process: process,
        }
    }

    /// Serves the routes of a project with these labels. Returns the reasons that `muster check` prints.
    pub(crate) fn apply(&mut self, labels: &Labels) -> String {
        let services = labels.iter().map(|(name, labels)| {
            ((*name).to_owned(), json!({"image": "busybox:1", "labels": labels}))
        });
        self.serve(&services.collect::<Map<_, _>>().into());
        self.check()
    }

    /// Serves the routes of these services, as with a default middleware that trusts [`PROXY`].
    pub(crate) fn serve(&mut self, services: &Value) {
        let file = json!({"name": "app", "services": services});
        let folder = self.folder.path();
        std::fs::write(folder.join("compose.yaml"), file.to_string().replace('$', "$$")).unwrap();
        let options =
            LoadOptions { working_directory: folder.to_owned(), ..LoadOptions::default() };
        let context = Context {
            host: HostId::new("h1"),
            remote: false,
            command: "up".to_owned(),
            at: WallSeconds(0),
        };
        let revision = translate(&load(&options).unwrap().project, &context).revision;
        let mut routes = Vec::new();
        for (service, deployment) in &revision.deployments {
            routes.extend(deployment.routes.iter().map(|route| {
                SiteRoute {
                    app: revision.app.clone(),
                    service: service.clone(),
                    replicas: route
                        .port
                        .map(|port| (1, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)))
                        .into_iter()
                        .collect(),
                    sleeps: false,
                    requests_max: None,
                    others: <_>::default(),
                    route: route.clone(),
                }
            }));
        }
        for site in routes.iter_mut().filter(|site| !site.route.is_closed()) {
            site.route.filters.trusted.insert(IpAddr::V4(PROXY).into());
        }
        assert_eq!(
            self.control.ask(&ControlCommand::Serve(Sites { routes }), &[]).unwrap().0,
            ControlResponse::Done
        );
    }

    fn check(&self) -> String {
        let mut command = Command::new(MUSTER);
        let output = command.args(["check", "--json"]).current_dir(&self.folder).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let reasons =
            report["keys"].as_array().unwrap().iter().map(|key| key["reason"].as_str().unwrap());
        reasons.collect::<Vec<_>>().join("\n")
    }
}
