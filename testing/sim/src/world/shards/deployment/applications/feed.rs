//! A reader of the change feed, which goes on from its last id wherever it is sent.

use procedures::admin::text as field;
use resp::Value;

use super::{Application, Scene, Stage, text};
use crate::clients::dice::Dice;
use crate::features::Feature;
use crate::judges::Violation;
use crate::judges::promises::feed::{self, Change};

#[derive(Default)]
pub(super) struct FeedReader {
    read: Vec<Change>,
    is_done: bool,
}

impl Application for FeedReader {
    fn request(&mut self, scene: &Scene, dice: &mut Dice) -> Vec<String> {
        if scene.sent_us <= scene.losses.shard_us {
            // The feed itself may be lost, and the manual then has its reader start over.
            self.read.clear();
        }
        let last = self.read.last().map_or("0", |it| &it.id);
        let mut commands = vec![format!("XREAD STREAMS feed:changes {last}")];
        if scene.stage == Stage::Closing || dice.percent(5) {
            commands.insert(0, "XRANGE feed:changes - + COUNT 1000".to_owned());
        }
        commands
    }

    fn hear(
        &mut self,
        scene: &Scene,
        replies: Option<&[Value]>,
    ) -> Result<Option<Feature>, Violation> {
        let Some([whole @ .., news]) =
            replies.filter(|all| all.iter().all(|it| it.as_error().is_none()))
        else {
            return Ok(None);
        };
        let stream = news
            .as_slice()
            .and_then(|it| it.first()?.as_slice()?.last());
        let news = stream.map(changes).unwrap_or_default();
        self.read.extend_from_slice(&news);
        if let ([whole], true) = (whole, scene.losses.spare(scene.sent_us)) {
            // Between the two reads, the feed may have trimmed entries that the reader was about to get.
            if news.is_empty() {
                feed::check(&self.read, &changes(whole))?;
                self.is_done = scene.stage == Stage::Closing;
            }
        }
        Ok((!news.is_empty()).then_some(Feature::Feeds))
    }

    fn missing(&self, stage: Stage) -> Option<String> {
        (stage == Stage::Closing && !self.is_done)
            .then(|| "the reader cannot reach the end of the feed".to_owned())
    }
}

fn changes(entries: &Value) -> Vec<Change> {
    let change = |entry: &Value| {
        let [id, fields] = entry.as_slice()? else {
            return None;
        };
        Some(Change {
            id: text(id),
            key: field(fields, "key")?,
            event: field(fields, "event")?,
        })
    };
    let entries = entries.as_slice().unwrap_or_default().iter();
    entries
        .map(|it| change(it).expect("an entry of a feed"))
        .collect()
}
