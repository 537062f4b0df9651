//! The connections from the sidecars' machines to the nodes.
//!
//! A link behaves as TCP does. A cut delays its bytes, and a reset drops them. The bytes of a link that its owner
//! has closed still arrive, perhaps long after those of the next link.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use raft::NodeId;

use crate::clients::Action;
use crate::world::shards::Cluster;
use crate::world::shards::group::{Outside, Place};

/// The links' numbers among the clients of a world. A world gives the ordinary port to the odd ones.
const CLIENTS: Range<usize> = 97..256;

#[derive(Default)]
pub(super) struct Links {
    links: BTreeMap<usize, Link>,
    opened_count: usize,
    /// The owners that cannot reach a node, each until a time.
    cuts: Vec<(usize, Place, u64)>,
}

pub(super) struct Link {
    /// The number of its machine.
    pub(super) owner: usize,
    pub(super) place: Place,
    /// The life of the node that was dialled.
    life: Option<u32>,
    is_up: bool,
    /// True once the node's side has ended.
    is_over: bool,
    /// True once its owner has closed it.
    is_abandoned: bool,
    /// True if the end of its output is due.
    pub(super) must_finish: bool,
    pub(super) output: Vec<u8>,
    news: VecDeque<News>,
    /// Its output is delayed until this time.
    pub(super) stalled_until_us: u64,
    /// Its owner hears nothing more, and gets a reset at this time. The node does not notice.
    pub(super) breaks_us: Option<u64>,
}

pub(super) enum News {
    Connected,
    Bytes(Vec<u8>),
    /// The node has closed the link.
    Finished,
    Broken,
}

impl Links {
    /// Begins to connect, and returns the link's number.
    pub(super) fn open(&mut self, owner: usize, place: Place) -> usize {
        // The numbers rotate, so that no news of a link reaches its successor.
        let count = CLIENTS.len().div_ceil(2);
        let mut numbers = (self.opened_count..self.opened_count + count)
            .map(|it| (it, CLIENTS.start + 2 * (it % count)));
        let (turn, number) = numbers
            .find(|it| !self.links.contains_key(&it.1))
            .expect("a free number for a link");
        self.opened_count = turn + 1;
        let link = Link {
            owner,
            place,
            life: None,
            is_up: false,
            is_over: false,
            is_abandoned: false,
            must_finish: false,
            output: Vec::new(),
            news: VecDeque::new(),
            stalled_until_us: 0,
            breaks_us: None,
        };
        self.links.insert(number, link);
        number
    }

    pub(super) fn link(&mut self, number: usize) -> &mut Link {
        self.links.get_mut(&number).expect("an open link")
    }

    /// Returns the links that their owners hold.
    pub(super) fn held(&mut self) -> impl Iterator<Item = (usize, &mut Link)> {
        let links = self.links.iter_mut().filter(|it| !it.1.is_abandoned);
        links.map(|(number, link)| (*number, link))
    }

    pub(super) fn close(&mut self, number: usize) {
        let link = self.link(number);
        (link.is_abandoned, link.must_finish) = (true, true);
    }

    /// Ends a link on both sides, and drops the bytes on their way.
    pub(super) fn reset(&mut self, cluster: &mut Cluster, number: usize) {
        let link = self.link(number);
        link.disconnect(cluster, number);
        link.news = VecDeque::from([News::Broken]);
    }

    pub(super) fn reset_all(&mut self, cluster: &mut Cluster) {
        self.receive(cluster);
        (self.links.iter_mut()).for_each(|(number, link)| link.disconnect(cluster, *number));
    }

    pub(super) fn cut(&mut self, owner: usize, place: Place, until_us: u64) {
        self.cuts.push((owner, place, until_us));
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
        (self.links.values_mut()).for_each(|it| it.stalled_until_us = 0);
    }

    /// Passes the links' output to the worlds.
    pub(super) fn send(&mut self, cluster: &mut Cluster) {
        let (now_us, cuts) = (cluster.now_us, &mut self.cuts);
        cuts.retain(|it| it.2 > now_us);
        self.links.retain(|&client, link| {
            let is_cut = cuts
                .iter()
                .any(|it| (it.0, it.1) == (link.owner, link.place));
            if link.is_abandoned && (!link.is_up || (is_cut && link.output.is_empty())) {
                link.disconnect(cluster, client);
            } else if !link.is_over && !is_cut && link.stalled_until_us <= now_us {
                link.send(cluster, client);
            }
            !(link.is_abandoned && link.is_over)
        });
    }

    /// Takes the links' share of all that has left the worlds.
    pub(super) fn receive(&mut self, cluster: &mut Cluster) {
        let is_own = |it: &mut Outside| client_of(it).is_some_and(|it| CLIENTS.contains(&it));
        for arrival in cluster.arrivals.extract_if(.., is_own) {
            let link = client_of(&arrival).and_then(|it| self.links.get_mut(&it));
            let Some(link) = link.filter(|it| !it.is_over) else {
                continue;
            };
            let node = &cluster.groups[link.place.group].world.nodes[link.place.node];
            // The kernel closes the sockets of a killed process. A power failure takes the receipt, too.
            let is_orderly = link.life == Some(node.life) || node.receipt.is_some();
            let news = match arrival {
                Outside::Connected { .. } => News::Connected,
                Outside::Replies { bytes, .. } => News::Bytes(bytes),
                _ if link.is_up && is_orderly => News::Finished,
                _ => News::Broken,
            };
            link.is_up |= matches!(news, News::Connected);
            link.is_over = matches!(news, News::Finished | News::Broken);
            link.news.push_back(news);
        }
    }

    /// Returns the next news that has reached a link's owner.
    pub(super) fn next_news(&mut self, number: usize, now_us: u64) -> Option<News> {
        let link = &self.links[&number];
        match link.breaks_us {
            _ if self.is_cut(link.owner, link.place) => None,
            Some(at_us) => (now_us >= at_us).then_some(News::Broken),
            None => self.link(number).news.pop_front(),
        }
    }

    pub(super) fn is_cut(&self, owner: usize, place: Place) -> bool {
        self.cuts.iter().any(|it| (it.0, it.1) == (owner, place))
    }

    /// Returns true if a single link of an owner hangs. No probe can see that, and it is no server's death.
    pub(super) fn hangs(&self, cluster: &Cluster, owner: usize) -> bool {
        self.links.iter().any(|(client, link)| {
            let connections = &cluster.groups[link.place.group].world.connections;
            let reads_from_us = connections.get(*client).map_or(0, |it| it.reads_from_us);
            let is_held = link.owner == owner && !link.is_abandoned;
            is_held && (link.breaks_us.is_some() || reads_from_us > cluster.now_us)
        })
    }
}

impl Link {
    fn send(&mut self, cluster: &mut Cluster, client: usize) {
        let world = &cluster.groups[self.place.group].world;
        if self.life.is_none() {
            self.life = Some(world.nodes[self.place.node].life);
            let node = NodeId(self.place.node as u64 + 1);
            cluster.carry_out(self.place, Action::Connect { client, node });
        }
        if self.is_up && !self.output.is_empty() {
            let bytes = std::mem::take(&mut self.output);
            cluster.carry_out(self.place, Action::Send { client, bytes });
        }
        if self.is_up && std::mem::take(&mut self.must_finish) {
            cluster.with_world(self.place.group, |it| it.finish_sending(client));
        }
    }

    fn disconnect(&mut self, cluster: &mut Cluster, client: usize) {
        if !std::mem::replace(&mut self.is_over, true) && self.life.is_some() {
            cluster.carry_out(self.place, Action::Disconnect { client });
        }
    }
}

fn client_of(arrival: &Outside) -> Option<usize> {
    match arrival {
        Outside::Connected { client }
        | Outside::Replies { client, .. }
        | Outside::Disconnected { client } => Some(*client),
        Outside::Message { .. } | Outside::Unread { .. } => None,
    }
}
