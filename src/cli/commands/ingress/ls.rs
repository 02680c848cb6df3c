//! `muster ingress ls`.

use std::collections::{BTreeMap, BTreeSet};

use crate::errors::{CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{CertificateOrigin, SiteView, WebAddressesView};
use muster_logic::ingress::certificates::{Scope, expires_soon};
use muster_model::WallSeconds;

pub(super) async fn run(format: &Format, context: &Context) -> CliResult {
    let mut all = context.client().web_addresses().await?;
    if context.json {
        return context.finish_with_json(&all);
    }
    if context.quiet() {
        // Several services may share a host name.
        all.sites.dedup_by(|later, first| later.host == first.host);
    } else if *format != Format::Table {
        let rows: Vec<format::Row> = all.sites.iter().map(fields).collect();
        format::print_list(format, &rows, context)?;
        return Ok(Outcome::Done);
    } else {
        all.sites.append(&mut all.dashboard);
    }
    let columns = ["ADDRESS", "APP", "SERVICE", "CERTIFICATE", "EXPIRES"].map(Column::new);
    context.print_list(&all.sites, |site| &site.host, &columns, row)?;
    report_state(&all, context);
    Ok(Outcome::Done)
}

/// Says which certificate each name of the dashboard has. Older agents do not report it.
pub(crate) async fn report_dashboard(context: &Context) {
    let Ok(all) = context.client().web_addresses().await else { return };
    for name in &all.dashboard {
        let source = match name.certificate {
            CertificateOrigin::Acme => format!("a certificate from {}", origin(name)),
            CertificateOrigin::Own => "the certificate that you added".to_owned(),
            CertificateOrigin::Local | CertificateOrigin::None | CertificateOrigin::Service => {
                "no certificate that all browsers trust yet; it gets one like a site, see `muster \
                 ingress ls`"
                    .to_owned()
            }
        };
        context.printer.say(&format!("`{}` has {source}", name.host));
    }
    let withheld = all.dashboard.iter().filter_map(|name| name.withheld.as_ref());
    for reason in withheld.collect::<BTreeSet<_>>() {
        context.printer.warn(reason);
    }
}

/// Returns where a certificate comes from, for users.
fn origin(site: &SiteView) -> String {
    match site.certificate {
        CertificateOrigin::None => "none (HTTP)".to_owned(),
        CertificateOrigin::Service => "of the service".to_owned(),
        CertificateOrigin::Local => "of the cluster".to_owned(),
        CertificateOrigin::Acme => site.issuer.clone().unwrap_or_else(|| "authority".to_owned()),
        CertificateOrigin::Own => "added".to_owned(),
    }
}

fn row(site: &SiteView) -> Vec<String> {
    vec![
        site.host.clone(),
        site.app.to_string(),
        site.service.to_string(),
        origin(site),
        expiry(site),
    ]
}

/// Returns when a certificate expires, unless the cluster renews it in time.
fn expiry(site: &SiteView) -> String {
    let is_managed = matches!(site.certificate, CertificateOrigin::Local | CertificateOrigin::Acme);
    match site.expires {
        None => "-".to_owned(),
        Some(_) if is_managed && site.problem.is_none() => "renews itself".to_owned(),
        Some(expires) => show::time(expires),
    }
}

/// Returns true for names such as `nas.lan`, for which no public CA issues certificates.
fn is_local_name(name: &str) -> bool {
    !name.contains('.') || Scope::local().covers(name)
}

fn fields(site: &SiteView) -> format::Row {
    format::row([
        ("Host", site.host.clone().into()),
        ("App", site.app.as_str().into()),
        ("Service", site.service.as_str().into()),
        ("Certificate", origin(site).into()),
        ("Expires", site.expires.map(show::time).into()),
        ("Problem", site.problem.clone().into()),
        ("Withheld", site.withheld.clone().into()),
    ])
}

/// Reports problems, and what to do for certificates that browsers trust.
fn report_state(all: &WebAddressesView, context: &Context) {
    let printer = &context.printer;
    if all.sites.is_empty() {
        printer.say("no sites; give a service one with `x-ingress` in its Compose file");
    }
    let withheld = all.sites.iter().filter_map(|site| site.withheld.as_ref());
    for reason in withheld.collect::<BTreeSet<_>>() {
        printer.warn(reason);
    }
    // Problems of added certificates are listed with those certificates.
    let others = all.sites.iter().filter(|site| site.certificate != CertificateOrigin::Own);
    let problems = others.filter_map(|site| {
        let retry = site.retry.map(|at| format!("; next attempt at {}", show::time(at)));
        Some((&site.host, format!("{}{}", site.problem.as_ref()?, retry.unwrap_or_default())))
    });
    for (host, problem) in problems.collect::<BTreeMap<_, _>>() {
        printer.warn(&format!("`{host}`: {problem}"));
    }
    for (host, problems) in &all.problems {
        for problem in problems {
            printer.warn(&format!("host `{host}` does not serve all sites: {problem}"));
        }
    }
    for certificate in &all.certificates {
        let (name, expires) = (&certificate.name, show::time(certificate.expires));
        match expires_soon(WallSeconds(certificate.expires), args::now()) {
            true => printer.warn(&format!(
                "the added certificate `{name}` expires at {expires}: replace it with `muster \
                 ingress certificate add`"
            )),
            false => printer.say(&format!("added certificate: `{name}`, expires at {expires}")),
        }
    }
    if let Some(acme) = &all.acme {
        let directory = acme.directory.as_deref().unwrap_or_default();
        printer.say(&format!("certificates are ordered from `{directory}`"));
        if let Some(provider) = &acme.dns_provider {
            printer.say(&format!("DNS provider: `{provider}`"));
        }
        if !acme.wildcards.is_empty() {
            printer.say(&format!("wildcards: {}", show::quoted_list(&acme.wildcards)));
        }
    }
    let untrusted = || all.sites.iter().filter(|site| site.certificate == CertificateOrigin::Local);
    if untrusted().any(|site| is_local_name(&site.host)) {
        printer.say(
            "to trust the certificates of local names, install the cluster's CA on your devices: `muster \
             ingress ca > ca.crt`",
        );
    }
    if all.acme.is_none() && untrusted().any(|site| !is_local_name(&site.host)) {
        printer.say(
            "for certificates that all browsers trust, run `muster ingress set --email \
             you@example.org`",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_public_cas_refuse_are_local() {
        assert_eq!(["git.lan", "nas", "192.168.1.9"].map(is_local_name), [true; 3]);
        assert_eq!(["example.org", "lan.example.org"].map(is_local_name), [false; 2]);
    }
}
