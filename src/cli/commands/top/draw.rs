//! Draws `muster top` on a screen of any size. Pure.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Cell, Paragraph, Row as Cells, Table, TableState};

use super::state::{Column, Host, Row, State};
use crate::ui::show;
use muster_model::Liveness;

/// Hosts use at most this fraction of the screen.
const HOSTS_FRACTION: u16 = 3;
/// Minimum width for bars next to the numbers of hosts.
const BARS_WIDTH_MIN: u16 = 60;
/// Maximum length of a bar.
const BAR_MAX: u16 = 40;
/// Minimum length of a bar next to a row. A usual terminal has no space for it.
const ROW_BAR_MIN: u16 = 20;
/// Width of the other columns of a host.
const HOST_TEXT_WIDTH: u16 = 62;

/// Draws the screen.
pub(super) fn render(frame: &mut Frame<'_>, state: &State) {
    let area = frame.area();
    let hosts = state.hosts();
    let most = (area.height / HOSTS_FRACTION).max(2);
    let n_hosts = u16::try_from(hosts.len() + 1).unwrap_or(u16::MAX).min(most);
    let parts = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(n_hosts),
        Constraint::Length(1),
        Constraint::Min(1),
        Constraint::Length(1),
    ]);
    let [title, top, _, table, foot] = parts.areas(area);
    let theme = Theme { coloured: state.coloured };
    frame.render_widget(Paragraph::new(theme.title(state)), title);
    theme.hosts(frame, top, &hosts);
    theme.rows(frame, table, state);
    frame.render_widget(Paragraph::new(theme.footer(state)), foot);
}

/// Style of the output.
struct Theme {
    coloured: bool,
}

impl Theme {
    fn style(&self, colour: Color) -> Style {
        if self.coloured { Style::new().fg(colour) } else { Style::new() }
    }

    fn title(&self, state: &State) -> Line<'static> {
        let [apps, services, ready, wanted] = state.totals();
        let (apps, services) = (show::count(apps, "app"), show::count(services, "service"));
        let colour = if ready < wanted { Color::Yellow } else { Color::Green };
        let mut spans = vec![
            Span::styled("muster top", Style::new().add_modifier(Modifier::BOLD)),
            Span::raw(format!("  {apps}, {services}, ")),
            Span::styled(format!("{ready} of {wanted} replicas ready"), self.style(colour)),
        ];
        let silent = state.silent_hosts();
        if !silent.is_empty() {
            let message = format!("  no response from {}", silent.join(", "));
            spans.push(Span::styled(message, self.style(Color::Red)));
        }
        Line::from(spans)
    }

    fn hosts(&self, frame: &mut Frame<'_>, area: Rect, hosts: &[Host]) {
        let longest = hosts.iter().map(|host| host.name.chars().count()).max().unwrap_or(0);
        let name = u16::try_from(longest.clamp(4, 20)).unwrap_or(20);
        let left = area.width.saturating_sub(HOST_TEXT_WIDTH + name);
        let bar = if area.width < BARS_WIDTH_MIN { 0 } else { (left / 2).min(BAR_MAX) };
        let mut head = vec!["HOST", "STATE", "REPLICAS", "CPU", "", "MEMORY", ""];
        let mut widths = vec![name, 8, 8, 16, bar, 19, bar];
        if bar < 4 {
            for column in [6, 4] {
                head.remove(column);
                widths.remove(column);
            }
        }
        let height = usize::from(area.height.saturating_sub(1));
        let hidden = hosts.len().saturating_sub(height);
        let shown = if hidden > 0 { height.saturating_sub(1) } else { height };
        let row = |host: &Host| {
            let (state, colour) = match host.liveness {
                Liveness::Alive => ("alive", Color::Green),
                Liveness::Suspect => ("suspect", Color::Yellow),
                Liveness::Dead => ("dead", Color::Red),
            };
            let (cpus, all) = host.cpus;
            let (memory, size) = host.memory;
            let parts = [fraction(cpus, all), fraction(memory as f64, size as f64)];
            let message = [
                format!("{:>5} of {all} CPUs", format!("{cpus:.2}")),
                format!("{:>7} of {}", show::bytes(memory), show::bytes(size)),
            ];
            let mut cells = vec![
                Cell::from(host.name.clone()),
                Cell::from(Span::styled(state, self.style(colour))),
                Cell::from(format!("{:>8}", host.replicas)),
            ];
            for (message, part) in message.into_iter().zip(parts) {
                cells.push(Cell::from(message));
                if bar >= 4 {
                    cells.push(Cell::from(self.bar(part, bar)));
                }
            }
            Cells::new(cells)
        };
        let mut rows: Vec<Cells<'_>> = hosts.iter().take(shown).map(row).collect();
        if hidden > 0 {
            let message = format!("{} more", hosts.len() - shown);
            rows.push(Cells::new([Cell::from(message)]));
        }
        let header = Cells::new(head).style(Style::new().add_modifier(Modifier::BOLD));
        let table = Table::new(rows, widths.into_iter().map(Constraint::Length));
        frame.render_widget(table.header(header).column_spacing(2), area);
    }

    /// Returns a bar such as `████░░░░`.
    fn bar(&self, part: f64, width: u16) -> Line<'static> {
        let colour = match part {
            part if part >= 0.9 => Color::Red,
            part if part >= 0.7 => Color::Yellow,
            _ => Color::Green,
        };
        self.bar_of(part, width, self.style(colour))
    }

    fn bar_of(&self, part: f64, width: u16, style: Style) -> Line<'static> {
        let full = (part.clamp(0.0, 1.0) * f64::from(width)).round() as usize;
        let rest = usize::from(width).saturating_sub(full);
        Line::from(vec![
            Span::styled("█".repeat(full), style),
            Span::styled("░".repeat(rest), self.style(Color::DarkGray)),
        ])
    }

    fn rows(&self, frame: &mut Frame<'_>, area: Rect, state: &State) {
        let rows = state.rows();
        if rows.is_empty() {
            let message = match state.filter.is_empty() {
                true if state.open.is_some() => "no measurements of its replicas yet",
                true => "no apps; start one with `muster up`",
                false => "no match",
            };
            return frame.render_widget(Paragraph::new(message), area);
        }
        // For replicas, this column contains the host.
        let longest = |field: fn(&Row) -> &str| {
            let longest = rows.iter().map(|row| field(row).chars().count()).max();
            u16::try_from(longest.unwrap_or(0)).unwrap_or(u16::MAX)
        };
        let place_width = longest(|row| &row.placement).clamp(7, 20);
        let memory = if state.open.is_some() { 17 } else { 8 };
        let spacing = if area.width < 100 { 1 } else { 3 };
        let numbers: u16 = [place_width, 8, memory, 8, 9, 9, 6 * spacing].iter().sum();
        let most = area.width.saturating_sub(numbers);
        let name = longest(|row| &row.name).max(12).min(most.max(8));
        let mut widths = vec![name, place_width, 8, memory, 8, 9, 9];
        let left = most.saturating_sub(name + spacing);
        let bar = if left < ROW_BAR_MIN { 0 } else { left.min(BAR_MAX) };
        widths.push(bar);
        let amount = |row: &Row| row.sort_value(state.sort);
        let largest = rows.iter().map(amount).fold(0.0, f64::max);
        let mut position = TableState::new().with_selected(Some(state.position(&rows)));
        let cells = rows.iter().map(|row| {
            let bar = self.bar_of(fraction(amount(row), largest), bar, self.style(Color::Cyan));
            Cells::new(self.row(row).into_iter().chain([Cell::from(bar)]))
        });
        let table = Table::new(cells, widths.into_iter().map(Constraint::Length))
            .header(self.header(state))
            .column_spacing(spacing)
            .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED));
        frame.render_stateful_widget(table, area, &mut position);
    }

    fn header(&self, state: &State) -> Cells<'static> {
        Cells::new(Column::ALL.map(|column| {
            let message = heading(column, state.open.is_some());
            let is_sorted = column == state.sort;
            let arrow = if state.reversed == column.is_name() { '▼' } else { '▲' };
            let message = if is_sorted { format!("{message}{arrow}") } else { message.to_owned() };
            let style = Style::new().add_modifier(Modifier::BOLD);
            let style = if is_sorted { style.patch(self.style(Color::Cyan)) } else { style };
            let line = Line::styled(message, style);
            Cell::from(if column.is_name() { line } else { line.right_aligned() })
        }))
    }

    fn row(&self, row: &Row) -> [Cell<'static>; 7] {
        let rate = |bytes: f64| format!("{}/s", show::decimal_bytes(bytes.max(0.0) as u64));
        let memory = match row.memory_limit {
            Some(limit) => format!("{} / {}", show::bytes(row.memory), show::bytes(limit)),
            None => show::bytes(row.memory),
        };
        let connections = match row.memory_limit {
            Some(_) => format!("{}", row.connections),
            None => format!("{:.1}", row.connections),
        };
        let place_style = if row.is_degraded { self.style(Color::Yellow) } else { Style::new() };
        let right = |message: String| Cell::from(Line::from(message).right_aligned());
        [
            Cell::from(row.name.clone()),
            Cell::from(Line::styled(row.placement.clone(), place_style)),
            right(row.cpus.map_or_else(|| "-".to_owned(), |cpus| format!("{:.1}%", cpus * 100.0))),
            right(memory),
            right(connections),
            right(rate(row.received)),
            right(rate(row.sent)),
        ]
    }

    fn footer(&self, state: &State) -> Line<'static> {
        if let Some(why) = &state.error {
            let message = format!("data is out of date: {why}");
            return Line::styled(message, self.style(Color::Red));
        }
        if state.typing {
            return Line::from(format!("filter: {}_   Enter apply, Esc clear", state.filter));
        }
        let back = match (&state.filter, &state.open) {
            (filter, _) if !filter.is_empty() => format!("Esc clear filter `{filter}`"),
            (_, Some((_, service))) => format!("replicas of {service}, Esc back"),
            (_, None) => "Enter replicas".to_owned(),
        };
        let keys = format!("q quit  ↑↓ select  ←→ sort  r reverse  / filter  {back}");
        Line::styled(keys, self.style(Color::DarkGray))
    }
}

fn heading(column: Column, of_replicas: bool) -> &'static str {
    match (column, of_replicas) {
        (Column::Name, false) => "SERVICE",
        (Column::Name, true) => "REPLICA",
        (Column::Placement, false) => "READY",
        (Column::Placement, true) => "HOST",
        (Column::Cpu, _) => "CPU",
        (Column::Memory, _) => "MEMORY",
        (Column::Connections, false) => "CONN/S",
        (Column::Connections, true) => "CONNS",
        (Column::Received, _) => "IN",
        (Column::Sent, _) => "OUT",
    }
}

/// Returns the used fraction.
fn fraction(taken: f64, all: f64) -> f64 {
    if all > 0.0 { taken / all } else { 0.0 }
}
