//! The applications of a deployment. Each sends one pipeline at a time to a node of its region, and judges the replies.

mod feed;
mod queue;
mod records;

use resp::Value;

use self::feed::FeedReader;
use self::queue::Queue;
use self::records::Records;
use super::setup::Setup;
use super::{Deployment, Place, Region};
use crate::clients::dice::Dice;
use crate::features::Feature;
use crate::judges::Violation;
use crate::judges::promises::Losses;
use crate::report::TraceKind;
use crate::tape::{Site, SiteKind};
use crate::world::shards::Cluster;
use crate::world::shards::clients::{Answer, Role};

/// The commands that the applications need before they start.
pub(super) const DEFINITIONS: [(Feature, &str); 3] = [
    // A search needs a pattern that begins with the prefix of its index.
    (
        Feature::Users,
        "ACL SETUSER app on >secret ~*:* ~hash:* &news &news* +@all",
    ),
    (
        Feature::Feeds,
        "QUORATE FEED CREATE feed:changes MATCH text:* MAXLEN 150",
    ),
    (
        Feature::Indexes,
        "FT.CREATE documents PREFIX 1 hash: SCHEMA name TAG",
    ),
];

/// The login, and a read that its user may not make.
const LOGIN: [&str; 2] = ["AUTH app secret", "GET forbidden"];

const TIMEOUT_US: u64 = 8_000_000;

/// The most characters of a request or a reply in the trace.
const SHOWN_CHARS: usize = 24;

/// The part of a run, as the applications see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Stopped,
    Working,
    /// Only the workers run, until their queue is empty.
    Draining,
    /// Each key is read, and then written.
    Checking,
    /// The feed is read to its end.
    Closing,
}

trait Application {
    /// Returns the next pipeline, which may be empty.
    fn request(&mut self, scene: &Scene, dice: &mut Dice) -> Vec<String>;

    /// Judges the replies to that pipeline, or `None` if they are lost. Returns a feature that they show at work.
    fn hear(
        &mut self,
        scene: &Scene,
        replies: Option<&[Value]>,
    ) -> Result<Option<Feature>, Violation>;

    /// Describes the work of this stage that is not done yet.
    fn missing(&self, stage: Stage) -> Option<String>;
}

/// The circumstances of a pipeline.
#[derive(Clone, Copy)]
struct Scene {
    stage: Stage,
    sent_us: u64,
    losses: Losses,
}

pub(super) struct Applications {
    pub(super) stage: Stage,
    /// The region to which the operator sends the clients.
    pub(super) region: Region,
    instances: Vec<Instance>,
}

/// A running application.
struct Instance {
    application: Box<dyn Application>,
    client: usize,
    gap_us: u64,
    next_us: u64,
    open: Option<Pipeline>,
    last_error: String,
}

struct Pipeline {
    place: Place,
    scene: Scene,
    commands: Vec<String>,
    logs_in: bool,
}

impl Applications {
    pub(super) fn new(setup: &Setup, cluster: &mut Cluster) -> Applications {
        let mut all: Vec<(Box<dyn Application>, u64)> = vec![
            (Box::new(Records::of_all_types(setup, "a")), 100_000),
            (Box::new(Records::of_all_types(setup, "b")), 300_000),
            (Box::new(Records::of_sessions(setup)), 120_000),
            (Box::new(Queue::new(setup)), 200_000),
        ];
        if setup.features.has(Feature::Feeds) {
            all.push((Box::<FeedReader>::default(), 200_000));
        }
        if setup.has_only_sidecars || setup.is_hurried {
            all.clear();
        }
        let instance = |(application, gap_us)| Instance {
            application,
            client: cluster.add_client(Role::Application),
            gap_us,
            next_us: 0,
            open: None,
            last_error: String::new(),
        };
        Applications {
            stage: Stage::Stopped,
            region: if setup.features.has(Feature::Regions) {
                "east"
            } else {
                ""
            },
            instances: all.into_iter().map(instance).collect(),
        }
    }

    /// Describes the work of the present stage that is not done yet.
    pub(super) fn missing(&self) -> Option<String> {
        self.instances.iter().find_map(|it| {
            let work = it.application.missing(self.stage)?;
            Some(format!("{work}; the last error was: {}", it.last_error))
        })
    }
}

impl Deployment<'_> {
    pub(super) fn run_applications(&mut self) {
        for number in 0..self.applications.instances.len() {
            let instance = &mut self.applications.instances[number];
            let is_idle = self.cluster.clients[instance.client].is_idle();
            if let Some(pipeline) = instance.open.take_if(|_| is_idle) {
                self.end_pipeline(number, &pipeline);
            } else if is_idle
                && instance.next_us <= self.cluster.now_us
                && self.applications.stage != Stage::Stopped
            {
                self.begin_pipeline(number);
            }
        }
    }

    fn begin_pipeline(&mut self, number: usize) {
        let scene = Scene {
            stage: self.applications.stage,
            sent_us: self.now_us(),
            losses: self.watch.losses,
        };
        let choice = self
            .cluster
            .tape
            .below(Site::new(SiteKind::ClientChoice, number), u64::MAX);
        let mut dice = Dice::new(choice ^ scene.sent_us);
        let places = self.machines_in(self.applications.region);
        let instance = &mut self.applications.instances[number];
        let gap_us = instance.gap_us / if scene.stage == Stage::Working { 1 } else { 4 };
        instance.next_us = scene.sent_us + dice.below(2 * gap_us);
        if places.is_empty() || (choice == 0 && scene.stage == Stage::Working) {
            return;
        }
        let mut commands = instance.application.request(&scene, &mut dice);
        if commands.is_empty() {
            return;
        }
        let (cluster, client) = (&mut self.cluster, instance.client);
        let known = cluster.clients[client]
            .connection
            .as_ref()
            .map(|it| it.place);
        let place = cluster.route(client, known, &places, &mut dice);
        let logs_in = self.setup.features.has(Feature::Users) && known != Some(place);
        if logs_in {
            commands.splice(..0, LOGIN.map(String::from));
        }
        cluster.begin_pipeline(client, place, &commands, TIMEOUT_US);
        cluster.report.operations += 1;
        instance.open = Some(Pipeline {
            place,
            scene,
            commands,
            logs_in,
        });
    }

    fn end_pipeline(&mut self, number: usize, pipeline: &Pipeline) {
        let client = self.applications.instances[number].client;
        let mut replies = match self.cluster.clients[client].take_answer() {
            Answer::Unsent => return,
            Answer::Lost => None,
            Answer::Replies(replies) => Some(replies),
        };
        self.cluster.show(|| TraceKind::Client {
            client,
            node: pipeline.place.lane(),
            text: pipeline.text(replies.as_deref()),
        });
        let mut error = replies.is_none().then(|| "no reply".to_owned());
        if let Some(replies) = replies.as_mut().filter(|_| pipeline.logs_in) {
            let (login, forbidden) = (replies.remove(0), replies.remove(0));
            error = error_text(&login);
            if login.is_ok() && forbidden.as_error().is_none() {
                self.fail(
                    "users",
                    format!("a key outside the user's rights gives {forbidden:?}"),
                );
            }
        }
        match error.or_else(|| replies.iter().flatten().find_map(error_text)) {
            Some(error) => {
                self.applications.instances[number].last_error = error;
                self.cluster.close(client);
            }
            None => self.note_service(
                pipeline.place,
                pipeline.commands.iter().all(|it| it.starts_with("GET ")),
            ),
        }
        let scene = Scene {
            losses: self.watch.losses,
            ..pipeline.scene
        };
        match self.applications.instances[number]
            .application
            .hear(&scene, replies.as_deref())
        {
            Ok(Some(feature)) => self.work.note(feature, self.cluster.now_us),
            Ok(None) => {}
            Err(violation) => self.cluster.fail(violation),
        }
    }
}

impl Pipeline {
    fn text(&self, replies: Option<&[Value]>) -> String {
        let commands = Vec::from_iter(self.commands.iter().map(|it| format!("{it:.SHOWN_CHARS$}")));
        format!(
            "{} = {}",
            commands.join("; "),
            replies.map_or("lost".to_owned(), summary)
        )
    }
}

fn summary(replies: &[Value]) -> String {
    let texts = replies.iter().map(|reply| match reply {
        Value::Array(replies) => summary(replies),
        Value::Simple(_) | Value::Bulk(_) => format!("{:.SHOWN_CHARS$}", text(reply)),
        _ => error_text(reply).unwrap_or_else(|| format!("{reply:?}")),
    });
    format!("[{}]", Vec::from_iter(texts).join(", "))
}

fn text(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}

pub(super) fn error_text(reply: &Value) -> Option<String> {
    Some(String::from_utf8_lossy(reply.as_error()?).into_owned())
}

/// Returns true if a write has taken effect, false if it has not, and `None` if its client cannot know.
fn has_effect(reply: Option<&Value>) -> Option<bool> {
    match reply?.as_error() {
        Some(error) if error.starts_with(b"UNCERTAIN") => None,
        error => Some(error.is_none()),
    }
}

/// Returns a value that begins with its number, and does not compress.
fn value(number: u64, bytes: usize) -> String {
    let (mut dice, mut value) = (Dice::new(number), format!("{number}-"));
    while value.len() < bytes {
        let letters = dice.below(u64::MAX).to_le_bytes();
        value.extend(letters.map(|it| char::from(b'a' + it % 26)));
    }
    value
}

/// Returns the number of a [`value`].
fn number_of(text: &str, bytes: usize) -> Result<u64, Violation> {
    let number = text.split_once('-').and_then(|it| it.0.parse().ok());
    number
        .filter(|it| value(*it, bytes) == text)
        .ok_or_else(|| Violation {
            property: "values",
            detail: format!("a client reads {text:?}, which nobody has written"),
        })
}
