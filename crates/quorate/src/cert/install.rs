//! `quorate join` for a file of `quorate cert`: changes this node's certificate or its authorities.
//!
//! The installed files decide whether the step fits, so a repetition ends an interrupted run, and
//! an outdated file is refused. The node takes a certificate and a key only once they fit together.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use procedures::{console::ClientError, survey::ask};
use server::{
    Certificate, Config,
    config::Address,
    status::{CertificatesInUse, NodeInfo},
};

use super::{
    authority::{certificate_file, fault_of},
    file::{Renewal, Step},
    issue::{Pem, since_1970},
    link::{Link, TIMEOUT},
};
use crate::{
    failure::Failure,
    invitation::{Invitation, private},
    login::Login,
    progress::Progress,
};

/// The time that a running node gets to load its files.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(100);

/// The new texts of files, in the order of their writing.
type Writes = Vec<(PathBuf, String)>;

/// A step beside the files that it would change.
struct Installation<'a> {
    config: &'a Config,
    step: &'a Step,
    old: Certificate,
    new: Certificate,
    new_pem: &'a str,
    installed: Certificate,
}

/// Installs the file, and waits until the node uses it. Returns true if the node runs, and the
/// result as a sentence.
pub(crate) fn run(invitation: &Invitation, config: &Config) -> Result<(bool, String), Failure> {
    let refuse = |reason: String| Failure::usage(format!("{reason}; nothing was changed"));
    let renewal = Renewal::of(invitation).ok_or_else(|| refuse(unknown_form()))?;
    let cert = certificate_file(config).ok_or_else(|| {
        refuse(format!(
            "the file renews the node at {}, but this machine has no node with a certificate",
            renewal.peer
        ))
    })?;
    check_machine(&renewal.peer, config).map_err(refuse)?;
    let lock = lock_folder_of(cert).map_err(refuse)?;
    let installation = Installation::new(&renewal, config, cert).map_err(refuse)?;
    let writes = installation.writes().map_err(refuse)?;
    for (path, text) in &writes {
        private::replace(path, text, private::Access::of(path))?;
    }
    drop(lock);
    let goal = match renewal.step {
        Step::Trust => "trusts the new authority",
        Step::Present { .. } => "uses the new certificate",
        Step::Distrust => "no longer trusts the old authority",
    };
    let is_loaded = installation.await_node().map_err(|reason| {
        Failure::running(format!(
            "the files are installed, but it is not confirmed that the node {goal}: {reason}"
        ))
    })?;
    let text = match is_loaded {
        true => format!("The node at {} {goal}.", renewal.peer),
        false => format!("The node does not run. From its next start on, it {goal}."),
    };
    Ok((is_loaded, text))
}

fn unknown_form() -> String {
    "another release has written the file: install that release on this machine".to_owned()
}

fn check_machine(peer: &Address, config: &Config) -> Result<(), String> {
    // A node that has joined by a flag may have its address only in its data directory.
    let charter = server::read_charter(&config.data_dir).ok().flatten();
    let stored = charter.iter().flat_map(|charter| {
        let own = charter.members.iter().filter(|it| it.0 == charter.node);
        own.filter_map(|it| it.1.parse::<Address>().ok())
    });
    let own = config.reached_at();
    match stored.chain([own.clone()]).any(|it| it == *peer) {
        true => Ok(()),
        false => Err(format!(
            "the file is for the node at {peer}, but this is {own}: take this machine's file"
        )),
    }
}

/// Keeps two runs from mixing their certificates and keys.
fn lock_folder_of(cert: &Path) -> Result<File, String> {
    let dir = real(cert)?.with_file_name("");
    let folder = File::open(&dir).map_err(fault_of(&dir))?;
    folder.lock().map_err(fault_of(&dir))?;
    Ok(folder)
}

/// Follows links, so that a file is replaced where it lies.
fn real(path: &Path) -> Result<PathBuf, String> {
    fs::canonicalize(path).map_err(fault_of(path))
}

impl<'a> Installation<'a> {
    fn new(renewal: &'a Renewal, config: &'a Config, cert: &Path) -> Result<Self, String> {
        let [old, new] = [&renewal.old, &renewal.new].map(|it| Certificate::parse(it));
        let (old, new) = old.zip(new).ok_or_else(unknown_form)?;
        let installed = Certificate::read(cert).map_err(fault_of(cert))?;
        if !old.signs(&installed) && !new.signs(&installed) {
            return Err(
                "the file is for another cluster, or for an authority that this node has left: make a new one with `quorate cert`".into(),
            );
        }
        Ok(Installation {
            config,
            step: &renewal.step,
            new_pem: &renewal.new,
            old,
            new,
            installed,
        })
    }

    fn writes(&self) -> Result<Writes, String> {
        let mut writes = match self.step {
            Step::Trust | Step::Distrust => self.authority_files()?,
            Step::Present { pem, replaces } => {
                let next = Certificate::parse(&pem.cert).ok_or_else(unknown_form)?;
                if next.id != self.installed.id {
                    self.check_successor(&next, pem, replaces.as_deref())?;
                }
                self.certificate_files(&next, pem)?
            }
        };
        writes.retain(|(path, text)| !fs::read(path).is_ok_and(|it| it == text.as_bytes()));
        Ok(writes)
    }

    /// Adds the new authority to each file that has the old one, or removes the old one there.
    fn authority_files(&self) -> Result<Writes, String> {
        let config = self.config;
        let own_files = [
            &config.peer_tls_cert,
            &config.peer_tls_key,
            &config.tls_cert,
            &config.tls_key,
        ];
        let own_files = Vec::from_iter(own_files.into_iter().flatten().flat_map(|it| real(it)));
        let mut writes = Writes::new();
        for path in config.peer_tls_ca.iter().chain(&config.tls_ca) {
            let path = real(path)?;
            let all = Certificate::read_all(&path).map_err(fault_of(&path))?;
            let has = |wanted: &Certificate| all.iter().any(|it| it.0.id == wanted.id);
            let pems = all.iter().map(|(it, pem)| (it, pem.as_str()));
            let text: String = match (self.step, has(&self.old), has(&self.new)) {
                (_, false, _) | (Step::Trust, _, true) => continue,
                (Step::Trust, ..) => pems.map(|it| it.1).chain([self.new_pem]).collect(),
                (_, _, true) if self.new.signs(&self.installed) => {
                    let others = pems.filter(|it| it.0.id != self.old.id);
                    others.map(|it| it.1).collect()
                }
                _ => return Err(too_early()),
            };
            if own_files.contains(&path) {
                let advice = "holds the authorities and the node's own certificate or key: give the authorities a file of their own";
                return Err(fault_of(&path)(advice));
            }
            if writes.iter().all(|it| it.0 != path) {
                writes.push((path, text));
            }
        }
        Ok(writes)
    }

    /// Refuses a certificate that is older than the installed one, or that would lock anybody out.
    fn check_successor(
        &self,
        next: &Certificate,
        pem: &Pem,
        replaces: Option<&str>,
    ) -> Result<(), String> {
        let is_newer = next.start_seconds > self.installed.start_seconds;
        let now_seconds = since_1970().as_secs();
        if !is_newer && replaces != Some(&self.installed.id) {
            return Err("the node has a newer certificate than this file: make a new one with `quorate cert`".into());
        }
        if !(next.start_seconds..next.end_seconds).contains(&now_seconds) {
            return Err("the file's certificate is not valid now: compare the clocks, or make a new one with `quorate cert`".into());
        }
        if let Some(path) = &self.config.peer_tls_ca {
            let all = Certificate::read_all(path).map_err(fault_of(path))?;
            if !all.iter().any(|it| it.0.signs(next)) {
                return Err(too_early());
            }
        }
        let dropped = server::dropped_names(&pem.cert);
        let lost = self.installed.names.lost_in(&next.names);
        let lost = lost.filter(|name| !dropped.iter().any(|it| it.eq_ignore_ascii_case(name)));
        let allowed = self.config.peer_tls_allowed_names.as_ref();
        let is_allowed = |it: &Certificate| {
            allowed.is_none_or(|allowed| it.names.all().any(|name| allowed.contains(name)))
        };
        let lacking = match Vec::from_iter(lost.map(String::as_str)).join(", ") {
            names if !names.is_empty() => names,
            _ if is_allowed(&self.installed) && !is_allowed(next) => {
                "a name of peer-tls-allowed-names".to_owned()
            }
            _ => return Ok(()),
        };
        Err(format!(
            "the file's certificate lacks {lacking}, which the present one has: start this node, and make a new file with `quorate cert`"
        ))
    }

    /// Replaces the pair of each port that shows this certificate. The pair by which a later run
    /// judges comes last, and in it the certificate.
    fn certificate_files(&self, next: &Certificate, pem: &Pem) -> Result<Writes, String> {
        let config = self.config;
        let pairs = [
            (&config.tls_cert, &config.tls_key),
            (&config.peer_tls_cert, &config.peer_tls_key),
        ];
        let mut writes = Writes::new();
        for pair in pairs {
            let (Some(cert), Some(key)) = pair else {
                continue;
            };
            let (cert, key) = (real(cert)?, real(key)?);
            let shown = Certificate::read(&cert).map_err(fault_of(&cert))?;
            let is_same = shown.id == self.installed.id || shown.id == next.id;
            if !is_same || writes.iter().any(|it| it.0 == cert) {
                continue;
            }
            match cert == key {
                true => writes.push((cert, format!("{}{}", pem.cert, pem.key))),
                false => writes.extend([(key, pem.key.clone()), (cert, pem.cert.clone())]),
            }
        }
        Ok(writes)
    }

    /// Returns true once the node reports the step, and false if the node does not run.
    fn await_node(&self) -> Result<bool, String> {
        let link = Link::new(self.config, &[], Login::default()).map_err(Failure::into_line)?;
        let (started, mut progress) = (Instant::now(), Progress::new());
        loop {
            let answer = ask(&self.config.client_address(), &link.login, TIMEOUT);
            let obstacle = match answer.as_ref().map(NodeInfo::certificates_in_use) {
                Ok(Some(report)) if self.is_shown_by(report) => return Ok(true),
                Ok(Some(_)) => "it still uses the old files, and its log says why".to_owned(),
                Ok(None) => "it reports no certificates, so it may run an older release".to_owned(),
                Err(ClientError::Unreachable { reason, .. }) if reason.contains("refused") => {
                    return Ok(false);
                }
                Err(error) if error.is_of_the_login() => return Err(error.to_string()),
                Err(error) => error.to_string(),
            };
            if started.elapsed() > PATIENCE {
                return Err(obstacle);
            }
            progress.show(|| "waiting for the node to load the files".to_owned());
            thread::sleep(PAUSE);
        }
    }

    fn is_shown_by(&self, report: &CertificatesInUse) -> bool {
        let mut with_old = report
            .ports()
            .filter(|it| it.trusted.contains(&self.old.id));
        match self.step {
            Step::Trust => with_old.all(|it| it.trusted.contains(&self.new.id)),
            Step::Distrust => with_old.next().is_none(),
            Step::Present { pem, .. } => {
                let (next, shown) = (Certificate::parse(&pem.cert), report.ports().next());
                next.zip(shown).is_some_and(|(next, it)| it.id == next.id)
            }
        }
    }
}

fn too_early() -> String {
    "this node has not taken the step before that of the file: repeat `quorate cert --new-authority`, which writes the right one".to_owned()
}
