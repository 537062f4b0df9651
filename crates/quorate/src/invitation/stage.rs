//! An invitation unpacked into a temporary folder, so that its settings and its certificate can be
//! tried before anything is installed.

use std::path::Path;

use server::config::{Address, Config};
use tempfile::TempDir;

use super::{
    ENVIRONMENT, Invitation, Kind, SETTINGS,
    private::{self, Access},
    settings::{self, Settings},
};
use crate::failure::Failure;

pub(crate) struct Stage {
    /// The machine's settings, with the paths of the temporary folder.
    pub(crate) config: Config,
    dir: TempDir,
}

impl Stage {
    /// Unpacks an invitation of the kind [`Kind::Found`] or [`Kind::Join`].
    pub(crate) fn new(invitation: &Invitation) -> Result<Stage, Failure> {
        let temporary = std::env::temp_dir();
        let dir = tempfile::tempdir().map_err(|error| private::unwritable(&temporary, &error))?;
        let refuse = |reason: String| {
            let reason = reason.replace(&format!("{}/", dir.path().display()), "");
            Failure::usage(format!(
                "the settings for {} do not work: {reason}; nothing was changed",
                invitation.host
            ))
        };
        for (name, text) in invitation.files.iter().filter(|it| it.0 != SETTINGS) {
            private::replace(&dir.path().join(name), text, Access::OWNER)?;
        }
        let mut settings = invitation.settings().map_err(refuse)?;
        settings.move_files(dir.path(), &invitation.files);
        settings.set("data-dir", &*dir.path().join("data").to_string_lossy());
        if invitation.kind == Kind::Join {
            // The node takes its own addresses from this list.
            let bind = settings.string("peer-bind");
            let port = bind.and_then(|it| it.parse::<Address>().ok());
            let address = Address::new(&invitation.host, port.map_or(0, |it| it.port));
            settings.set_members(1, [(1, address)]);
        }
        let file = dir.path().join(SETTINGS);
        private::replace(&file, settings.text(), Access::OWNER)?;
        match settings::load(&file, invitation.file(ENVIRONMENT).unwrap_or(""), &[]) {
            (config, None) => Ok(Stage { config, dir }),
            (_, Some(mistake)) => Err(refuse(mistake)),
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }
}

impl Invitation {
    pub(crate) fn settings(&self) -> Result<Settings, String> {
        Settings::parse(self.file(SETTINGS).ok_or("the invitation has none")?)
    }
}
