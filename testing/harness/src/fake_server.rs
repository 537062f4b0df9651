//! A scripted RESP server, for tests of the command line.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

/// The server's response to a request.
pub enum Reply {
    Bytes(Vec<u8>),
    Close,
}

impl Reply {
    pub fn text(text: &str) -> Self {
        Self::Bytes(text.as_bytes().to_vec())
    }
}

/// A server that speaks just enough RESP, on a free port.
pub struct FakeServer {
    pub port: u16,
    /// All received requests, as words.
    pub requests: Arc<Mutex<Vec<Vec<String>>>>,
}

impl FakeServer {
    /// Starts a server that calls `answer` for each request. It runs until the test process exits.
    pub fn start(answer: impl Fn(&[String]) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let answer = Arc::new(answer);
        let log = Arc::clone(&requests);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (answer, log) = (Arc::clone(&answer), Arc::clone(&log));
                thread::spawn(move || serve(stream, &*answer, &log));
            }
        });
        Self { port, requests }
    }

    /// The requests with this name.
    pub fn requests_named(&self, name: &str) -> Vec<Vec<String>> {
        let requests = self.requests.lock().expect("not poisoned");
        requests
            .iter()
            .filter(|words| words[0].eq_ignore_ascii_case(name))
            .cloned()
            .collect()
    }
}

fn serve(stream: TcpStream, answer: &dyn Fn(&[String]) -> Reply, log: &Mutex<Vec<Vec<String>>>) {
    let mut writer = stream.try_clone().expect("a second handle");
    let mut reader = BufReader::new(stream);
    while let Some(words) = read_request(&mut reader) {
        log.lock().expect("not poisoned").push(words.clone());
        match answer(&words) {
            Reply::Bytes(bytes) => {
                if writer.write_all(&bytes).is_err() {
                    return;
                }
            }
            Reply::Close => return,
        }
    }
}

fn read_request(reader: &mut BufReader<TcpStream>) -> Option<Vec<String>> {
    let count = read_number(reader, '*')?;
    let mut words = Vec::new();
    for _ in 0..count {
        let length = read_number(reader, '$')?;
        let mut bytes = vec![0; length + 2];
        reader.read_exact(&mut bytes).ok()?;
        bytes.truncate(length);
        words.push(String::from_utf8_lossy(&bytes).into_owned());
    }
    Some(words)
}

fn read_number(reader: &mut BufReader<TcpStream>, kind: char) -> Option<usize> {
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    line.strip_prefix(kind)?.trim_end().parse().ok()
}
