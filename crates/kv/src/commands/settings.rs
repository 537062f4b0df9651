//! The command that changes the cluster's settings.

use resp::Encoder;

use crate::runtime::WriteContext;
use crate::syntax::{errors, or_reply};
use crate::system::{CONFIGURED_PREFIX, Decimal, Setting, tables};

/// `QUORATE SET parameter value [parameter value ...]`: sets all of them or none. CONFIG SET turns
/// into this command.
///
/// A value marked with [`CONFIGURED_PREFIX`] takes effect only if it differs from the last such
/// value. So an unchanged configuration file never undoes a CONFIG SET.
pub(crate) fn set(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let state = context.state_mut();
    if state.set_room(args)
        || state.set_spill_room(args)
        || state.set_relief(args)
        || state.change_victims(args)
        || state.change_heat(args)
    {
        return out.ok();
    }
    let pairs = &args[2..];
    if !pairs.len().is_multiple_of(2) {
        return out.error(errors::SYNTAX);
    }
    if super::sources::set_login(context, pairs, out) {
        return;
    }
    let changes = or_reply!(out, parse(pairs, context.feature_level()));
    for (setting, value, is_configured) in changes {
        let name = setting.name.as_bytes();
        if is_configured {
            if tables::CONFIGURED.get(context.state().system(), name) == Some(value) {
                continue;
            }
            context.put(&tables::CONFIGURED, name, &Decimal(value));
        }
        context.put(&tables::SETTINGS, name, &Decimal(value));
    }
    context.state_mut().reload_settings();
    out.ok();
}

/// Returns each setting with its value, and true if it has the [`CONFIGURED_PREFIX`]. The error is the reply.
pub(super) fn parse(
    pairs: &[&[u8]],
    level: u32,
) -> Result<Vec<(&'static Setting, u64, bool)>, Vec<u8>> {
    let mut changes: Vec<(&Setting, u64, bool)> = Vec::new();
    for pair in pairs.chunks_exact(2) {
        let configured = pair[0].strip_prefix(CONFIGURED_PREFIX.as_bytes());
        let Some(setting) = Setting::named(configured.unwrap_or(pair[0])) else {
            let before = &b"ERR Unknown option or number of arguments for CONFIG SET - '"[..];
            return Err([before, pair[0], b"'"].concat());
        };
        let needed =
            (setting.parse(pair[1])).map_or(setting.feature_level, |it| setting.level_of(it));
        let parsed = match changes.iter().any(|(other, ..)| other.name == setting.name) {
            true => Err("duplicate parameter".into()),
            // An older release refuses the name or the value at this same point.
            false if needed > level => Err(format!(
                "it needs feature level {needed}, this cluster runs at {level}"
            )),
            false => setting.parse(pair[1]),
        };
        let value = parsed.map_err(|reason| refusal(setting.name, &reason))?;
        changes.push((setting, value, configured.is_some()));
    }
    Ok(changes)
}

pub(super) fn refusal(name: &str, reason: &str) -> Vec<u8> {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}").into()
}
