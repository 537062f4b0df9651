//! The arguments of `quorate serve`, which `restore` and `dev` take too.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};
use server::config::table::{Row, Table};
use server::config::{Config, ConfigError, Mark, Origin, Problem, Setting};

use crate::{container, failure::Failure, invitation::settings::Settings, joining::JoinArguments};

/// Arguments of `quorate serve`. Each row of the settings table becomes a flag.
#[derive(Debug, Default, Clone)]
pub(crate) struct ServeArguments {
    config: Option<PathBuf>,
    /// Prints the configuration instead of running.
    pub(crate) print_config: bool,
    /// Checks the configuration instead of running.
    pub(crate) check: bool,
    /// Makes a fault of the archive's store fail the check.
    pub(crate) require_archive: bool,
    /// Stops the node when standard input ends.
    pub(crate) exit_with_parent: bool,
    /// Arguments for a node without data.
    pub(crate) join: JoinArguments,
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
        Config::load(file.as_deref(), variable, &self.flags)
            .map_err(|it| Failure::Usage(explain(&it)))
    }

    /// Loads the configuration for running a node. The list of first members may omit this node if
    /// it has data or may join.
    pub(crate) fn load_for_serving(&self) -> Result<Config, Failure> {
        let file = self.config_file();
        let variable = |name: &str| std::env::var(name).ok();
        let config = Config::load_any(file.as_deref(), variable, &self.flags);
        let config = config.map_err(|it| Failure::Usage(explain(&it)))?;
        self.join.check(&config)?;
        match config.join.is_some() || server::has_data(&config).is_ok_and(|has_data| has_data) {
            true => Ok(config),
            false if is_invited(&config, file.as_deref()) => Err(Failure::usage(format!(
                "{} holds no data, but this node has joined a cluster, so nothing was started: mount \
                 the data, or repeat an interrupted `quorate join`; if the data is lost, run `quorate \
                 invite {}` on another member",
                config.data_dir.display(),
                config.reached_at().host
            ))),
            false => self.load_from_environment(),
        }
    }

    /// Reads all sources, and returns every mistake in them.
    pub(crate) fn load_all(&self) -> (Config, Vec<ConfigError>) {
        let variable = |name: &str| std::env::var(name).ok();
        Config::load_all(self.config_file().as_deref(), variable, &self.flags)
    }

    pub(crate) fn config_file(&self) -> Option<PathBuf> {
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

/// Returns true if `quorate join` has installed these settings for a running cluster.
fn is_invited(config: &Config, file: Option<&Path>) -> bool {
    let is_installed = |file| Settings::read(file).is_ok_and(|it| it.is_installed());
    let is_listed = config.cluster.is_empty() || config.cluster.get(config.node_id).is_some();
    !is_listed && file.is_some_and(is_installed)
}

/// Returns the line for a mistake in the settings. It names the variable for the password to those
/// who configure the node by variables.
pub(crate) fn explain(error: &ConfigError) -> String {
    match error.problem() {
        Problem::UnprotectedClients {
            key,
            address,
            origin,
        } if container::is_inside() || matches!(origin, Origin::Environment { .. }) => {
            format!(
                "{key} = {address} ({origin}) can be reached by other machines, and nothing protects it: \
                 set a password with the variable QUORATE_REQUIREPASS or with --requirepass, or bind to \
                 127.0.0.1 (QUORATE_PROTECTED_MODE=no turns this check off)"
            )
        }
        _ => error.to_string(),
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
                    .help("Check settings, certificates, ports, directories and archive, and exit"),
            )
            .arg(
                Arg::new("require-archive")
                    .long("require-archive")
                    .action(ArgAction::SetTrue)
                    .requires("check")
                    .help(
                        "Make `serve --check` fail also if the archive's store is away or full, or if restore-from lacks its point",
                    ),
            )
            .arg(
                Arg::new("exit-with-parent")
                    .long("exit-with-parent")
                    .action(ArgAction::SetTrue)
                    .hide(true)
                    .help("Stop when standard input ends"),
            );
        let command = JoinArguments::augment_args(command);
        let file_forms = Config::rows()
            .iter()
            .flat_map(|setting| setting.names().skip(1));
        let command = command
            .args(file_forms.map(|name| Arg::new(name).long(name).value_name("FILE").hide(true)));
        Config::rows().iter().fold(command, |command, setting| {
            let remark = match setting.key {
                "cluster" => " The --cluster of tools such as `quorate status` takes client addresses instead.",
                _ => "",
            };
            match setting.heading() {
                Some(heading) => command.next_help_heading(heading),
                None => command,
            }
            .arg(flag(setting, remark))
        })
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

/// Builds the flag for a setting. Its value is validated later, with those of the other sources.
pub(crate) fn flag(setting: &Row<impl Table>, remark: &str) -> Arg {
    let default = match setting.default {
        "" => String::new(),
        value => format!(" [default: {value}]"),
    };
    Arg::new(setting.key)
        .long(setting.key)
        .value_name(setting.value_name)
        .hide(setting.has(Mark::Hidden))
        .help(format!("{}{remark}{default}", setting.help()))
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
        self.require_archive = matches.get_flag("require-archive");
        self.exit_with_parent = matches.get_flag("exit-with-parent");
        self.join = JoinArguments::from_arg_matches(matches)?;
        self.flags = Config::rows()
            .iter()
            .flat_map(Setting::names)
            .filter_map(|name| Some((name, matches.get_one::<String>(name)?.clone())))
            .collect();
        Ok(())
    }
}
