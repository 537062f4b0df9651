//! Makes `~` work in every path on the command line, also in `--flag=~/path`.

use std::{any::TypeId, path::PathBuf};

use clap::{
    Arg, Command,
    builder::{PathBufValueParser, TypedValueParser},
};
use server::config::expand_home;

/// Makes all path arguments of a command and its subcommands expand `~`.
pub(crate) fn expanding_home(command: Command) -> Command {
    let expanding = |arg: Arg| match arg.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
        true => arg.value_parser(PathBufValueParser::new().try_map(|path| expand_home(&path))),
        false => arg,
    };
    command.mut_args(expanding).mut_subcommands(expanding_home)
}
