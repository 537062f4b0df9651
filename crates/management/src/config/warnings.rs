//! Settings that are valid, but probably not what their author meant.

use std::path::Path;

use super::{Config, home::begins_with_tilde, text_file};

impl Config {
    /// Returns a line for each setting that is probably a mistake.
    pub fn warnings(&self) -> Vec<String> {
        let folder = begins_with_tilde(&self.data_dir).then(|| {
            let path = std::path::absolute(&self.data_dir);
            format!(
                "data-dir: using {}, because it exists: to use the home directory, stop the node \
                 and move the data there",
                path.as_deref().unwrap_or(&self.data_dir).display()
            )
        });
        let sentinel = self.sentinel_password.as_ref().and_then(|password| {
            let warning = text_file::password_warning(password.expose())?;
            Some(format!("sentinel-password: {warning}"))
        });
        let keep = super::archive::keep_warning(self);
        let restore = super::archive::restore_warning(self);
        let warnings = [self.password_warning(), sentinel, folder, keep, restore];
        let pops = self.confirm_blocking_pops.map(|_| {
            "confirm-blocking-pops: this setting has no effect, because blocking pops are always \
             confirmed: remove it"
                .to_owned()
        });
        warnings.into_iter().chain([pops]).flatten().collect()
    }

    /// Returns a warning if the password has invisible characters. They stay in the password,
    /// because existing passwords must not change.
    pub fn password_warning(&self) -> Option<String> {
        let password = self.requirepass.as_ref()?.expose();
        match &self.requirepass_file {
            Some(path) => of_password_file(path, password),
            None => Some(format!(
                "{}: {}",
                self.origin("requirepass"),
                text_file::password_warning(password)?
            )),
        }
    }
}

/// Returns the warning for the contents of `requirepass-file`.
pub(super) fn of_password_file(path: &Path, password: &str) -> Option<String> {
    let warning = text_file::password_warning(password)?;
    Some(format!("requirepass-file: {}: {warning}", path.display()))
}
