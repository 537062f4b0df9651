//! Watches the files that decide who may log in: `acl-file`, `requirepass-file`, and
//! `RESET-PASSWORD` in the data directory.
//!
//! A thread reads them each second, and at once for ACL LOAD. It compares contents, because times
//! and inodes do not show that Kubernetes has swapped a link. New contents count once two reads
//! agree, so a half-written file is not applied.
//!
//! Only the edits of `acl-file` count. So the data directory keeps the *baseline*: the users of the last version that
//! was settled, with digests for passwords. A start finds the edits of its downtime by that.

use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{fs, thread};

use gateway::UserNews;
use kv::users::UsersFile;
use replica::Replica;
use tracing::{error, info, warn};

use crate::config::{Config, Secret, text_file, warnings};

/// The file in the data directory that holds a new password for the default user.
const RESET_NAME: &str = "RESET-PASSWORD";
const BASELINE_NAME: &str = "ACL-BASELINE";
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between the two reads of a changed file.
const SETTLE_TIME: Duration = Duration::from_millis(200);
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The thread that reads the files. It ends when this is dropped.
#[derive(Debug)]
pub struct UserFiles {
    requests: Sender<Request>,
    news: Receiver<UserNews>,
    last_request: u64,
    is_acl_file_bad: bool,
    is_password_file_bad: Arc<AtomicBool>,
}

#[derive(Debug)]
enum Request {
    /// Read `acl-file` for the ACL LOAD of this number.
    Load(u64),
    KeepBaseline(UsersFile),
}

impl UserFiles {
    /// Gives the replica its `acl-file` before any client connects, and starts the thread.
    pub fn start(config: &Config, replica: &mut Replica) -> io::Result<UserFiles> {
        let ((requests, requested), (sender, news)) = (channel(), channel());
        let mut watch = Watch {
            users: config.acl_file.clone().map(Watched::new),
            password: config.requirepass_file.clone().map(Watched::new),
            first_password: config.requirepass.clone(),
            reset: Watched::new(config.data_dir.join(RESET_NAME)),
            baseline: config.data_dir.join(BASELINE_NAME),
            news: sender,
            is_password_file_bad: Arc::default(),
        };
        watch.begin(replica.group().consensus().last.0 == 0);
        let mut files = UserFiles {
            requests,
            news,
            last_request: 0,
            is_acl_file_bad: false,
            is_password_file_bad: Arc::clone(&watch.is_password_file_bad),
        };
        files.tick(replica);
        thread::Builder::new()
            .name("user files".into())
            .spawn(move || watch.run(&requested))?;
        Ok(files)
    }

    /// Passes requests of ACL LOAD to the thread, and its news to the replica.
    pub fn tick(&mut self, replica: &mut Replica) {
        let request = replica.gateway.acl_file_request();
        if std::mem::replace(&mut self.last_request, request) != request {
            // The thread lives as long as `self`, so this cannot fail.
            let _ = self.requests.send(Request::Load(request));
        }
        if let Some(file) = replica.gateway.take_acl_baseline() {
            let _ = self.requests.send(Request::KeepBaseline(file));
        }
        for news in self.news.try_iter() {
            if let UserNews::File { file, .. } = &news {
                self.is_acl_file_bad = file.is_err();
            }
            replica.gateway.user_news(news);
        }
    }

    /// Returns true while `acl-file` or `requirepass-file` cannot be used.
    pub fn has_failed(&self) -> bool {
        self.is_acl_file_bad || self.is_password_file_bad.load(Ordering::Relaxed)
    }
}

/// Reads an `acl-file`. The error names it.
pub(crate) fn read_users(path: &Path) -> Result<UsersFile, String> {
    parse_users(path, read(path))
}

fn parse_users(path: &Path, contents: Contents) -> Result<UsersFile, String> {
    let text = decode(contents).map_err(|error| error.to_string());
    let users = text.and_then(|text| {
        UsersFile::parse(&gateway::COMMANDS, &text).map_err(|error| error.to_string())
    });
    users.map_err(|reason| format!("cannot read the users from {}: {reason}", path.display()))
}

/// The state of the thread.
struct Watch {
    users: Option<Watched>,
    password: Option<Watched>,
    /// The password of the start, which has had its warning.
    first_password: Option<Secret>,
    reset: Watched,
    baseline: PathBuf,
    news: Sender<UserNews>,
    is_password_file_bad: Arc<AtomicBool>,
}

impl Watch {
    /// Tells the baseline and the first contents of `acl-file`. The file of a node without a log is its own baseline,
    /// because it may be an old copy.
    fn begin(&mut self, is_new_node: bool) {
        let Some(users) = &mut self.users else {
            return;
        };
        users.seen = read(&users.path);
        let file = parse_users(&users.path, users.seen.clone());
        let stored = fs::read(&self.baseline).unwrap_or_default();
        let mut baseline = UsersFile::from_bytes(&gateway::COMMANDS, &stored);
        if let (None, Ok(file), true) = (&baseline, &file, is_new_node) {
            self.keep_baseline(file);
            baseline = Some(file.clone());
        }
        if let Some(baseline) = baseline {
            self.tell(UserNews::Baseline(baseline));
        }
        self.tell(UserNews::File { file, request: 0 });
    }

    fn keep_baseline(&self, users: &UsersFile) {
        let new = self.baseline.with_extension("new");
        let mut options = fs::File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let written = options.open(&new).and_then(|mut file| {
            file.write_all(&users.to_bytes())?;
            file.sync_data()?;
            fs::rename(&new, &self.baseline)
        });
        if let Err(error) = written {
            warn!(
                "cannot write {}: {error}; until the next edit of acl-file, edit it only while the node runs",
                self.baseline.display()
            );
        }
    }

    fn run(&mut self, requested: &Receiver<Request>) {
        loop {
            self.look_at_users();
            self.look_at_password();
            self.look_at_reset();
            match requested.recv_timeout(LOOK_INTERVAL) {
                Ok(Request::Load(request)) => self.load_users(request),
                Ok(Request::KeepBaseline(file)) => self.keep_baseline(&file),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn load_users(&mut self, request: u64) {
        if let Some(users) = &mut self.users {
            users.seen = read(&users.path);
            let file = parse_users(&users.path, users.seen.clone());
            self.tell(UserNews::File { file, request });
        }
    }

    fn look_at_users(&mut self) {
        if let Some(users) = &mut self.users
            && let Some(contents) = users.changed()
        {
            let file = parse_users(&users.path, contents);
            self.tell(UserNews::File { file, request: 0 });
        }
    }

    fn look_at_password(&mut self) {
        let Some(file) = &mut self.password else {
            return;
        };
        let Some(password) = file.changed().map(|contents| first_line(contents?)) else {
            return;
        };
        self.is_password_file_bad
            .store(password.is_err(), Ordering::Relaxed);
        match password {
            Ok(password) => {
                if self.first_password.as_ref().map(Secret::expose) != Some(&password)
                    && let Some(warning) = warnings::of_password_file(&file.path, &password)
                {
                    warn!("{warning}");
                }
                self.tell(UserNews::Requirepass(password.into()));
            }
            Err(error) => error!(
                "cannot read the password from {}: {error}; the old one stays",
                file.path.display()
            ),
        }
    }

    fn look_at_reset(&mut self) {
        let Some(contents) = self.reset.changed().filter(|contents| *contents != ABSENT) else {
            return;
        };
        let path = &self.reset.path;
        let reset = decode(contents).and_then(first_line).and_then(|password| {
            let mut token = [0; 16];
            getrandom::fill(&mut token).map_err(|error| io::Error::other(error.to_string()))?;
            // A file that stays would reset the user again at each start.
            fs::remove_file(path)?;
            self.warn_about_reset(&password);
            let password = password.into();
            Ok(UserNews::Reset { token, password })
        });
        match reset {
            Ok(reset) => {
                info!(
                    "took {}: the default user is reset as soon as there is a leader",
                    path.display()
                );
                self.reset.seen = ABSENT;
                self.tell(reset);
            }
            Err(error) => error!(
                "cannot read the password from {}: {error}; no user was changed",
                path.display()
            ),
        }
    }

    fn warn_about_reset(&self, password: &str) {
        if let Some(warning) = text_file::password_warning(password) {
            warn!("{}: {warning}", self.reset.path.display());
        }
        if let Some(file) = &self.password
            && let Ok(text) = read(&file.path)
            && text_file::first_line(&text).is_ok_and(|old| old != password)
        {
            warn!(
                "{} still has the old password, which the tools send: write the new one into \
                 requirepass-file on every node",
                file.path.display()
            );
        }
    }

    fn tell(&self, news: UserNews) {
        // Nobody listens while the node stops.
        let _ = self.news.send(news);
    }
}

type Contents = Result<Vec<u8>, io::ErrorKind>;

const ABSENT: Contents = Err(io::ErrorKind::NotFound);

/// A file, and its contents when they were last reported.
struct Watched {
    path: PathBuf,
    seen: Contents,
}

impl Watched {
    fn new(path: PathBuf) -> Watched {
        Watched { path, seen: ABSENT }
    }

    /// Returns the contents if they are new and have stopped changing.
    fn changed(&mut self) -> Option<Contents> {
        let contents = read(&self.path);
        if contents == self.seen {
            return None;
        }
        thread::sleep(SETTLE_TIME);
        (contents == read(&self.path)).then(|| {
            self.seen.clone_from(&contents);
            contents
        })
    }
}

fn read(path: &Path) -> Contents {
    // This needs no descriptor, so an absent file stays absent when descriptors run out. And a pipe is never opened.
    if !fs::metadata(path).map_err(|error| error.kind())?.is_file() {
        return Err(io::ErrorKind::InvalidInput);
    }
    let mut bytes = Vec::new();
    let count =
        fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match count.map_err(|error| error.kind())? as u64 > FILE_BYTES_MAX {
        true => Err(io::ErrorKind::FileTooLarge),
        false => Ok(bytes),
    }
}

/// `requirepass-file` does not pass through this, because its mark is part of an existing password.
fn decode(contents: Contents) -> io::Result<Vec<u8>> {
    match contents {
        Err(io::ErrorKind::FileTooLarge) => Err(io::Error::other(format!(
            "it has more than {} MiB, so create further users with ACL SETUSER",
            FILE_BYTES_MAX >> 20
        ))),
        contents => Ok(text_file::decode(&contents?)?.into()),
    }
}

fn first_line(bytes: Vec<u8>) -> io::Result<String> {
    Ok(text_file::first_line(&bytes)?.to_owned())
}
