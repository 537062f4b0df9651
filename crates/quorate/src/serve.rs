//! `quorate serve`: runs one node.

use std::{io::Write, os::unix::process::CommandExt as _, process::ExitCode, time::Duration};

use crate::{
    convert_config::advice,
    failure::Failure,
    joining::Prepared,
    orphan, redis_files,
    restore::at_start,
    serve_arguments::{ServeArguments, explain},
};

/// Extra time for an orphaned node to stop, beyond its shutdown timeout.
const ORPHAN_GRACE: Duration = Duration::from_secs(5);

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
    redis_files::check(&config)?;
    server::check_ownership(&config.data_dir).map_err(Failure::usage)?;
    if arguments.exit_with_parent {
        let deadline = config.shutdown_timeout + ORPHAN_GRACE;
        std::thread::spawn(move || orphan::stop_when_input_ends(deadline));
    }
    at_start::check_unfinished(&config)?;
    at_start::remove_unfinished(&config)?;
    if !server::has_data(&config).map_err(Failure::usage)? {
        match arguments.join.prepare(&config, arguments.config_file())? {
            Prepared::Serve => {}
            Prepared::Restore => at_start::restore_latest(&config)?,
            Prepared::RestorePoint => at_start::restore_point(&config)?,
            Prepared::Stop => return Ok(ExitCode::SUCCESS),
        }
    }
    if arguments.join.found {
        let dir = config.data_dir.display();
        println!("{dir} holds a new cluster: start its node without --found");
        return Ok(ExitCode::SUCCESS);
    }
    let start = server::confirm_restored(&config);
    if start.map_err(|error| Failure::of_node(&error, &config))? == server::Start::Stop {
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(peer_bind) = arguments.join.peer_bind(&config)? {
        arguments = arguments.with_flags(vec![("peer-bind", peer_bind)]);
        config = arguments.load_for_serving()?;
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
    let mut lines: Vec<String> = errors.iter().map(explain).collect();
    // With mistakes in the settings, the ports and the directory may not be the intended ones.
    match lines.is_empty() {
        true => lines = check_surroundings(arguments)?,
        false => lines.extend(texts(server::check_certificate_files(&config))),
    }
    if !lines.is_empty() {
        return Err(Failure::Usage(lines.join("\nquorate: ")));
    }
    if server::is_running(&config) {
        eprintln!("quorate: a node runs on this data directory, so the ports were not tried");
    }
    println!("the configuration is good");
    Ok(ExitCode::SUCCESS)
}

/// Returns the faults of the node's files, ports and archive. A node with data serves while the archive's
/// store is away, so an outage is only a warning: scripts start the node only if the check passes.
fn check_surroundings(arguments: &ServeArguments) -> Result<Vec<String>, Failure> {
    let config = arguments.load_for_serving()?;
    let may_join = config.join.is_some();
    let mut errors = server::check(&config);
    if may_join {
        // The start finishes an interrupted join.
        errors.retain(|error| !matches!(error, server::ServeError::NotJoined { .. }));
    }
    let mut lines = texts(errors);
    let unfinished = at_start::check_unfinished(&config);
    lines.extend(unfinished.err().map(Failure::into_line));
    lines.extend(redis_files::check(&config).err().map(Failure::into_line));
    let options = arguments.join.options(&config, arguments.config_file());
    let foresee = || {
        let start = server::foresee(&config)?;
        if !server::has_data(&config)? {
            server::check_lone_start(&config, &options, start)?;
        }
        Ok::<_, server::ServeError>(start)
    };
    match server::check_archive(&config) {
        Err(error) if arguments.require_archive || error.is_archive_mistake() => {
            lines.push(error.to_string());
        }
        Err(error) => eprintln!("quorate: warning: {error}"),
        // A node that only joins ignores the archive.
        Ok(()) if !lines.is_empty() || (may_join && config.cluster.is_empty()) => {}
        Ok(()) => match foresee() {
            Ok(server::Start::RestorePoint) if arguments.require_archive => {
                lines.extend(
                    at_start::check_source(&config)
                        .err()
                        .map(Failure::into_line),
                );
            }
            Ok(_) => {}
            Err(error)
                if config.serves_peers() || (error.may_pass() && !arguments.require_archive) =>
            {
                eprintln!("quorate: warning: unless another node has this cluster's data: {error}");
            }
            Err(error) => lines.push(error.to_string()),
        },
    }
    Ok(lines)
}

fn texts(errors: Vec<server::ServeError>) -> Vec<String> {
    errors.iter().map(ToString::to_string).collect()
}
