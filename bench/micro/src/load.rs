//! Clients that send the same command, with changing keys, to a [`Group`].

use crate::{group::Group, key};

const VALUE: &[u8] = &[b'v'; 128];
const SCRIPT: &[u8] = b"redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])";
const SCRIPT_SHA1: &[u8] = b"bb34640e88df84681970f6b1281f4433a870f7bd";

/// A command on a key that exists. Values have 128 bytes.
#[derive(Clone, Copy, Debug)]
pub enum Command {
    /// SET.
    Set,
    /// GET.
    Get,
    /// EVALSHA of a script that calls GET and SET.
    Script,
    /// HSET of a hash's only field. The first one creates the key.
    HashSet,
}

impl Command {
    fn encode(self, out: &mut Vec<u8>, key: &[u8]) {
        match self {
            Command::Set => resp::encode_request(out, &[b"SET", key, VALUE]),
            Command::Get => resp::encode_request(out, &[b"GET", key]),
            Command::HashSet => {
                let key = [b"hash:", key].concat();
                resp::encode_request(out, &[b"HSET", &key[..], b"f", VALUE]);
            }
            Command::Script => {
                resp::encode_request(out, &[b"EVALSHA", SCRIPT_SHA1, b"1", key, VALUE]);
            }
        }
    }

    fn reply_bytes(self) -> usize {
        match self {
            Command::Set | Command::Script => b"+OK\r\n".len(),
            Command::HashSet => b":0\r\n".len(),
            Command::Get => b"$128\r\n\r\n".len() + VALUE.len(),
        }
    }
}

/// A group with its keys, and the next request of each client.
pub struct Load {
    group: Group,
    keys: usize,
    pipeline: usize,
    last_key: usize,
    requests: Vec<Vec<u8>>,
    expected_bytes: usize,
}

impl Load {
    /// Starts a group, loads the script and writes every key.
    pub fn new(keys: usize, clients: usize, pipeline: usize) -> Load {
        let mut group = Group::new(clients);
        let mut request = Vec::new();
        resp::encode_request(&mut request, &[&b"SCRIPT"[..], b"LOAD", SCRIPT]);
        group.exchange(&[request]);
        let mut load = Load {
            group,
            keys,
            pipeline,
            last_key: 0,
            requests: vec![Vec::new(); clients],
            expected_bytes: 0,
        };
        load.fill(Command::Set);
        load
    }

    /// Sends a command for every key.
    pub fn fill(&mut self, command: Command) {
        for _ in 0..self.keys.div_ceil(self.requests.len() * self.pipeline) {
            self.prepare(command);
            self.send();
        }
    }

    /// Builds a search index over all hashes.
    pub fn index_hashes(&mut self) {
        let mut request = Vec::new();
        let words: [&[u8]; 5] = [b"FT.CREATE", b"i", b"SCHEMA", b"f", b"TAG"];
        resp::encode_request(&mut request, &words);
        assert_eq!(self.group.exchange(&[request]), b"+OK\r\n".len());
        while self.group.run_searches() {
            self.group.exchange(&[]);
        }
    }

    /// Encodes one pipeline for each client, and does the work of the search threads.
    pub fn prepare(&mut self, command: Command) {
        self.group.run_searches();
        for request in &mut self.requests {
            request.clear();
            for _ in 0..self.pipeline {
                // A step that is coprime to the key count visits all keys in scattered order.
                self.last_key = (self.last_key + 61_803) % self.keys;
                command.encode(request, &key(self.last_key));
            }
        }
        self.expected_bytes = self.requests.len() * self.pipeline * command.reply_bytes();
    }

    /// Sends the prepared pipelines, and runs the replicas until all commands are answered.
    pub fn send(&mut self) {
        let reply_bytes = self.group.exchange(&self.requests);
        assert_eq!(reply_bytes, self.expected_bytes, "a command has failed");
    }
}
