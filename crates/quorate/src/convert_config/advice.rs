//! Recognizes a redis.conf and the flags of redis-server where `quorate serve` gets them.

use std::path::Path;

use super::{lines, reasons};

/// Returns the error for a configuration file in the syntax of Redis.
pub(crate) fn for_file(path: &Path) -> Option<String> {
    // A pipe can be read only once.
    let text = path.is_file().then(|| lines::read(path).ok())??;
    let text = String::from_utf8_lossy(&text);
    let mut lines = text.lines().map(str::trim);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let (name, value) = first.split_once([' ', '\t'])?;
    let is_toml = name.contains('=') || value.trim_start().starts_with('=');
    let shown = path.display();
    (!is_toml && reasons::is_directive(&name.to_ascii_lowercase())).then(|| {
        format!(
            "{shown} is a configuration of Redis: run 'quorate convert-config {shown} > quorate.toml', \
             and then 'quorate serve --config quorate.toml'"
        )
    })
}

/// Returns advice for an argument that `quorate serve` does not know, if redis-server takes it.
pub(crate) fn for_argument(argument: &str) -> Option<String> {
    let Some(name) = argument.strip_prefix("--") else {
        return for_file(Path::new(argument));
    };
    reasons::is_directive(name).then(|| {
        format!(
            "it is a flag of redis-server: 'quorate convert-config -- {argument} …' gives the equal settings"
        )
    })
}
