//! `muster image policy`.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::errors::{CliResult, Outcome};
use crate::ui::show;
use crate::{Context, args};
use muster_api::ImagePolicy;
use muster_model::{UpdateLevel, UpdateRules, UpdateWindow};

/// Show or change which newer images are rolled out automatically
///
/// Applies to all apps, unless `x-update` in a file overrides it. Options that you omit keep their value.
#[derive(Debug, clap::Args)]
pub(super) struct PolicyArgs {
    /// How far to update
    #[arg(value_name = "LEVEL", value_parser = level())]
    level: Option<UpdateLevel>,
    /// How long muster must have known an image, such as `3d`
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    after: Option<Duration>,
    /// When updates may start, such as `Sat,Sun 02:00-05:00 Europe/Berlin`, or `always`
    #[arg(long, value_name = "WINDOW")]
    window: Option<String>,
    /// Send a list of outdated images to the channels of `muster alert`
    #[arg(long, value_name = "WHEN", value_parser = ["weekly", "off"])]
    report: Option<String>,
}

fn level() -> impl TypedValueParser<Value = UpdateLevel> {
    let find = |text: String| UpdateLevel::ALL.into_iter().find(|(name, _)| *name == text);
    PossibleValuesParser::new(UpdateLevel::ALL.map(|(name, _)| name))
        .map(move |text| find(text).map(|(_, level)| level).unwrap_or_default())
}

pub(super) async fn run(args: PolicyArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("run `muster image policy` to see the current policy");
    let PolicyArgs { level, after, window, report } = args;
    let rules = UpdateRules { level, after_seconds: after.map(|after| after.as_secs()), window };
    let request = ImagePolicy { rules, weekly_report: report.map(|when| when == "weekly") };
    let client = context.client();
    let policy = match request == ImagePolicy::default() {
        true => client.outdated_images().await?.policy,
        false => client.set_image_policy(&request).await?,
    };
    if context.json {
        return context.printer.json(&policy).map(|()| Outcome::Done);
    }
    let UpdateRules { level, after_seconds, window } = &policy.rules;
    context.printer.data(&format!(
        "level:   {}\nafter:   {}\nwindow:  {}\nreport:  {}",
        level.unwrap_or_default().as_str(),
        show::age(after_seconds.unwrap_or(0)),
        window.as_deref().unwrap_or(UpdateWindow::ALWAYS),
        if policy.weekly_report == Some(true) { "weekly" } else { "off" },
    ))?;
    if request.weekly_report == Some(true)
        && client.alerts().await?.channels.iter().all(|channel| channel.kind == "heartbeat")
    {
        context.printer.warn("the report needs a channel; add one with `muster alert add`");
    }
    Ok(Outcome::Done)
}
