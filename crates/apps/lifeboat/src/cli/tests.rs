use super::*;
use clap::FromArgMatches;

fn collect_leaves(command: &clap::Command, path: &str, found: &mut Vec<(String, clap::Command)>) {
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        let path = format!("{path} {}", below.get_name()).trim_start().to_owned();
        match below.has_subcommands() {
            true => collect_leaves(below, &path, found),
            false => found.push((path, below.clone())),
        }
    }
}

/// Every command that can be run, with the flags that it inherits.
fn runnable_commands() -> Vec<(String, clap::Command)> {
    let mut commands = Cli::build_commands();
    commands.build();
    let mut found = Vec::new();
    collect_leaves(&commands, "", &mut found);
    found
}

#[test]
fn help_speaks_of_the_connection_only_where_there_is_one() {
    let connected: Vec<_> = runnable_commands()
        .into_iter()
        .filter(|(_, command)| {
            !command.is_hide_set()
                && command.clone().render_long_help().to_string().contains("--cacert")
        })
        .map(|(path, _)| path)
        .collect();
    let expected = [
        "snapshot save",
        "member list",
        "endpoint status",
        "endpoint health",
        "endpoint hashkv",
        "cluster-health",
        "init",
        "backup",
        "doctor",
        "undelete",
        "history capture",
        "diff",
        "confirm",
        "recover plan",
        "recover replace",
    ];
    assert_eq!(connected, expected);
}

#[test]
fn help_speaks_of_releases_only_where_etcds_tools_have_the_command() {
    for (path, command) in runnable_commands() {
        let help = command.clone().render_long_help().to_string();
        let of_etcd = ETCD_COMMANDS.iter().any(|name| path.starts_with(name));
        assert_eq!(help.contains("--etcd-version"), of_etcd, "{path}");
    }
}

#[test]
fn the_man_page_of_every_flag_names_both_of_its_variables() {
    let command = Cli::command();
    let connection = ConnectionArgs::augment_args(clap::Command::new("connection"));
    let of_connection = connection.get_arguments().filter(|flag| !flag.is_hide_set());
    let of_results = ["write_out", "etcd_version"];
    let of_results =
        command.get_arguments().filter(|flag| of_results.contains(&flag.get_id().as_str()));
    let mut flags = 0;
    for flag in of_connection.chain(of_results) {
        let name = flag.get_id().as_str().to_uppercase();
        let help = flag.get_long_help().unwrap().to_string();
        assert!(help.contains(&format!("[env: LIFEBOAT_{name}, ETCDCTL_{name}]")), "{help}");
        flags += 1;
    }
    assert_eq!(flags, 17);
}

#[test]
fn etcds_exit_codes_are_only_for_who_names_a_release_of_its_tool() {
    let health = Command::ClusterHealth(live::ClusterHealthArgs {});
    let codes = |invoked_as, release| health.exit_codes(invoked_as, release);
    assert_eq!(codes(InvokedAs::Lifeboat, Some(EtcdVersion::V3_6)), ExitCodes::Lifeboat);
    assert_eq!(codes(InvokedAs::EtcdTool, None), ExitCodes::Lifeboat);
    let named = codes(InvokedAs::EtcdTool, Some(EtcdVersion::V3_4));
    assert_eq!(named, ExitCodes::ClusterHealth);
}

#[test]
fn flags_of_the_connection_are_taken_by_any_command_at_any_place() {
    for line in [
        ["lifeboat", "--endpoints", "a:1", "list"],
        ["lifeboat", "list", "--endpoints", "a:1"],
        ["lifeboat", "backup", "--endpoints", "a:1"],
    ] {
        let matches = Cli::build_commands().try_get_matches_from(line).unwrap();
        let cli = Cli::from_arg_matches(&matches).unwrap();
        assert!(cli.connection.names_endpoints(), "{line:?}");
    }
    let line = ["etcdctl", "snapshot", "status", "x.db", "--cacert", "ca", "-w", "json"];
    let matches = Cli::build_commands().try_get_matches_from(line).unwrap();
    assert_eq!(Cli::from_arg_matches(&matches).unwrap().write_out, Some(Format::Json));
}

/// The commands that take a repository, but work on none of its backups in particular.
const COMMANDS_WITHOUT_A_BACKUP: [&str; 15] = [
    "init",
    "list",
    "prune",
    "confirm",
    "status",
    "console",
    "doctor",
    "recover replace",
    "history capture",
    "history status",
    "history fill",
    "history base",
    // Their `--at` is a state of the member whose directory they read.
    "backup",
    "snapshot save",
    "repair",
];

/// The arguments of a command's example, without the program and any backup.
fn read_example(command: &clap::Command) -> Vec<String> {
    let description = command.get_long_about().unwrap().to_string();
    let (_, example) = description.split_once("\nExample:\n").unwrap();
    let words = example.split_whitespace().take_while(|word| !["|", ">"].contains(word));
    let mut words: Vec<_> = words.filter(|word| *word != "\\").map(str::to_owned).collect();
    if let Some(at) = words.iter().position(|word| word == "--at") {
        words.drain(at..at + 2);
    }
    words.retain(|word| !["latest", "--all"].contains(&word.as_str()));
    words
}

#[test]
fn every_command_that_reads_a_backup_takes_every_form_of_its_name() {
    let mut checked = 0;
    for (path, command) in runnable_commands() {
        let has_repository = command.get_arguments().any(|flag| flag.get_id() == "repo");
        if !has_repository || COMMANDS_WITHOUT_A_BACKUP.contains(&path.as_str()) {
            continue;
        }
        let operand = command.get_positionals().next().and_then(Arg::get_value_names);
        let has_operand = operand.is_some_and(|names| names[0].contains("BACKUP"));
        let name = "00000000000000000421-20261225T124102Z";
        for backup in [name, "421-2026", "before-v1.30", "mark:calm", "latest"] {
            let mut words = read_example(&command);
            let place = 1 + path.split(' ').count();
            if path == "log" {
                // Its first operand selects the backup, so it needs no flag.
                words[place] = backup.to_owned();
                Cli::build_commands().try_get_matches_from(words).unwrap();
                continue;
            }
            let flag = format!("--at={backup}");
            for argument in
                [Some(flag.as_str()), has_operand.then_some(backup)].into_iter().flatten()
            {
                let mut words = words.clone();
                words.insert(place, argument.to_owned());
                if let Err(error) = Cli::build_commands().try_get_matches_from(&words) {
                    panic!("{}: {error}", words.join(" "));
                }
            }
        }
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}

#[test]
fn every_command_takes_y_for_yes() {
    for (path, command) in runnable_commands() {
        let yes = command.get_arguments().find(|flag| flag.get_long() == Some("yes"));
        assert_eq!(yes.and_then(Arg::get_short), Some('y'), "{path}");
    }
}

#[test]
fn only_the_context_reads_variables_and_config_files() {
    let mut directories = vec![PathBuf::from("src")];
    let mut found = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            let code = std::fs::read_to_string(&path).unwrap();
            let reads = ["env::var", "Settings::load", "runtime::Builder"];
            // The real tool runs a command line that was not parsed, so it has no context.
            let is_exempt = ["src/context", "src/real_tool.rs", "src/cli/tests.rs"]
                .iter()
                .any(|exempt| path.starts_with(exempt));
            if !is_exempt && reads.iter().any(|read| code.contains(read)) {
                found.push(path);
            }
        }
    }
    assert!(found.is_empty(), "{found:?}");
}
