//! The options that `muster export` and `muster migrate` share.

use muster_kubernetes::{Gateway, Inputs, Publish, RouteArg, Secrets, Vpa};

/// When an export is refused.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// Fail if a key is not carried over exactly
    #[arg(long)]
    pub(crate) strict: bool,
    /// Overwrite files that were changed since the last export
    #[arg(long)]
    pub(crate) force: bool,
}

/// Settings of the exported objects.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Objects")]
pub(crate) struct ManifestArgs {
    /// Namespace of the objects
    #[arg(long, value_name = "NAME", value_parser = muster_kubernetes::namespace)]
    namespace: Option<String>,
    /// How to treat passwords, tokens and keys
    #[arg(long, value_enum, default_value = "plain", value_name = "HOW")]
    secrets: SecretsArg,
    /// How to open published ports to the outside
    #[arg(long, value_enum, default_value = "inside", value_name = "HOW")]
    publish: PublishArg,
    /// Route to a service: `shop.example.org/path=web:8080`; can be repeated
    #[arg(long, value_name = "ROUTE")]
    ingress: Vec<RouteArg>,
    /// Class of the Ingresses
    #[arg(long, value_name = "NAME", conflicts_with = "gateway")]
    ingress_class: Option<String>,
    /// Create routes of this Gateway instead of Ingresses: `public` or `infra/public`
    #[arg(long, value_name = "GATEWAY")]
    gateway: Option<Gateway>,
    /// Add VerticalPodAutoscalers, which need an add-on in the cluster
    #[arg(long, value_enum, value_name = "HOW")]
    vpa: Option<VpaArg>,
    /// Storage class of the volumes
    #[arg(long, value_name = "NAME")]
    storage_class: Option<String>,
    /// Make claims `ReadWriteMany`, so that pods that share them can run on different nodes
    #[arg(long)]
    shared_storage: bool,
    /// Size of volumes without one
    #[arg(long, value_name = "SIZE", default_value = "10Gi", value_parser = muster_kubernetes::size)]
    volume_size: String,
    /// Separate the networks of the file with NetworkPolicies
    #[arg(long)]
    network_policies: bool,
    /// Registry and folder of images with `build`
    #[arg(long, value_name = "PREFIX")]
    image_prefix: Option<String>,
    /// Existing Secret with which nodes pull images
    #[arg(long, value_name = "NAME", value_parser = secret_name)]
    pull_secret: Option<String>,
}

fn secret_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = |part: &str| {
        !part.is_empty() && part.trim_matches('-') == part && part.chars().all(is_allowed)
    };
    let is_valid = text.split('.').all(is_label);
    is_valid.then(|| text.to_owned()).ok_or("invalid name: use a-z, 0-9, `-` and `.`")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ExportFormat {
    /// One file per object, for `kubectl apply`
    Kubernetes,
    /// A base, with overlays for profiles and override files
    Kustomize,
    /// A Helm chart
    Helm,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SecretsArg {
    /// In separate files that Git ignores
    Plain,
    /// Only referred to: create them in the cluster
    External,
    /// Without values, to be filled in and sealed
    SealedStub,
    /// Left out, with everything that refers to them
    Omit,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum PublishArg {
    /// Not at all: use an Ingress or `kubectl port-forward`
    Inside,
    /// On a port of every node
    NodePort,
    /// On an address of its own
    LoadBalancer,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum VpaArg {
    /// Only recommend values
    Recommend,
    /// Apply them to new pods
    Initial,
    /// Replace pods to apply them
    Recreate,
    /// Apply them to running pods, and replace pods only if necessary
    InPlace,
}

impl ManifestArgs {
    pub(super) fn inputs(&self) -> Inputs {
        let mut inputs = Inputs::default();
        inputs.shared_storage = self.shared_storage;
        inputs.pull_secret.clone_from(&self.pull_secret);
        inputs
    }

    pub(crate) fn options(&self) -> muster_kubernetes::Options {
        muster_kubernetes::Options {
            namespace: self.namespace.clone(),
            storage_class: self.storage_class.clone(),
            volume_size: self.volume_size.clone(),
            secrets: match self.secrets {
                SecretsArg::Plain => Secrets::Plain,
                SecretsArg::External => Secrets::External,
                SecretsArg::SealedStub => Secrets::Stub,
                SecretsArg::Omit => Secrets::Omit,
            },
            publish: match self.publish {
                PublishArg::Inside => Publish::Inside,
                PublishArg::NodePort => Publish::NodePort,
                PublishArg::LoadBalancer => Publish::LoadBalancer,
            },
            ingress: self.ingress.clone(),
            ingress_class: self.ingress_class.clone(),
            gateway: self.gateway.clone(),
            vpa: self.vpa.map(|word| match word {
                VpaArg::Recommend => Vpa::Recommend,
                VpaArg::Initial => Vpa::Initial,
                VpaArg::Recreate => Vpa::Recreate,
                VpaArg::InPlace => Vpa::InPlace,
            }),
            network_policies: self.network_policies,
            image_prefix: self.image_prefix.clone(),
        }
    }
}
