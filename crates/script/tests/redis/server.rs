//! A private `redis-server` for the test.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use resp::ReplyParser;

pub(crate) struct Server {
    process: Child,
    stream: TcpStream,
}

impl Server {
    /// `None` if there is no `redis-server` on this machine.
    pub(crate) fn start() -> Option<Server> {
        let port = TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| listener.local_addr())
            .expect("a free port")
            .port();
        let directory = std::env::temp_dir();
        let started = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", "", "--appendonly", "no", "--dir"])
            .arg(directory)
            .stdout(Stdio::null())
            .spawn();
        let Ok(mut process) = started else {
            eprintln!("skipped: there is no redis-server on this machine");
            return None;
        };
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) {
                return Some(Server { process, stream });
            }
            if Instant::now() > deadline {
                let _ = process.kill();
                panic!("redis-server does not listen on port {port}");
            }
            std::thread::yield_now();
        }
    }

    /// The bytes of the reply to a request.
    pub(crate) fn ask(&mut self, request: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        resp::encode_request(&mut bytes, request);
        self.stream.write_all(&bytes).expect("Redis reads");
        let (mut reply, mut buffer) = (Vec::new(), [0; 4096]);
        let mut parser = ReplyParser::new();
        let mut parsed = 0;
        loop {
            let count = self.stream.read(&mut buffer).expect("Redis answers");
            assert!(count > 0, "Redis closed the connection");
            reply.extend_from_slice(&buffer[..count]);
            if let Some((_, length)) = parser.parse(&reply[parsed..]).expect("a reply") {
                parsed += length;
                assert_eq!(parsed, reply.len(), "one reply");
                return reply;
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
