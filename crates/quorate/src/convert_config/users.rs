//! Converts `requirepass`, `user` lines, the `aclfile` and `rename-command` into one file of users.

use std::{fs::File, path::Path};

use kv::users::{DEFAULT_NAME, FileError, Sha256, UsersFile};

use super::{
    conversion::{
        Conversion,
        Reason::{Differs, Needless},
    },
    lines::{self, Line, Lines},
};

/// The ways on, if the `aclfile` is on another machine or in a container.
const ELSEWHERE: &str = "add --aclfile FILE with a copy of it or with the output of `redis-cli ACL LIST`, \
    or --aclfile /dev/null to leave its users out";

/// The logins of a converted server.
pub(super) struct Access {
    /// The text of the `acl-file`, if one is needed.
    pub(super) file: Option<Vec<u8>>,
    /// True if a client without a password is refused.
    pub(super) requires_login: bool,
}

/// Rules that apply to every user and every selector.
#[derive(Default)]
struct CommonRules {
    /// `acl-pubsub-default allchannels`.
    has_all_channels: bool,
    /// A denial for each command that Redis hides.
    denials: Vec<Vec<u8>>,
}

/// Converts the logins. `copy` stands in for the file that `aclfile` names.
pub(super) fn convert(
    lines: &mut Lines,
    copy: Option<&Path>,
    conversion: &mut Conversion,
) -> Result<Access, String> {
    let common = common_rules(lines, conversion)?;
    let mut users = user_lines(lines, copy, conversion)?;
    let default = users.iter().position(|it| it.args[0] == DEFAULT_NAME);
    let mut password = None;
    if let Some(line) = lines.take(&["requirepass"]) {
        let text = line.value()?;
        let rule = hashed(format!(">{text}").as_bytes());
        let has_it = |at: usize| users[at].args.iter().any(|it| hashed(it) == rule);
        if text.is_empty() {
            conversion.note(&line, Needless("An empty password is none."));
        } else if default.is_none_or(has_it) {
            // The tools on the node take their password from this setting.
            conversion.set("requirepass", text.to_owned(), &[&line]);
            password = Some(rule);
        } else {
            let reason = "The rules of the default user override it, as they do in Redis.";
            conversion.note(&line, Differs(reason));
        }
    }
    if default.is_none() && !common.denials.is_empty() {
        let login = password.as_deref().unwrap_or(b"nopass");
        let rules: [&[u8]; 6] = [DEFAULT_NAME, b"on", login, b"~*", b"&*", b"+@all"];
        users.push(Line {
            place: "the default user".to_owned(),
            name: "user".to_owned(),
            args: rules.map(Vec::from).to_vec(),
            is_overridden: false,
        });
    }
    let mut access = Access {
        file: None,
        requires_login: password.is_some(),
    };
    if !users.is_empty() {
        let texts = users.iter().map(|user| common.line_of(user));
        let text = texts.collect::<Result<Vec<_>, _>>()?.concat();
        let parsed = UsersFile::parse(&gateway::COMMANDS, &text);
        let parsed = parsed.map_err(|error| describe(&error, &users))?;
        access.requires_login |= parsed.requires_login();
        access.file = Some(text);
    }
    Ok(access)
}

fn common_rules(lines: &mut Lines, conversion: &mut Conversion) -> Result<CommonRules, String> {
    let mut common = CommonRules::default();
    if let Some(line) = lines.take(&["acl-pubsub-default"]) {
        common.has_all_channels = line.value()?.eq_ignore_ascii_case("allchannels");
        let reason = match common.has_all_channels {
            true => Differs(
                "The converted users get all channels. Give a later user the rule allchannels.",
            ),
            false => Needless("This is Quorate's default too."),
        };
        conversion.note(&line, reason);
    }
    for line in lines.take_all("rename-command") {
        let [command, _] = &line.args[..] else {
            return Err(line.error("it takes a command and a new name"));
        };
        let denial = [b"-", &command.to_ascii_lowercase()[..]].concat();
        let probe = [b"user probe ", &denial[..]].concat();
        if denial.iter().any(u8::is_ascii_whitespace)
            || UsersFile::parse(&gateway::COMMANDS, &probe).is_err()
        {
            return Err(line.error("Redis has no such command"));
        }
        let reason = format!(
            "Commands keep their names, so every user gets the rule {}. Remove it from a user that needs the command.",
            denial.escape_ascii()
        );
        conversion.note(&line, Differs(&reason));
        common.denials.push(denial);
    }
    Ok(common)
}

/// Returns the users of the configuration and of its `aclfile`. Each has a name.
fn user_lines(
    lines: &mut Lines,
    copy: Option<&Path>,
    conversion: &mut Conversion,
) -> Result<Vec<Line>, String> {
    let mut users = lines.take_all("user");
    let line = lines.take(&["aclfile"]);
    let of_file = match (copy, &line) {
        (Some(path), _) => Some(file_lines(path, &lines::read(path)?)?),
        (None, Some(line)) if !line.value()?.is_empty() => {
            let path = lines.resolve(line.value()?);
            let text = lines::read(&path).map_err(|reason| match File::open(&path).is_ok() {
                true => line.error(reason),
                false => line.error(format!("{reason}; {ELSEWHERE}")),
            })?;
            Some(file_lines(&path, &text)?)
        }
        (None, _) => None,
    };
    if let Some(line) = &line {
        let reason = match of_file.as_deref() {
            None => Needless("It names no file."),
            Some([]) => Differs(
                "No user was read. Any that Redis has in this file are missing, with their passwords.",
            ),
            Some(_) => Needless("Its users are copied to the new acl-file."),
        };
        conversion.note(line, reason);
    }
    users.extend(of_file.into_iter().flatten());
    match users.iter().find(|user| user.args.is_empty()) {
        Some(user) => Err(user.error("it has no name")),
        None => Ok(users),
    }
}

/// Splits an `aclfile`, which has no quoting.
fn file_lines(path: &Path, text: &[u8]) -> Result<Vec<Line>, String> {
    let mut users = Vec::new();
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        let place = format!("{}:{number}", path.display());
        let words = line.split(u8::is_ascii_whitespace);
        let mut words = words.filter(|word| !word.is_empty());
        match words.next() {
            None | Some([b'#', ..]) => {}
            Some(b"user") => users.push(Line {
                place,
                name: "user".to_owned(),
                args: words.map(Vec::from).collect(),
                is_overridden: false,
            }),
            Some(_) => return Err(format!("{place}: a line must begin with `user`")),
        }
    }
    Ok(users)
}

impl CommonRules {
    /// Formats a user as a line of the file, without clear passwords.
    fn line_of(&self, user: &Line) -> Result<Vec<u8>, String> {
        let channels = self.has_all_channels.then(|| b"allchannels".to_vec());
        let mut words = vec![b"user".to_vec(), user.args[0].clone()];
        words.extend(channels.clone());
        let mut is_in_selector = false;
        for rule in &user.args[1..] {
            let mut rule = hashed(rule);
            // Only a quoted selector may have spaces. Any others would become further rules.
            let is_selector = rule.starts_with(b"(");
            if rule
                .iter()
                .any(|byte| byte.is_ascii_whitespace() && (*byte != b' ' || !is_selector))
            {
                return Err(user.error("a rule has white space in it"));
            }
            is_in_selector |= is_selector;
            if let (true, Some(channels)) = (is_selector, &channels) {
                rule = [b"(", &channels[..], b" ", &rule[1..]].concat();
            }
            if is_in_selector && rule.ends_with(b")") {
                is_in_selector = false;
                rule.pop();
                for denial in &self.denials {
                    rule.extend([b" ", &denial[..]].concat());
                }
                rule.push(b')');
            }
            let resets = rule.eq_ignore_ascii_case(b"reset");
            words.push(rule);
            words.extend(channels.clone().filter(|_| resets));
        }
        if user.args[0].is_empty() || user.args[0].iter().any(u8::is_ascii_whitespace) {
            return Err(user.error("a name must be one word"));
        }
        words.extend(self.denials.iter().cloned());
        Ok([words.join(&b' '), b"\n".to_vec()].concat())
    }
}

/// Replaces the password in a rule by its digest.
fn hashed(rule: &[u8]) -> Vec<u8> {
    match rule {
        [b'>', password @ ..] => format!("#{}", Sha256::of(password)).into(),
        [b'<', password @ ..] => format!("!{}", Sha256::of(password)).into(),
        _ => rule.to_vec(),
    }
}

/// Traces an error in the new file back to the line that it came from.
fn describe(error: &FileError, users: &[Line]) -> String {
    match error {
        FileError::Rule(number, fault) => users[number - 1].error(fault),
        FileError::Duplicate(number) => users[number - 1].error("an earlier line has this name"),
        FileError::NoUser(number) => users[number - 1].error("a name must be one word"),
        other => format!("the users: {other}"),
    }
}
