//! Resolves host names on a background thread, because the system's resolver can block for seconds.
//! Numeric addresses bypass it.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use mio::Waker;

/// A request's index and the resolved addresses.
pub(super) type Answer = (usize, io::Result<Vec<SocketAddr>>);

/// A resolver thread, which starts at the first request and ends when this is dropped.
#[derive(Debug)]
pub(super) struct Resolver {
    waker: Arc<Waker>,
    questions: Option<Sender<(usize, String)>>,
    answers: Receiver<Answer>,
    answer_sender: Sender<Answer>,
}

impl Resolver {
    pub(super) fn new(waker: Arc<Waker>) -> Resolver {
        let (answer_sender, answers) = channel();
        Resolver {
            waker,
            questions: None,
            answers,
            answer_sender,
        }
    }

    /// Starts resolving `host:port`. Each `index` has at most one pending request, which bounds the
    /// queue.
    pub(super) fn ask(&mut self, index: usize, address: &str) -> io::Result<()> {
        if self.questions.is_none() {
            self.questions = Some(self.spawn()?);
        }
        let questions = self.questions.as_ref().expect("set above");
        questions
            .send((index, address.to_owned()))
            .map_err(|_| io::Error::other("the resolver thread has ended"))
    }

    /// The next answer, if there is one.
    pub(super) fn answer(&mut self) -> Option<Answer> {
        self.answers.try_recv().ok()
    }

    fn spawn(&self) -> io::Result<Sender<(usize, String)>> {
        let (sender, receiver) = channel::<(usize, String)>();
        let answers = self.answer_sender.clone();
        let waker = Arc::clone(&self.waker);
        thread::Builder::new()
            .name("resolver".into())
            .spawn(move || {
                while let Ok((index, address)) = receiver.recv() {
                    let resolved = address.to_socket_addrs().map(Iterator::collect);
                    if answers.send((index, resolved)).is_err() || waker.wake().is_err() {
                        return;
                    }
                }
            })?;
        Ok(sender)
    }
}
