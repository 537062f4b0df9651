//! Gives the procedures real sockets, the real clock and the terminal.

use std::{
    sync::LazyLock,
    thread,
    time::{Duration, Instant},
};

use procedures::console::{CallError, ClientError, Console, ProgressLine};
use resp::Value;
use server::config::Address;

use super::Connection;
use crate::{login::Login, progress::Progress};

impl Console for Login {
    fn exchange(
        &self,
        address: &Address,
        request: &[&str],
        connect_timeout: Duration,
        reply_timeout: Duration,
    ) -> Result<Value, CallError> {
        let mut connection =
            Connection::open(address, self, connect_timeout).map_err(CallError::BeforeSent)?;
        connection
            .call(request, reply_timeout)
            // A TLS port refuses a plaintext request unread.
            .map_err(|error| match error.is_of_the_login() {
                true => CallError::BeforeSent(error),
                false => CallError::AfterSent(error),
            })
    }

    fn call_all(
        &self,
        addresses: &[Address],
        request: &[&str],
        timeout: Duration,
    ) -> Vec<Result<Value, ClientError>> {
        thread::scope(|scope| {
            let start = |address| scope.spawn(move || self.call(address, request, timeout));
            let threads = Vec::from_iter(addresses.iter().map(start));
            threads
                .into_iter()
                .map(|it| it.join().expect("a call does not panic"))
                .collect()
        })
    }

    fn now(&self) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        START.elapsed()
    }

    fn sleep(&self, time: Duration) {
        thread::sleep(time);
    }

    fn say(&self, line: &str) {
        eprintln!("{line}");
    }

    fn progress(&self) -> ProgressLine<'_> {
        let mut progress = Progress::new();
        Box::new(move |line| progress.show(|| line.to_owned()))
    }
}
