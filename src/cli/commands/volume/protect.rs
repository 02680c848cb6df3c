//! `muster volume protect`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::names::DataNames;
use super::witness::{self, WitnessChange, WitnessOptions};
use super::{data_name, power_cut, sync};
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::{self, Column};
use crate::ui::{printer, terminal};
use crate::{Context, args};
use muster_api::{
    Advice, DatabaseSync, Protect, ProtectSync, ProtectedData, ProtectedSet, ProtectionPlan,
};
use muster_model::StandbyRules;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Keep standby copies of the data of all apps, present and future
///
/// Covers volumes and the folders in each project folder. Other paths are listed with their size, for you to decide
/// on with `muster volume include` or `exclude`. `x-standby` in a file overrides these settings. Options that you omit
/// keep their value.
#[derive(Debug, clap::Args)]
pub(super) struct ProtectArgs {
    /// Time between updates, which is what a failure can lose [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = args::duration)]
    every: Option<Duration>,
    /// Whether a failover starts by itself [default: manual]
    #[arg(long, value_name = "MODE", value_parser = ["auto", "manual"])]
    failover: Option<String>,
    /// Number of other hosts with a copy [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    copies: Option<u32>,
    /// Let PostgreSQL confirm a commit only once a second host has it, so that a failover loses none. Implies
    /// `--failover auto`
    #[arg(long)]
    sync: bool,
    /// Turn `--sync` off again, and keep the ordinary copies
    #[arg(long, conflicts_with = "sync")]
    no_sync: bool,
    /// Delete the copies of all data without `x-standby`. Included paths are still backed up and moved
    #[arg(long, conflicts_with_all = ["every", "failover", "copies", "sync"])]
    off: bool,
    /// Same as `muster volume include`
    #[arg(long, hide = true, value_name = "PATH", value_parser = data_name)]
    include: Vec<String>,
    /// Same as `muster volume exclude`
    #[arg(long, hide = true, value_name = "PATH", value_parser = data_name)]
    exclude: Vec<String>,
    #[command(flatten)]
    witness: WitnessOptions,
    #[command(flatten)]
    plan: PlanArgs,
}

/// Options of the commands that change which data has standby copies.
#[derive(Debug, clap::Args)]
pub(super) struct PlanArgs {
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// Do not wait until the hosts have applied the change and made the first copies
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait for the hosts
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = args::duration)]
    timeout: Duration,
}

pub(super) async fn run(args: ProtectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    if let Some(name) = args.include.iter().find(|name| args.exclude.contains(name)) {
        return Err(CliError::user(format!("cannot both include and exclude `{name}`")));
    }
    let choices = args
        .include
        .iter()
        .chain(&args.exclude)
        .map(|name| (name.clone(), args.include.contains(name)));
    let mut request = Protect {
        copies: args.off.then_some(0).or(args.copies),
        every: args.every.map(|every| every.as_secs()),
        auto: args.failover.as_ref().map(|mode| mode == "auto"),
        choices: choices.collect(),
        ..Protect::default()
    };
    let witness = args.witness.change();
    if (witness.is_some() || args.no_sync) && !args.sync && request == Protect::default() {
        // On their own, `--witness` and `--no-sync` do not turn copies on.
        request.copies = kept_off(context).await?;
    }
    let sync = (args.sync || args.no_sync).then_some(args.sync);
    change(request, sync, witness, &args.plan, context).await
}

/// Returns the `copies` of a request that must not turn standby copies on, as any other request does.
pub(super) async fn kept_off(context: &Context) -> Result<Option<u32>, CliError> {
    let probe = Protect { dry_run: true, ..Protect::default() };
    Ok(context.client().protect(&probe).await?.changed.then_some(0))
}

/// Shows the plan for a change of the settings, stores them, and waits for the hosts.
pub(super) async fn change(
    request: Protect,
    sync: Option<bool>,
    witness: Option<WitnessChange>,
    args: &PlanArgs,
    context: &Context,
) -> CliResult {
    let client = context.client();
    let change = Protect { dry_run: true, sizes: true, ..request.clone() };
    let has_witness = witness.as_ref().map(WitnessChange::is_wanted);
    let plan = send(&ProtectSync { change, sync, witness: has_witness }, context).await?;
    let names = DataNames::load(&client).await;
    show_plan(&plan, &names, context)?;
    // `include` and `exclude` leave the default alone.
    if request.choices.is_empty() || request.every.is_some() || request.auto.is_some() {
        context.printer.say(&describe_default(&plan));
    }
    sync::show_plan(&plan, context);
    witness.iter().for_each(|change| context.printer.say(&change.describe()));
    if args.dry_run {
        return context.print_if_json(&plan).map(|()| Outcome::Done);
    }
    if let Some(disk) = plan.disks.iter().find(|disk| disk.needed > disk.free) {
        return Err(CliError::user(format!(
            "the copies do not fit in `{}` on host `{}`",
            disk.mount, disk.host
        ))
        .hint("free some space, or leave data out with `muster volume exclude`"));
    }
    terminal::confirm(args.yes || !plan.changed && witness.is_none(), &context.printer).await?;
    let witness = match witness {
        Some(change) => change.apply(context).await?,
        None => {
            let current = client.witness().await?;
            witness::warn_of_problems(&current, context);
            current
        }
    };
    let has_quorum = witness.location.is_some() || client.nodes().await?.len() != 2;
    if plan.auto && !has_quorum {
        context.printer.warn("two hosts only fail over by themselves with a witness; set one with `muster volume witness`");
    }
    context.set_interrupt_hint("the hosts keep copying; run the command again to follow them");
    let request = ProtectSync { sync, ..request.into() };
    let plan = send(&request, context).await?;
    if args.detach {
        return context.print_if_json(&plan).map(|()| Outcome::Done);
    }
    let plan = follow(plan, request, args.timeout, &names, context).await?;
    // The revisions have their new rules by now.
    let costs = power_cut_costs(&plan, &DataNames::load(&client).await, has_quorum);
    finish(&plan, sync == Some(true), &costs, context)
}

/// Older agents only have the route without `sync`.
async fn send(request: &ProtectSync, context: &Context) -> Result<ProtectionPlan, CliError> {
    Ok(match request.sync {
        Some(_) => context.client().protect_sync(request).await?,
        None => context.client().protect(&request.change).await?,
    })
}

/// Waits for the first copies, and with `--sync` for the state of each database.
async fn follow(
    mut plan: ProtectionPlan,
    mut request: ProtectSync,
    timeout: Duration,
    names: &DataNames,
    context: &Context,
) -> Result<ProtectionPlan, CliError> {
    let (deadline, mut stuck) = (Instant::now() + timeout, Duration::ZERO);
    let mut reported = BTreeSet::new();
    request.change.dry_run = true;
    let mut report = |line: String| {
        if reported.insert(line.clone()) {
            context.printer.say(&line);
        }
    };
    loop {
        for set in plan.sets.iter().filter(|set| !set.copies_on.is_empty()) {
            let data = set.data.iter().filter(|data| data.included == Some(true));
            let verb = if set.done { "copied" } else { "copying" };
            report(format!(
                "{verb} {} of {} to {}",
                show::quoted_list(data.map(|data| names.in_file(&data.name))),
                show::quoted_list(&set.apps),
                show::quoted_list(&set.copies_on)
            ));
        }
        let is_late = Instant::now() > deadline;
        match plan.sets.iter().find(|set| !set.done && set.problem.is_none()) {
            Some(set) if is_late => {
                return Err(CliError::user(format!(
                    "the settings are stored, but {} is not done yet",
                    show::quoted_list(&set.apps)
                ))
                .hint("run the command again to keep waiting, or check `muster doctor`"));
            }
            Some(_) => {}
            None if request.sync == Some(true)
                && !is_late
                && sync::is_worth_waiting(&plan, stuck) =>
            {
                sync::progress(&plan, stuck).for_each(&mut report);
                if !sync::is_catching_up(&plan) {
                    stuck += POLL_INTERVAL;
                }
            }
            None => return Ok(plan),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        plan = send(&request, context).await?;
    }
}

fn show_plan(plan: &ProtectionPlan, names: &DataNames, context: &Context) -> Result<(), CliError> {
    let row = |set: &ProtectedSet, data: &ProtectedData| {
        let size = data.size.map(|size| {
            format!("{}{}", if data.partial { "> " } else { "" }, show::decimal_bytes(size))
        });
        let copies = match data.included {
            None => "none: include or exclude it".to_owned(),
            Some(false) => "none: excluded".to_owned(),
            Some(true) if set.copies_on.is_empty() => "none".to_owned(),
            Some(true) => show::list(&set.copies_on),
        };
        vec![
            show::list(&set.apps),
            printer::line(names.in_file(&data.name)),
            show::or_dash(&set.host),
            show::or_dash(&size.unwrap_or_default()),
            copies,
        ]
    };
    let rows: Vec<_> =
        plan.sets.iter().flat_map(|set| set.data.iter().map(|data| row(set, data))).collect();
    if !context.json && !rows.is_empty() {
        let columns = ["VOLUME", "HOST", "SIZE"].map(Column::new);
        let columns =
            [&[Column::wrapping("APP")][..], &columns, &[Column::wrapping("STANDBY COPY")]]
                .concat();
        context.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
    }
    for disk in &plan.disks {
        let [needed, free] = [disk.needed, disk.free].map(show::decimal_bytes);
        context.printer.say(&format!(
            "host `{}` needs {needed} in `{}`, where {free} are free",
            disk.host, disk.mount
        ));
    }
    for Advice { message, hint } in plan
        .sets
        .iter()
        .filter_map(|set| explain(set, set.problem.as_ref().or(set.left_out.as_ref())))
        .chain(plan.notes.clone())
    {
        context.printer.warn(&format!("{message}; {}", hint.unwrap_or_default()));
    }
    Ok(())
}

fn describe_default(plan: &ProtectionPlan) -> String {
    let settings = match plan.copies {
        0 => "no standby copies, except for data with `x-standby`".to_owned(),
        n => format!(
            "a standby copy on {}, updated every {}, with {} failover",
            show::count(n as usize, "other host"),
            show::age(plan.every),
            if plan.auto { "automatic" } else { "manual" }
        ),
    };
    format!("{} default: {settings}", if plan.changed { "new" } else { "current" })
}

fn explain(set: &ProtectedSet, cause: Option<&Advice>) -> Option<Advice> {
    let Advice { message, hint } = cause?.clone();
    Some(Advice {
        message: format!("data of {} gets no copy: {message}", show::quoted_list(&set.apps)),
        hint,
    })
}

/// Returns a sentence for each set with a standby copy. Without a quorum, no failover is automatic.
fn power_cut_costs(plan: &ProtectionPlan, names: &DataNames, has_quorum: bool) -> Vec<String> {
    let describe = |set: &ProtectedSet| {
        let mounts = || set.data.iter().flat_map(|data| names.mounts_of(&data.name));
        let rules = mounts().find_map(|data| data.standby)?;
        let rules = StandbyRules { auto: rules.auto && has_quorum, ..rules };
        let is_in_set = |database: &&DatabaseSync| {
            mounts().any(|data| data.app == database.app && data.service == database.service)
        };
        let in_sync = plan.databases.iter().filter(|it| it.is_in_sync()).filter(is_in_set);
        let (apps, in_sync) = (Vec::from_iter(&set.apps), Vec::from_iter(in_sync));
        Some(power_cut::with_copy(&apps, &set.host, rules, &in_sync))
    };
    let copied = plan.sets.iter().filter(|set| set.done && !set.copies_on.is_empty());
    copied.filter_map(describe).collect()
}

fn finish(
    plan: &ProtectionPlan,
    needs_sync: bool,
    costs: &[String],
    context: &Context,
) -> CliResult {
    context.print_if_json(plan)?;
    let all = plan.sets.iter().flat_map(|set| {
        set.data.iter().map(|data| data.included == Some(true) && !set.copies_on.is_empty())
    });
    let n_copied = all.clone().filter(|is_copied| *is_copied).count();
    context.printer.say(&format!(
        "the settings are stored; {n_copied} of {} volumes and paths have a standby copy",
        all.count()
    ));
    let safe = plan.databases.iter().filter(|database| needs_sync && database.is_in_sync());
    safe.for_each(|database| context.printer.say(&database.to_string()));
    costs.iter().for_each(|cost| context.printer.say(cost));
    let problem = plan.sets.iter().find_map(|set| explain(set, set.problem.as_ref()));
    let mut errors =
        Vec::from_iter(problem.map(|Advice { message, hint }| {
            CliError::user(message).hint(hint.unwrap_or_default())
        }));
    if needs_sync {
        let failures = sync::failures(plan);
        if !failures.is_empty() && n_copied > 0 {
            context
                .printer
                .say("ordinary copies go on, with which a failover loses the latest writes");
        }
        errors.extend(failures);
    }
    if errors.is_empty() { Ok(Outcome::Done) } else { Err(CliError::all(errors)) }
}
