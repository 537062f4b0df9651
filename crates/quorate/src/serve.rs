//! `quorate serve`: runs one node.

use std::{
    ffi::OsString,
    io::{Read, Write},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};
use rustix::process::{Signal, getpid, kill_process};
use server::config::{Config, ConfigError, Setting};

use crate::{
    convert_config::advice,
    failure::Failure,
    join::{JoinArguments, Prepared},
};

/// Extra time for an orphaned node to stop, beyond its shutdown timeout.
const ORPHAN_GRACE: Duration = Duration::from_secs(5);

/// Arguments of `quorate serve`. Each row of the settings table becomes a flag.
#[derive(Debug, Default, Clone)]
pub(crate) struct ServeArguments {
    config: Option<PathBuf>,
    /// Prints the configuration instead of running.
    print_config: bool,
    /// Checks the configuration instead of running.
    check: bool,
    /// Stops the node when standard input ends.
    exit_with_parent: bool,
    /// Arguments for a node without data.
    join: JoinArguments,
    /// The settings given as flags.
    flags: Vec<(&'static str, String)>,
}

impl ServeArguments {
    /// Returns a copy in which `flags` override earlier settings.
    pub(crate) fn with_flags(&self, flags: Vec<(&'static str, String)>) -> Self {
        let mut changed = self.clone();
        changed.flags.extend(flags);
        changed
    }

    /// Returns true if `--check` is given. Nothing may be started or written then.
    pub(crate) fn only_checks(&self) -> bool {
        self.check
    }

    /// Returns true if `--print-config` is given. It overrides `--check`.
    pub(crate) fn only_prints(&self) -> bool {
        self.print_config
    }

    /// Loads the configuration, reading variables through `environment`.
    pub(crate) fn load(
        &self,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Config, ConfigError> {
        Config::load(self.config.as_deref(), environment, &self.flags)
    }

    pub(crate) fn load_from_environment(&self) -> Result<Config, Failure> {
        let file = self.config_file();
        let variable = |name: &str| std::env::var(name).ok();
        Config::load(file.as_deref(), variable, &self.flags).map_err(Failure::usage)
    }

    /// Loads the configuration for running a node. The list of first members may omit this node if
    /// it has data or may join.
    fn load_for_serving(&self) -> Result<Config, Failure> {
        let file = self.config_file();
        let variable = |name: &str| std::env::var(name).ok();
        let config = Config::load_any(file.as_deref(), variable, &self.flags);
        let config = config.map_err(Failure::usage)?;
        match self.join.may_join() || server::has_data(&config).is_ok_and(|has_data| has_data) {
            true => Ok(config),
            false => self.load_from_environment(),
        }
    }

    /// Reads all sources, and returns every mistake in them.
    fn load_all(&self) -> (Config, Vec<ConfigError>) {
        let variable = |name: &str| std::env::var(name).ok();
        Config::load_all(self.config_file().as_deref(), variable, &self.flags)
    }

    fn config_file(&self) -> Option<PathBuf> {
        let of_environment = std::env::var_os("QUORATE_CONFIG").filter(|path| !path.is_empty());
        self.config.clone().or(of_environment.map(PathBuf::from))
    }

    /// Converts the arguments back to a command line.
    pub(crate) fn to_command_line(&self) -> Vec<OsString> {
        let mut line = vec![OsString::from("serve")];
        if let Some(path) = &self.config {
            line.extend(["--config".into(), path.into()]);
        }
        for (key, value) in &self.flags {
            line.extend([format!("--{key}").into(), value.into()]);
        }
        line
    }
}

impl Args for ServeArguments {
    fn augment_args(command: clap::Command) -> clap::Command {
        let command = command
            .after_help(
                "Every setting can also come from the environment (QUORATE_NODE_ID) or a TOML \
                 file\n(node-id = 1). Flags override the environment, which overrides the file.\n\
                 With the suffix -file, a setting is read from a file (--node-id-file FILE).",
            )
            .arg(
                Arg::new("config")
                    .long("config")
                    .value_name("FILE")
                    .value_parser(clap::value_parser!(PathBuf))
                    .help("TOML file of settings [env: QUORATE_CONFIG]"),
            )
            .arg(
                Arg::new("print-config")
                    .long("print-config")
                    .action(ArgAction::SetTrue)
                    .help("Print the effective settings and their sources, and exit"),
            )
            .arg(
                Arg::new("check")
                    .long("check")
                    .action(ArgAction::SetTrue)
                    .help("Check settings, certificates, ports, data and archive, and exit"),
            )
            .arg(
                Arg::new("exit-with-parent")
                    .long("exit-with-parent")
                    .action(ArgAction::SetTrue)
                    .hide(true)
                    .help("Stop when standard input ends"),
            );
        let command = JoinArguments::augment_args(command);
        let file_forms = Config::settings()
            .iter()
            .flat_map(|setting| setting.names().skip(1));
        let command = command
            .args(file_forms.map(|name| Arg::new(name).long(name).value_name("FILE").hide(true)));
        Config::settings()
            .iter()
            .fold(command, |command, setting| match setting.heading() {
                Some(heading) => command.next_help_heading(heading).arg(flag(setting)),
                None => command.arg(flag(setting)),
            })
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

/// Builds the flag for a setting. Its value is validated later, with those of the other sources.
fn flag(setting: &'static Setting) -> Arg {
    let default = match setting.default {
        "" => String::new(),
        value => format!(" [default: {value}]"),
    };
    Arg::new(setting.key)
        .long(setting.key)
        .value_name(setting.value_name)
        .hide(setting.is_hidden)
        .help(format!("{}{default}", setting.help()))
}

impl FromArgMatches for ServeArguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut arguments = Self::default();
        arguments.update_from_arg_matches(matches)?;
        Ok(arguments)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.config = matches.get_one::<PathBuf>("config").cloned();
        self.print_config = matches.get_flag("print-config");
        self.check = matches.get_flag("check");
        self.exit_with_parent = matches.get_flag("exit-with-parent");
        self.join = JoinArguments::from_arg_matches(matches)?;
        self.flags = Config::settings()
            .iter()
            .flat_map(Setting::names)
            .filter_map(|name| Some((name, matches.get_one::<String>(name)?.clone())))
            .collect();
        Ok(())
    }
}

/// Runs a node until it is told to stop.
pub(crate) fn run(arguments: &ServeArguments) -> Result<ExitCode, Failure> {
    if let Some(advice) = arguments
        .config_file()
        .as_deref()
        .and_then(advice::for_file)
    {
        return Err(Failure::usage(advice));
    }
    if arguments.check && !arguments.print_config {
        return check(arguments);
    }
    let mut arguments = arguments.clone();
    if let (config, errors) = arguments.load_all()
        && errors.is_empty()
        && !arguments.print_config
    {
        server::finish_rejoin(&config.data_dir).map_err(Failure::usage)?;
    }
    let mut config = arguments.load_for_serving()?;
    if arguments.print_config {
        std::io::stdout().write_all(config.to_toml().as_bytes())?;
        return Ok(ExitCode::SUCCESS);
    }
    server::check_ownership(&config.data_dir).map_err(Failure::usage)?;
    if let Prepared::Stop = arguments.join.prepare(&config)? {
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(peer_bind) = arguments.join.peer_bind(&config)? {
        arguments = arguments.with_flags(vec![("peer-bind", peer_bind)]);
        config = arguments.load_for_serving()?;
    }
    if arguments.exit_with_parent {
        let deadline = config.shutdown_timeout + ORPHAN_GRACE;
        std::thread::spawn(move || stop_when_input_ends(deadline));
    }
    let reload = move || match arguments.load_all() {
        (config, errors) if errors.is_empty() => Ok(config),
        (_, errors) => Err(errors),
    };
    match server::serve(&config, Box::new(reload)) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error @ server::ServeError::Rejoins(_)) => Err(Failure::running(format!(
            "{error}; it cannot do that itself: {}",
            restart()
        ))),
        Err(error) => Err(Failure::of_node(&error, &config)),
    }
}

/// Replaces this process with a new start of its command line. Returns only if that fails.
fn restart() -> std::io::Error {
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    // An upgrade may have replaced the running file.
    let program = std::env::current_exe().ok().filter(|it| it.exists());
    let mut command = std::process::Command::new(program.unwrap_or_else(|| name.clone().into()));
    command.arg0(name).args(words).exec()
}

/// Names each mistake in a line of its own, and starts nothing.
fn check(arguments: &ServeArguments) -> Result<ExitCode, Failure> {
    let (config, errors) = arguments.load_all();
    for warning in config.warnings() {
        eprintln!("quorate: warning: {warning}");
    }
    let mut lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    // With mistakes in the settings, the ports and the directory may not be the intended ones.
    let errors = match lines.is_empty() {
        true => {
            let config = arguments.load_for_serving()?;
            let mut errors = server::check(&config);
            errors.extend(server::check_archive(&config).err());
            errors
        }
        false => server::check_certificate_files(&config),
    };
    lines.extend(errors.iter().map(ToString::to_string));
    if !lines.is_empty() {
        return Err(Failure::Usage(lines.join("\nquorate: ")));
    }
    if server::is_running(&config) {
        eprintln!("quorate: a node runs on this data directory, so the ports were not tried");
    }
    println!("the configuration is good");
    Ok(ExitCode::SUCCESS)
}

/// Stops this process when standard input closes, which happens however the parent dies. Tries a
/// graceful stop first.
fn stop_when_input_ends(deadline: Duration) {
    let mut input = std::io::stdin().lock();
    let mut ignored = [0; 64];
    while !matches!(input.read(&mut ignored), Ok(0) | Err(_)) {}
    if kill_process(getpid(), Signal::TERM).is_ok() {
        std::thread::sleep(deadline);
    }
    std::process::exit(1);
}
