//! `--print-config`: prints the effective settings as a configuration file.

use super::{Config, Mark, Origin};

/// Column at which the origin of a value starts, where the value leaves room.
const ORIGIN_COLUMN: usize = 48;

pub(super) fn to_toml(config: &Config) -> String {
    let mut text = String::from(
        "# The effective settings and their sources. In order of priority, the sources are\n\
         # flags, environment, configuration file, defaults. This is a configuration file itself.\n",
    );
    for setting in Config::rows() {
        let origin = config.origin(setting.key);
        if setting.has(Mark::Hidden) && *origin == Origin::Default {
            continue;
        }
        // For a password from a file, show the origin of `requirepass-file`.
        let secret_source = match setting.key {
            "requirepass" if config.requirepass_file.is_some() => Some("requirepass-file"),
            "requirepass" if config.requirepass.is_some() => Some(setting.key),
            "sentinel-password" if config.sentinel_password.is_some() => Some(setting.key),
            _ => None,
        };
        if let Some(source) = secret_source {
            let origin = config.origin(source);
            text.push_str(&format!(
                "# {} is set, and not shown  # {origin}\n",
                setting.key
            ));
            continue;
        }
        let line = match (setting.read)(config) {
            // As a setting of the file, it would also raise the timeouts and the size of segments.
            Some(value) if setting.key == "max-entry-size" && *origin == Origin::Default => {
                format!("# {} = {value}", setting.key)
            }
            Some(value) => format!("{} = {value}", setting.key),
            None => format!("# {} is not set", setting.key),
        };
        text.push_str(&format!("{line:ORIGIN_COLUMN$}  # {origin}\n"));
    }
    text
}
