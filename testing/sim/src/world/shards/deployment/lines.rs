//! Connections to the ordinary ports. Each carries one pipeline at a time.

use std::collections::BTreeMap;

use raft::NodeId;
use resp::{ReplyBuffer, Value, encode_request};

use crate::clients::Action;
use crate::world::shards::Cluster;
use crate::world::shards::group::{Outside, Place};

/// The open connections, by the numbers that their owners have chosen.
#[derive(Default)]
pub(super) struct Lines(BTreeMap<usize, Line>);

struct Line {
    place: Place,
    is_up: bool,
    is_broken: bool,
    unsent: Vec<u8>,
    buffer: ReplyBuffer,
    replies: Vec<Value>,
    awaited_count: usize,
}

/// The end of a pipeline.
pub(super) enum Answer {
    Replies(Vec<Value>),
    /// No connection was made.
    Unsent,
    /// The pipeline has left, but replies are missing.
    Lost,
}

impl Lines {
    /// Sends commands whose words are parted by spaces. Connects first, unless the line leads to that place.
    pub(super) fn send(
        &mut self,
        cluster: &mut Cluster,
        number: usize,
        place: Place,
        commands: &[String],
    ) {
        if self.place(number) != Some(place) {
            self.close(cluster, number);
        }
        let line = self.0.entry(number).or_insert_with(|| {
            let (client, node) = (client(number), NodeId(place.node as u64 + 1));
            cluster.carry_out(place, Action::Connect { client, node });
            Line {
                place,
                is_up: false,
                is_broken: false,
                unsent: Vec::new(),
                buffer: ReplyBuffer::new(),
                replies: Vec::new(),
                awaited_count: 0,
            }
        });
        for command in commands {
            encode_request(&mut line.unsent, &Vec::from_iter(command.split(' ')));
        }
        line.awaited_count = commands.len();
        line.flush(cluster, number);
    }

    /// Takes in all that has arrived.
    pub(super) fn poll(&mut self, cluster: &mut Cluster) {
        for arrival in std::mem::take(&mut cluster.arrivals) {
            let (Outside::Connected { client }
            | Outside::Replies { client, .. }
            | Outside::Disconnected { client }) = arrival
            else {
                continue;
            };
            let line = self
                .0
                .get_mut(&(client / 2))
                .expect("a closed line gets nothing");
            match arrival {
                Outside::Connected { .. } => {
                    line.is_up = true;
                    line.flush(cluster, client / 2);
                }
                Outside::Replies { bytes, .. } => {
                    line.buffer.feed(&bytes);
                    while let Some(reply) = line.buffer.next_value().expect("a well-formed reply") {
                        line.replies.push(reply);
                    }
                }
                _ => line.is_broken = true,
            }
        }
    }

    /// Ends the wait for a pipeline. Closes the line if replies are missing.
    pub(super) fn take(&mut self, cluster: &mut Cluster, number: usize) -> Answer {
        let line = self.0.get_mut(&number).expect("it has a pipeline");
        assert!(
            line.replies.len() <= line.awaited_count,
            "unasked replies: {:?}",
            line.replies
        );
        if line.replies.len() == line.awaited_count {
            return Answer::Replies(std::mem::take(&mut line.replies));
        }
        let answer = if line.is_up {
            Answer::Lost
        } else {
            Answer::Unsent
        };
        self.close(cluster, number);
        answer
    }

    pub(super) fn close(&mut self, cluster: &mut Cluster, number: usize) {
        if let Some(line) = self.0.remove(&number) {
            cluster.carry_out(
                line.place,
                Action::Disconnect {
                    client: client(number),
                },
            );
        }
    }

    pub(super) fn has_ended(&self, number: usize) -> bool {
        let line = &self.0[&number];
        line.is_broken || line.replies.len() >= line.awaited_count
    }

    /// Returns the other end of a line that works.
    pub(super) fn place(&self, number: usize) -> Option<Place> {
        self.0
            .get(&number)
            .filter(|it| !it.is_broken)
            .map(|it| it.place)
    }
}

impl Line {
    fn flush(&mut self, cluster: &mut Cluster, number: usize) {
        if self.is_up {
            let (client, bytes) = (client(number), std::mem::take(&mut self.unsent));
            cluster.carry_out(self.place, Action::Send { client, bytes });
        }
    }
}

/// A world gives the ordinary port to clients with odd numbers.
fn client(number: usize) -> usize {
    2 * number + 1
}
