//! A job queue whose workers are often away, so that a backlog builds up.

use resp::Value;

use super::{Application, Scene, Setup, Stage, has_effect, number_of, text, value};
use crate::clients::dice::Dice;
use crate::features::Feature;
use crate::judges::Violation;
use crate::judges::promises::jobs::Jobs;

const JOB_BYTES: usize = 1_100;

/// The jobs in one push or pop.
const BATCH_COUNT: usize = 3;

/// The backlog at which the producers rest.
const LENGTH_MAX: i64 = 90;

/// A pop that also uses a key of another slot. Its words must have no spaces.
const CROSSING_POP: &str = "EVAL return(redis.call('lpop',KEYS[1],ARGV[1]+redis.call('del',KEYS[2]))) 2 jobs:queue jobs:lock";

#[derive(Default)]
pub(super) struct Queue {
    judge: Jobs,
    crosses: bool,
    has_workers: bool,
    job_count: u64,
    /// The jobs of the open request. It is a pop if there are none.
    pushed: Vec<u64>,
    length: i64,
    is_drained: bool,
}

impl Queue {
    pub(super) fn new(setup: &Setup) -> Queue {
        Queue {
            crosses: setup.features.has(Feature::Loans),
            has_workers: true,
            ..Queue::default()
        }
    }
}

impl Application for Queue {
    fn request(&mut self, scene: &Scene, dice: &mut Dice) -> Vec<String> {
        self.has_workers ^= dice.percent(2);
        self.pushed.clear();
        let pop = match scene.stage {
            Stage::Draining if !self.is_drained => "LPOP jobs:queue",
            Stage::Working if self.has_workers && dice.percent(65) => {
                match self.crosses && dice.percent(30) {
                    true => CROSSING_POP,
                    false => "LPOP jobs:queue",
                }
            }
            Stage::Working if self.length < LENGTH_MAX => {
                self.pushed.extend((self.job_count..).take(BATCH_COUNT));
                self.job_count += BATCH_COUNT as u64;
                let jobs = Vec::from_iter(self.pushed.iter().map(|it| value(*it, JOB_BYTES)));
                return vec![format!("RPUSH jobs:queue {}", jobs.join(" "))];
            }
            _ => return Vec::new(),
        };
        vec![format!("{pop} {BATCH_COUNT}")]
    }

    fn hear(
        &mut self,
        scene: &Scene,
        replies: Option<&[Value]>,
    ) -> Result<Option<Feature>, Violation> {
        let reply = replies.and_then(|it| it.first());
        match has_effect(reply) {
            Some(false) => {}
            effect if !self.pushed.is_empty() => {
                self.length = reply.and_then(Value::as_integer).unwrap_or(self.length);
                for job in &self.pushed {
                    self.judge.note_push(*job, effect.map(|_| scene.sent_us));
                }
            }
            None => self.judge.note_unanswered_pop(BATCH_COUNT),
            Some(true) => {
                let jobs = reply.and_then(Value::as_slice).unwrap_or_default();
                self.length -= BATCH_COUNT as i64;
                for job in jobs {
                    self.judge.take(
                        number_of(&text(job), JOB_BYTES)?,
                        scene.sent_us,
                        scene.losses,
                    )?;
                }
                if jobs.is_empty() {
                    self.is_drained = scene.stage == Stage::Draining;
                    self.judge.finish(scene.losses)?;
                }
            }
        }
        Ok(None)
    }

    fn missing(&self, stage: Stage) -> Option<String> {
        (stage == Stage::Draining && !self.is_drained)
            .then(|| "the workers cannot drain their queue".to_owned())
    }
}
