//! Prints the shards and their moves for a terminal, as JSON, and for the status page.

use serde_json::{Value, json};
use shards::{Move, SLOT_COUNT, ShardId, SlotRange, SlotSet, Standing};

use super::problems::counted;
use super::{LoanReport, ShardInfo, ShardTable};
use crate::status::page::{escape, link};
use crate::status::text::{duration_text, size_text};
use crate::status::totals::Vitals;
use crate::status::{Status, fit, grouped, memory};

const COLUMNS: [&str; 7] = ["Shard", "Leader", "State", "Nodes", "Slots", "Keys", "Data"];

/// The columns that only the page has.
const LOAD_COLUMNS: [&str; 2] = ["Clients", "Commands/s"];

/// The most rows of the table on a screen.
const SCREEN_ROWS: usize = 8;

/// The number of colours in `page.css`. Further shards repeat them.
const COLOUR_COUNT: u32 = 8;

/// The least range that has room for its shard's number in the band of a narrow page.
const LABELLED_SLOTS_MIN: u16 = 900;

impl Status {
    /// Returns the lines above the table of the nodes. An unsharded cluster has none.
    pub(in crate::status) fn shards_text(&self, width: usize) -> String {
        let Some(table) = self.shard_table() else {
            return String::new();
        };
        let mut rows = vec![COLUMNS.map(str::to_uppercase).to_vec()];
        rows.extend(self.shard_lines(table).map(|shard| cells(&shard).to_vec()));
        let notes = table.notes().into_iter();
        let notes: String = notes.map(|it| fit::wrapped(&it, width, 2) + "\n").collect();
        let table = fit::table(rows, width);
        format!("{table}{notes}\nNodes{}:\n", self.of_shard())
    }

    /// Returns the first shards and one line about the moves, for a screen. The problems name each shard with a fault.
    pub(in crate::status) fn shards_screen(&self, width: usize) -> Option<String> {
        let table = self.shard_table()?;
        let (shown_count, more) = match table.shards.len() {
            count @ ..=SCREEN_ROWS => (count, String::new()),
            count => (
                SCREEN_ROWS - 1,
                format!("and {} more shards\n", count + 1 - SCREEN_ROWS),
            ),
        };
        let mut rows = vec![COLUMNS.map(str::to_uppercase).to_vec()];
        let shown = self.shard_lines(table).take(shown_count);
        rows.extend(shown.map(|shard| cells(&shard).to_vec()));
        let note = match table.moves.len() {
            count @ 2.. => format!("{count} ranges of slots are moving"),
            _ => table.notes().concat(),
        };
        Some(fit::table(rows, width) + &more + &fit::wrapped(&note, width, 2))
    }

    /// Returns the field `sharding`, which an unsharded cluster lacks.
    pub(in crate::status) fn shards_json(&self) -> Option<Value> {
        let (membership, table) = (self.membership(), self.shard_table());
        let waiting = Vec::from_iter(self.waiting_shards());
        if membership.is_none() && waiting.is_empty() {
            return None;
        }
        let shards = table.iter().flat_map(|table| self.shard_lines(table));
        let moves = table.iter().flat_map(|table| table.moves.values());
        let prefixes = self.loan_prefixes();
        let prefixes = prefixes.map(|(keys, percent)| json!({"keys": keys, "percent": percent}));
        Some(json!({
            "shard": membership.and_then(|it| it.number).map(|number| number.0),
            "standing": membership.map_or(Standing::Unsharded, |it| it.standing).name(),
            "balanced": table.is_some_and(ShardTable::is_balanced),
            "resting": table.is_some_and(ShardTable::is_resting),
            "shards": shards.map(|it| shard_json(&it)).collect::<Value>(),
            "moves": moves.map(move_json).collect::<Value>(),
            "lacking_slots": table.map_or(json!([]), |table| ranges_json(&table.lacking())),
            "waiting": waiting,
            "loan_prefixes": prefixes.collect::<Value>(),
        }))
    }

    /// Returns the section of the page. An unsharded cluster has none.
    pub(in crate::status) fn shards_html(&self) -> String {
        let Some(table) = self.shard_table() else {
            return String::new();
        };
        let head = COLUMNS.iter().chain(&LOAD_COLUMNS);
        let head: String = head
            .map(|name| format!("<th scope=\"col\">{name}</th>"))
            .collect();
        let rows: String = self.shard_lines(table).map(|it| row_html(&it)).collect();
        let notes = table.notes().into_iter();
        let notes: String = notes.map(|it| format!("<p>{}</p>", escape(&it))).collect();
        format!(
            "<section id=\"shards\"><h2>Shards</h2>{band}<table><thead><tr>{head}</tr></thead>\
             <tbody>{rows}</tbody></table>{notes}</section>\n",
            band = band(table),
        )
    }

    /// Returns the lines of the table. That of this shard gets its vitals from the rows.
    pub(super) fn shard_lines(&self, table: &ShardTable) -> impl Iterator<Item = ShardInfo> {
        let own = self.membership().and_then(|it| it.number);
        table.shards.values().cloned().map(move |mut shard| {
            if Some(shard.number) == own {
                shard.vitals = Some(Vitals::of(self));
            }
            shard
        })
    }
}

impl ShardTable {
    /// Returns a line for each move, or one that says why there is none.
    pub(super) fn notes(&self) -> Vec<String> {
        if let Some(pair) = self.uneven_pair()
            && self.is_resting()
        {
            return vec![uneven_text(pair)];
        }
        let line = match self.moves.is_empty() {
            false => return self.moves.values().map(move_text).collect(),
            true if !self.is_current() => "the state of the shards is unknown without a leader",
            true if self.is_balanced() => "the shards are balanced",
            true if self.shards.values().any(ShardInfo::is_down) => {
                "no move begins while a shard is silent or pending"
            }
            true => "the shards are not balanced yet, and no slots move at the moment",
        };
        vec![line.to_owned()]
    }
}

/// Describes resting shards that are not balanced. The argument is from [`shards::uneven_pair`].
pub fn uneven_text(pair: [(ShardId, u64); 2]) -> String {
    let [(small, least), (large, most)] = pair.map(|(number, bytes)| (number, size_text(bytes)));
    let databases = match large {
        ShardId::FIRST => "its databases 1 to 15 cannot move, ",
        _ => "",
    };
    format!(
        "the slots rest, but shard {large} holds {most} and shard {small} only {least}: {databases}a few slots hold \
         most keys, or a shard lacks room"
    )
}

fn cells(shard: &ShardInfo) -> [String; COLUMNS.len()] {
    let state = match shard.figures {
        _ if shard.is_silent() => format!("silent for {}", duration_text(shard.silent_seconds())),
        None => "not heard".to_owned(),
        Some(_) if shard.is_full() => format!("{}, full", shard.status.name()),
        Some(_) if shard.hindrance().is_some() => format!("{}, not writable", shard.status.name()),
        Some(_) => shard.status.name().to_owned(),
    };
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    [
        shard.number.to_string(),
        or_dash(Some(shard.leader.clone()).filter(|it| !it.is_empty())),
        state,
        match shard.nodes_down.len() as u64 {
            0 => shard.node_count.to_string(),
            down => format!(
                "{} of {}",
                shard.node_count.saturating_sub(down),
                shard.node_count
            ),
        },
        grouped(shard.slots.count().into()),
        or_dash(shard.figures.map(|it| grouped(it.key_count))),
        or_dash(shard.figures.map(|it| size_text(it.bytes))),
    ]
}

fn move_text(it: &Move) -> String {
    let stage = match it.has_departed {
        true => "handing over",
        false => "copying",
    };
    format!(
        "moving {} ({}) from shard {} to shard {}: {stage}",
        counted(it.range.count()),
        it.range,
        it.from,
        it.to
    )
}

fn shard_json(shard: &ShardInfo) -> Value {
    json!({
        "shard": shard.number.0,
        "status": shard.status.name(),
        "silent": shard.is_silent(),
        "leader": Some(&shard.leader).filter(|it| !it.is_empty()),
        "nodes": shard.node_count,
        "nodes_down": shard.nodes_down,
        "slots": shard.slots.count(),
        "ranges": ranges_json(&shard.slots),
        "keys": shard.figures.map(|it| it.key_count),
        "data_bytes": shard.figures.map(|it| it.bytes),
        "full": shard.is_full(),
        "page": shard.vitals.as_ref().and_then(|it| Some(format!("{}://{}/", it.has_page_tls.map_or("http", |_| "https"), it.page.as_ref()?))),
        "hindrance": shard.hindrance(),
        "clients": shard.current_vitals().and_then(|it| it.client_count),
        "commands_per_second": shard.current_vitals().and_then(|it| it.command_rate),
        "loans": shard.current_vitals().and_then(|it| it.loans).map(LoanReport::to_json),
        "memory": shard.current_vitals().and_then(|it| it.accounts.as_ref()).map(memory::to_json),
        "old_users": shard.has_old_users(),
        "feature_level": shard.figures.map(|it| it.level),
        "clock_off_ms": shard.figures.map(|it| it.clock_off_ms),
        "nodes_without_direct_port": shard.without_direct,
    })
}

fn move_json(it: &Move) -> Value {
    json!({
        "from": it.from.0,
        "to": it.to.0,
        "range": [it.range.first(), it.range.last()],
        "state": if it.has_departed { "departed" } else { "copying" },
    })
}

fn ranges_json(slots: &SlotSet) -> Value {
    let ranges = slots.ranges().iter();
    ranges.map(|it| json!([it.first(), it.last()])).collect()
}

fn row_html(shard: &ShardInfo) -> String {
    let mut cells = cells(shard).map(|cell| escape(&cell));
    cells[0] = format!("<i class=\"{}\"></i>{}", colour(shard.number), cells[0]);
    cells[1] = link(
        shard.vitals.as_ref().and_then(|it| it.page.as_ref()),
        &cells[1],
    );
    let load = shard
        .current_vitals()
        .map_or([None; 2], |it| [it.client_count, it.command_rate]);
    let cells = cells
        .into_iter()
        .chain(load.map(|it| it.map_or("-".to_owned(), grouped)));
    let cells = COLUMNS.iter().chain(&LOAD_COLUMNS).zip(cells);
    let cells = cells.map(|(name, cell)| format!("<td data-label=\"{name}\">{cell}</td>"));
    let tone = match shard {
        _ if shard.is_down() => "alarm",
        _ if shard.hindrance().is_some() => "warning",
        _ if shard.is_full() || shard.has_old_users() || !shard.nodes_down.is_empty() => "warning",
        _ => "",
    };
    format!("<tr class=\"{tone}\">{}</tr>", cells.collect::<String>())
}

/// Draws all slots from left to right, in the colours of their shards. The bottom of a moving
/// range has the colour of its target. The page's policy forbids inline styles, so this is SVG.
fn band(table: &ShardTable) -> String {
    let mut shapes = String::new();
    for shard in table.shards.values() {
        let (number, is_down) = (shard.number, shard.is_down());
        let class = colour(number) + if is_down { " down" } else { "" };
        for range in shard.slots.ranges() {
            let title = format!("slots {range}: shard {number}");
            shapes += &rectangle(*range, &class, 0, &title);
        }
    }
    for it in table.moves.values() {
        shapes += &rectangle(it.range, &(colour(it.to) + " moving"), 70, &move_text(it));
        // The label must stay within the page.
        let margin = LABELLED_SLOTS_MIN;
        let x = percent(middle(it.range).clamp(margin, SLOT_COUNT - margin));
        let (from, to) = (it.from, it.to);
        shapes += &format!("<text class=\"move\" x=\"{x}\" y=\"-10\">{from} → {to}</text>");
    }
    for shard in table.shards.values() {
        let ranges = shard.slots.ranges().iter();
        for range in ranges.filter(|range| range.count() >= LABELLED_SLOTS_MIN) {
            let x = percent(middle(*range));
            let class = if shard.is_down() { "down" } else { "" };
            let number = shard.number;
            shapes += &format!("<text class=\"{class}\" x=\"{x}\" y=\"50%\">{number}</text>");
        }
    }
    format!(
        "<svg role=\"img\" aria-label=\"The slots of each shard\">{shapes}</svg>\
         <p class=\"axis\"><span>slot 0</span> <span>{}</span></p>",
        SLOT_COUNT - 1
    )
}

fn rectangle(range: SlotRange, class: &str, top_percent: u8, title: &str) -> String {
    format!(
        "<rect class=\"{class}\" x=\"{}\" width=\"{}\" y=\"{top_percent}%\" height=\"{}%\">\
         <title>{title}</title></rect>",
        percent(range.first()),
        percent(range.count()),
        100 - top_percent,
    )
}

fn middle(range: SlotRange) -> u16 {
    range.first() + range.count() / 2
}

fn percent(slot_count: u16) -> String {
    let share = f64::from(slot_count) / f64::from(SLOT_COUNT);
    format!("{:.3}%", share * 100.0)
}

fn colour(number: ShardId) -> String {
    format!("c{}", number.0 % COLOUR_COUNT)
}
