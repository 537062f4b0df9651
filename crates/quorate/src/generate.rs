//! `quorate generate`: man pages, shell completions and the sample configuration, made from the
//! same tables as the help.

use std::{io::Write, path::PathBuf, process::ExitCode};

use clap::Subcommand;
use server::config::{Config, Mark};

use crate::{failure::Failure, help::wrapped};

/// The width of comments in the sample configuration.
const LINE_WIDTH: usize = 100;

/// The files that `quorate generate` makes.
#[derive(Debug, Subcommand)]
pub(crate) enum GenerateCommand {
    /// Write a man page for each subcommand into a directory.
    Man {
        /// The directory; it is created if it is missing.
        directory: PathBuf,
    },
    /// Print the completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print a configuration file with every setting commented out.
    Config,
}

/// Makes the file for `program`, which is the whole command line.
pub(crate) fn run(
    command: &GenerateCommand,
    mut program: clap::Command,
) -> Result<ExitCode, Failure> {
    let mut output = Vec::new();
    match command {
        GenerateCommand::Man { directory } => std::fs::create_dir_all(directory)
            .and_then(|()| clap_mangen::generate_to(program, directory))
            .map_err(|error| {
                Failure::running(format!(
                    "cannot write man pages into {}: {error}",
                    directory.display()
                ))
            })?,
        GenerateCommand::Completions { shell } => {
            clap_complete::generate(*shell, &mut program, "quorate", &mut output);
        }
        GenerateCommand::Config => output = sample_config().into_bytes(),
    }
    std::io::stdout().write_all(&output)?;
    Ok(ExitCode::SUCCESS)
}

fn sample_config() -> String {
    let mut text = String::from(
        "## Every setting of `quorate serve` with its default, or with a placeholder if it has none.\n\
         ## `quorate init` writes a whole setup.\n",
    );
    for setting in Config::rows()
        .iter()
        .filter(|setting| !setting.has(Mark::Hidden))
    {
        if let Some(heading) = setting.heading() {
            text += &format!("\n{:#<LINE_WIDTH$}\n", format!("#### {heading} "));
        }
        for line in wrapped(&setting.help(), LINE_WIDTH - "## ".len()) {
            text += &format!("\n## {line}");
        }
        let value = match setting.default {
            "" => setting.value_name,
            default => default,
        };
        text += &format!("\n# {} = \"{value}\"\n", setting.key);
    }
    text
}
