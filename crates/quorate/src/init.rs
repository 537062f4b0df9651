//! `quorate init`: writes the whole setup of a production cluster into one new folder.
//!
//! [`plan`] checks the arguments, [`files`] makes all contents in memory, and this module stores them.

pub(crate) mod balancer;
mod files;
pub(crate) mod plan;

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args;
use serde_json::json;

use self::{files::NewFile, plan::Plan};
use crate::{failure::Failure, invitation, outcome::Format};

/// The arguments of `quorate init`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  quorate init db1=eu-west-1a db2=eu-west-1b db3=eu-west-1c --balancer db.example.com"
)]
pub(crate) struct InitArguments {
    /// The machines, each with its availability zone. The nodes and the clients must reach them by these names or
    /// addresses.
    #[arg(value_name = "HOST=ZONE", required = true, value_delimiter = ',')]
    machines: Vec<String>,
    /// Name of the cluster. Give each of your clusters its own.
    #[arg(long, value_name = "NAME", default_value = "quorate")]
    name: String,
    /// Name by which applications reach the balancer. With the default, each application's machine runs its own.
    #[arg(long, value_name = "HOST[:PORT]", default_value = "localhost")]
    balancer: String,
    /// Place for point-in-time recovery. Give s3://BUCKET/PREFIX, or a directory that all machines share.
    #[arg(long, value_name = "ADDRESS")]
    archive: Option<String>,
    /// Name of the machines' region. Standbys can later join from another one.
    #[arg(long, value_name = "NAME", default_value = plan::FIRST_REGION)]
    region: String,
    /// Name of the application's user.
    #[arg(long, value_name = "NAME", default_value = "app")]
    user: String,
    /// The new folder for all files. [default: NAME-setup]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    format: Format,
}

/// Writes the setup, and prints the next steps. The output has no secret.
pub(crate) fn run(arguments: &InitArguments) -> Result<ExitCode, Failure> {
    let plan = Plan::of(arguments).map_err(|mistakes| {
        Failure::Usage(format!(
            "{}; nothing was written",
            mistakes.join("\nquorate: ")
        ))
    })?;
    let dir = arguments.dir.clone();
    let dir = dir.unwrap_or_else(|| format!("{}-setup", plan.name).into());
    let files = files::all(&plan)?;
    store(&dir, &files)?;
    for warning in plan::warnings(plan.machines.iter().map(|it| it.zone.as_deref())) {
        eprintln!("quorate: warning: {warning}");
    }
    let path = |name: &str| dir.join(name).to_string_lossy().into_owned();
    let machines = plan.machines.iter().map(|it| {
        json!({"id": it.id, "host": it.host, "zone": it.zone, "folder": path(&it.folder()),
            "invitation": path(&invitation::file_name(&it.host))})
    });
    let json = json!({
        "machines": Vec::from_iter(machines),
        "balancer": path(files::BALANCER),
        "application": path(files::APPLICATION),
    });
    let text = format!(
        "The setup is in {}. Run the next commands in that folder; its README repeats them.\n\n{}",
        dir.display(),
        files::steps(&plan)
    );
    arguments.format.print(text.trim_end(), json)
}

/// Creates the folder with all files, or leaves nothing.
fn store(dir: &Path, files: &[NewFile]) -> Result<(), Failure> {
    let shown = dir.display();
    let parent = dir.parent().unwrap_or(dir);
    let created =
        fs::create_dir_all(parent).and_then(|()| DirBuilder::new().mode(0o700).create(dir));
    created.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists if dir.symlink_metadata().is_ok() => Failure::usage(format!(
            "{shown} exists, and may hold the keys of a running cluster: choose another --dir; nothing was written"
        )),
        _ => Failure::running(format!(
            "cannot create {shown}: {error}; choose another --dir; nothing was written"
        )),
    })?;
    let written = files.iter().try_for_each(|file| write(dir, file));
    written.map_err(|error| {
        let outcome = match fs::remove_dir_all(dir) {
            Ok(()) => "nothing was kept",
            Err(_) => "delete that incomplete folder",
        };
        Failure::running(format!("cannot write into {shown}: {error}; {outcome}"))
    })
}

fn write(dir: &Path, file: &NewFile) -> io::Result<()> {
    let path = dir.join(&file.path);
    let folder = path.parent().unwrap_or(dir);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    let mode = if file.is_secret { 0o600 } else { 0o644 };
    let mut options = File::options();
    let mut created = options.write(true).create_new(true).mode(mode).open(path)?;
    created.write_all(file.text.as_bytes())?;
    created.sync_all()
}
