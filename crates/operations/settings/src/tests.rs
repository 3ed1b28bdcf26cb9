use super::*;
use std::fmt::Write as _;

/// A sound file, in whose place something can be put.
fn yaml(edit: impl Fn(String) -> String) -> String {
    edit(
        "clusters:
- name: prod
  endpoints: [http://127.0.0.1:2379]
  repositories: [disk]
  schedule: {cron: '0 * * * *'}
repositories:
- name: disk
  url: /tmp/x
"
        .to_owned(),
    )
}

fn problems(yaml: &str) -> Vec<String> {
    Settings::parse(yaml).unwrap().check().iter().map(ToString::to_string).collect()
}

#[test]
fn a_short_file_is_enough() {
    let settings = Settings::parse(&yaml(|y| y)).unwrap();
    assert_eq!(settings.check(), []);
    assert!(settings.http.listen.unwrap().ip().is_loopback());
    assert_eq!(settings.stop_grace.0.as_secs(), 30);
}

#[test]
fn the_example_is_read_and_only_misses_files_and_a_key_of_ones_own() {
    let settings = Settings::parse(Settings::example()).unwrap();
    let problems = settings.check();
    let of_keys = |problem: &&Problem| problem.at.contains(".recipients[");
    assert_eq!(problems.iter().filter(of_keys).count(), 2, "no placeholder is a key: {problems:?}");
    for problem in problems.iter().filter(|problem| !of_keys(problem)) {
        assert!(
            problem.what.contains("cannot read") || problem.what.contains("does not exist"),
            "{problem}"
        );
    }
    assert_eq!(settings.clusters[0].verify.as_ref().unwrap().sample.of.get(), 7);
}

#[test]
fn the_example_is_read_also_with_everything_that_it_only_shows() {
    // A line that is commented out, and whose comment is not prose, is a setting.
    let all: Vec<String> = Settings::example()
        .lines()
        // The long forms replace the short ones.
        .filter(|line| {
            !["schedule:", "history:", "verify:"].iter().any(|key| line.trim().starts_with(key))
        })
        .map(|line| {
            let (indent, rest) = line.split_at(line.len() - line.trim_start().len());
            let setting = rest.strip_prefix("# ").filter(|rest| {
                let key = rest.trim_start().trim_start_matches("- ").split(':').next().unwrap();
                rest.contains(':') && key.chars().all(|c| c.is_ascii_lowercase() || c == '-')
            });
            setting.map_or_else(|| line.to_owned(), |setting| format!("{indent}{setting}"))
        })
        .collect();
    let settings =
        Settings::parse(&all.join("\n")).unwrap_or_else(|e| panic!("{e:?}\n{}", all.join("\n")));
    assert_eq!(settings.hooks.len(), 2);
    assert!(settings.clusters[0].password_file.is_some() && settings.spool.is_some());
}

#[test]
fn a_setting_that_does_not_exist_is_refused_with_its_line() {
    let wrong = yaml(|y| y.replace("  endpoints", "  endpionts"));
    let error = Settings::parse(&wrong).unwrap_err();
    let text = std::error::Error::source(&error).unwrap().to_string();
    assert!(text.contains("endpionts") && text.contains('3'), "{text}");
}

#[test]
fn everything_that_is_wrong_is_told_at_once() {
    let wrong = yaml(|y| {
        y.replace("[disk]", "[disk, s3]").replace("0 * * * *", "0 25 * * *")
            + "http: {listen: '0.0.0.0:9812'}\nhooks: [{on: []}]\nspool: /nowhere\n"
            + "retries: {attempts: 0}\n"
    });
    let problems = problems(&wrong).join("\n");
    for part in [
        "clusters.prod.repositories: unknown repository \"s3\"",
        "clusters.prod.schedule",
        "http.listen",
        "hooks[0].on",
        "hooks[0]: requires either",
        "spool: ",
        "retries.attempts",
    ] {
        assert!(problems.contains(part), "{part:?} is not in\n{problems}");
    }
}

#[test]
fn two_of_one_name_are_refused() {
    let cluster = "- {name: prod, endpoints: [x], repositories: [disk], schedule: {cron: '@daily', time-zone: Mars/X}}\n";
    let wrong = yaml(|y| y.replace("repositories:\n-", &format!("{cluster}repositories:\n-")));
    let problems = problems(&wrong).join("\n");
    assert!(problems.contains("duplicate name \"prod\""), "{problems}");
    assert!(problems.contains("Mars/X"), "{problems}");
}

#[test]
fn keys_are_not_put_in_the_clear_unless_told_so() {
    let wrong = yaml(|y| y.replace("  schedule", "  include: [/]\n  schedule"));
    assert!(problems(&wrong)[0].contains("stored unencrypted"));
    let right = yaml(|y| {
        y.replace("  schedule", "  include: [/]\n  include-unencrypted: true\n  schedule")
    });
    assert_eq!(problems(&right), [""; 0]);
}

#[test]
fn outside_of_loopback_both_a_certificate_and_a_token_are_needed() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, "text\n").unwrap();
        path.display().to_string()
    };
    let (pem, token) = (file("pem"), file("token"));
    let item = |label| format!("-----BEGIN {label}-----\nMAA=\n-----END {label}-----\n");
    std::fs::write(&pem, item("CERTIFICATE") + &item("PRIVATE KEY")).unwrap();
    let tls = format!("tls: {{cert: {pem}, key: {pem}}}");
    let listen =
        |rest: &str| problems(&yaml(|y| format!("{y}http: {{listen: '[::]:9812'{rest}}}\n")));
    assert_eq!(listen("").len(), 1);
    assert_eq!(listen(&format!(", {tls}")).len(), 1);
    assert_eq!(listen(&format!(", token-file: {token}")).len(), 1);
    assert_eq!(listen(&format!(", {tls}, token-file: {token}")), [""; 0]);
}

#[test]
fn an_endpoint_must_be_one() {
    let endpoints =
        |list: &str| problems(&yaml(|y| y.replace("[http://127.0.0.1:2379]", list))).join("\n");
    for wrong in ["['foo://bar']", "[http://127.0.0.1:2379, '']"] {
        let problems = endpoints(wrong);
        assert!(problems.starts_with("clusters.prod.endpoints: "), "{wrong}: {problems:?}");
    }
    assert_eq!(endpoints("['10.0.0.1:2379', 'unix:///run/etcd.sock']"), "");
}

#[test]
fn a_repository_is_an_absolute_path_or_the_url_of_a_store_with_settings_that_it_has() {
    let url = |url: &str| problems(&yaml(|y| y.replace("/tmp/x", url))).join("\n");
    for (wrong, told) in [
        ("backups", "repositories.disk.url: \"backups\" is neither a URL nor an absolute path"),
        ("./backups", "neither a URL nor an absolute path"),
        ("ftp://host/x", "unknown store type; use file"),
        ("'nas:/srv/etcd'", "unknown store type; use file"),
        ("s3://bucket\n  options: {regio: x}", "regio"),
    ] {
        let problems = url(wrong);
        assert!(problems.contains(told) && problems.lines().count() == 1, "{wrong}: {problems:?}");
    }
    assert_eq!(url("s3://bucket\n  options: {region: x}"), "");
    assert_eq!(url("file:///var/backups"), "");
}

#[test]
fn credentials_of_a_store_are_whole_and_have_their_names() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "x\n").unwrap();
    let of = |names: &[&str]| {
        let files: Vec<_> =
            names.iter().map(|name| format!("{name}: {}", file.path().display())).collect();
        let files = format!("/tmp/x\n  credential-files: {{{}}}", files.join(", "));
        problems(&yaml(|y| y.replace("/tmp/x", &files))).join("\n")
    };
    assert_eq!(of(&["access-key-id", "secret-access-key"]), "");
    assert_eq!(of(&["access-key-id", "secret-access-key", "session-token"]), "");
    assert!(of(&["access-key-id"]).contains("must be set together"));
    assert!(of(&["session-token"]).contains("must be set together"));
    assert!(of(&["access_key_id"]).contains("\"access_key_id\" is not one of access-key-id, "));
}

#[test]
fn a_hook_that_could_not_be_run_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script");
    std::fs::write(&script, "#!/bin/sh\n").unwrap();
    let command = |program: &str| {
        problems(&yaml(|y| format!("{y}hooks: [{{on: [success], command: ['{program}']}}]\n")))
            .join("\n")
    };
    let script_text = script.to_str().unwrap();
    assert!(command(script_text).contains("hooks[0].command: cannot run "), "not executable");
    std::fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    assert_eq!(command(script_text), "");
    assert!(command(folder.path().to_str().unwrap()).contains("not a regular file"));
    assert!(command("/nowhere/program").contains("hooks[0].command: cannot run /nowhere/program"));
    assert!(command("lifeboat-no-such-program").contains("not found in PATH"));
    // What belongs into a file of its own, or into further items, may be a secret.
    for secret in
        ["curl -H hunter2", "/nowhere/curl -H hunter2", "https://hooks.example.com/hunter2"]
    {
        let told = command(secret);
        assert!(told.contains("hooks[0].command: ") && !told.contains("hunter2"), "{told}");
    }
    assert_eq!(command("sh"), "");
}

#[test]
fn a_word_that_is_no_level_is_refused_as_it_would_silence_all_logs() {
    let level =
        |level: &str| problems(&yaml(|y| format!("{y}log: {{level: '{level}'}}\n"))).join("\n");
    assert!(level("loud").contains("log.level: \"loud\" is not a log level"));
    assert!(level("info,repository").contains("\"repository\""));
    assert!(level("info,repository=loud").contains("log.level"));
    for right in ["info", "WARN", "off", "info,repository=debug"] {
        assert_eq!(level(right), "", "{right}");
    }
}

#[test]
fn settings_that_were_emptied_are_the_default() {
    let full = yaml(|y| y);
    let emptied = yaml(|y| {
        y.replace(
            "  schedule: {cron: '0 * * * *'}\n",
            "  schedule:\n    cron: '0 * * * *'\n    jitter:\n    time-zone:\n    catch-up:\n",
        )
        .replace(
            "  repositories:",
            "  tls:\n  include:\n  prune:\n  hash-mismatch:\n  repositories:",
        ) + "  options:\n  credential-files:\n  recipients:\n  identities:\n  retention:\n  compression-level:\n\
               spool:\nparallel-backups:\nretries:\nstop-grace:\nhttp:\n  # listen: x\nhooks:\nlog:\n"
    });
    let read = |yaml: &str| format!("{:?}", Settings::parse(yaml).unwrap());
    assert_eq!(read(&emptied), read(&full));
    let nothing = Settings::parse("clusters:\nrepositories:\n").unwrap().check();
    assert_eq!(nothing.len(), 2, "{nothing:?}");
}

#[test]
fn a_secret_that_stands_where_its_file_belongs_is_not_repeated() {
    for setting in ["  password-file: hunter2\n  user: x\n", "  password: hunter2\n"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            file.path(),
            yaml(|y| y.replace("  schedule", &format!("{setting}  schedule"))),
        )
        .unwrap();
        let error = Settings::load_with(file.path(), RequiredFiles::All).unwrap_err();
        let told = format!("{error:?} {}", etcd_live::one_line(&error));
        assert!(told.contains("line 5") && !told.contains("hunter2"), "{told}");
    }
}

#[test]
fn a_problem_of_a_file_names_its_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    std::fs::write(file.path(), yaml(|y| format!("{y}  recipients:\n  - {key}\n"))).unwrap();
    let error = Settings::load(file.path()).unwrap_err().to_string();
    assert!(error.contains("an example key") && error.contains("(line 10)"), "{error}");
}

#[test]
fn the_summary_says_when_where_what_is_kept_and_who_reads_it() {
    let identity = tempfile::NamedTempFile::new().unwrap();
    let secret = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
    std::fs::write(identity.path(), secret).unwrap();
    let public = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj";
    let settings = |identities: &str| {
        let yaml = yaml(|y| {
            y.replace("'0 * * * *'", "'0 3 * * *', time-zone: Europe/Berlin")
                .replace("  schedule", "  verify: {cron: '30 4 * * *'}\n  schedule")
                + &format!("  recipients: [{public}]\n  identities: [{identities}]\n")
                + "  retention: {keep-last: 3, keep-daily: 7, keep-within: 6m}\n"
        });
        Settings::parse(&yaml).unwrap().summarize("2026-12-18T12:00:00Z".parse().unwrap())
    };
    let summary = settings(&identity.path().display().to_string());
    let text = summary.to_string();
    for part in [
        "Sat 2026-12-19 03:00 Europe/Berlin, then Sun 2026-12-20 03:00 Europe/Berlin",
        "Sat 2026-12-19 04:30 UTC",
        "kept in disk: the latest 3, 7 daily, all from the last 6mo",
        "/tmp/x",
        public,
        "an identity in this configuration",
    ] {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
    assert_eq!(summary.notes.len(), 1, "{:?}", summary.notes);
    assert!(
        summary.notes[0].starts_with("repositories.disk.retention.keep-within: `m` means months")
    );
    let sealed = settings("");
    assert_eq!(sealed.repositories[0].readable_here, Some(false));
    assert!(
        sealed.limits[0].contains("`verify` of cluster prod cannot read"),
        "{:?}",
        sealed.limits
    );
}

#[test]
fn lengths_of_time_are_read() {
    let span = |text: &str| text.parse::<Span>().map(|span| span.0.as_secs());
    assert_eq!([span("30s"), span("1h30m"), span("2d")], [Ok(30), Ok(5400), Ok(172_800)]);
    assert_eq!([span("1d12h"), span("5m"), span("1w")], [Ok(129_600), Ok(300), Ok(604_800)]);
    assert!(
        span("-1s").is_err() && span("soon").is_err() && span("99999999999999999999d").is_err()
    );
}

/// A setting, as its doc comment describes it.
struct DocumentedSetting {
    /// The struct that it belongs to, without `Settings` at its end.
    section: String,
    name: String,
    kind: String,
    text: String,
    /// What the sentence that begins with "Default:" says.
    default: Option<String>,
    is_required: bool,
}

impl DocumentedSetting {
    fn new(section: &str, name: &str, kind: &str, doc: &str, is_required: bool) -> Self {
        let (text, default) = match doc.split_once("Default: ") {
            Some((text, default)) => (text.trim(), Some(default.trim_end_matches('.').to_owned())),
            None => (doc, None),
        };
        Self {
            section: section.to_owned(),
            name: name.replace('_', "-"),
            kind: kind.to_owned(),
            text: text.to_owned(),
            default,
            is_required,
        }
    }

    /// The line of a table.
    fn row(&self) -> String {
        let default = match &self.default {
            _ if self.is_required => "required",
            Some(default) => default,
            None => {
                let is_empty =
                    ["Option<", "Vec<", "BTreeMap<"].iter().any(|k| self.kind.starts_with(k));
                let is_section = !is_empty && describe_kind(&self.kind).starts_with('[');
                assert!(
                    is_empty || is_section,
                    "{} {}: no default is told",
                    self.section,
                    self.name
                );
                if is_section { "see section" } else { "none" }
            }
        };
        format!("| `{}` | {} | {default} | {} |\n", self.name, describe_kind(&self.kind), self.text)
    }
}

/// The structs of a source file, each with its own doc comment and its settings.
fn documented(source: &str) -> Vec<(String, String, Vec<DocumentedSetting>)> {
    let mut sections: Vec<(String, String, Vec<DocumentedSetting>)> = Vec::new();
    let (mut doc, mut attributes, mut is_inside) = (Vec::new(), String::new(), false);
    let mut all_optional = false;
    for line in source.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            doc.push(text);
        } else if line.starts_with("#[") {
            attributes += line;
        } else if let Some(name) =
            line.strip_prefix("pub struct ").and_then(|l| l.strip_suffix(" {"))
        {
            let name =
                name.strip_suffix("Settings").filter(|name| !name.is_empty()).unwrap_or(name);
            sections.push((name.to_owned(), doc.join(" "), Vec::new()));
            (is_inside, all_optional) = (true, attributes.contains("#[serde(default,"));
            (doc, attributes) = (Vec::new(), String::new());
        } else if let (true, Some((name, kind))) = (
            is_inside,
            line.strip_prefix("pub ").and_then(|l| l.strip_suffix(',')?.split_once(": ")),
        ) {
            let (section, _, settings) = sections.last_mut().unwrap();
            let is_required = !all_optional && !attributes.contains("#[serde(default");
            assert!(!doc.is_empty(), "{name} has no doc comment");
            settings.push(DocumentedSetting::new(section, name, kind, &doc.join(" "), is_required));
            (doc, attributes) = (Vec::new(), String::new());
        } else {
            is_inside &= line != "}";
            (doc, attributes) = (Vec::new(), String::new());
        }
    }
    sections
}

fn describe_kind(kind: &str) -> String {
    let inner = |prefix: &str| kind.strip_prefix(prefix).and_then(|k| k.strip_suffix('>'));
    if let Some(inner) = inner("Option<") {
        return describe_kind(inner);
    }
    if let Some(inner) = inner("Vec<") {
        return format!("list of {}", describe_kind(inner));
    }
    match kind {
        "BTreeMap<String, String>" => "string map",
        "BTreeMap<String, PathBuf>" => "path map",
        "String" | "ClusterName" | "TimeZone" => "string",
        "PathBuf" => "path",
        "bool" => "boolean",
        "u32" | "i32" | "usize" => "integer",
        "Span" | "Within" => "duration",
        "Size" => "size",
        "Share" => "fraction",
        "SocketAddr" => "`IP:PORT`",
        "Policy" => "[retention](#retention)",
        "HashMismatch" => "`warn` or `fail`",
        "PointChoice" => "`latest` or `random`",
        "LogFormat" => "`text` or `json`",
        "HookEvent" => "`unprotected`, `protected`, `success`, `failure`, `stale`, `damage`, `problem`, `warning`",
        other => {
            let name = other.strip_suffix("Settings").unwrap_or(other);
            return format!("[{name}](#{})", name.to_lowercase());
        }
    }
    .to_owned()
}

/// All settings, with the rules of retention at the end.
fn all_documented() -> Vec<(String, String, Vec<DocumentedSetting>)> {
    let mut sections = documented(include_str!("lib.rs"));
    let retention = documented(include_str!("../../../engine/repository/src/retention.rs"));
    let (_, _, rules) = retention.into_iter().find(|(name, ..)| name == "Policy").unwrap();
    let text = "A backup is kept if any rule keeps it. With no rules, all backups are kept.";
    sections.push(("Retention".to_owned(), text.to_owned(), rules));
    sections
}

const SHORT_EXAMPLE: &str = "\
clusters:
  - name: prod
    endpoints: [https://10.0.0.1:2379, https://10.0.0.2:2379, https://10.0.0.3:2379]
    tls:
      ca: /etc/kubernetes/pki/etcd/ca.crt
      cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
      key: /etc/kubernetes/pki/etcd/healthcheck-client.key
    repositories: [disk, bucket]
    schedule: '0 */2 * * *'
    history: true
    verify: '30 4 * * *'
    include: [/etc/kubernetes/pki, /etc/kubernetes/manifests]

repositories:
  - name: disk
    url: /var/lib/lifeboat/backups # elsewhere, the service needs ReadWritePaths=
    recipients: [YOUR-PUBLIC-KEY]  # create one with age-keygen
    identities: [/etc/lifeboat/identity.txt]
    retention: {keep-last: 12, keep-daily: 7}
  - name: bucket
    url: s3://etcd-backups/lifeboat
    options: {region: eu-central-1}
    credential-files:
      access-key-id: /etc/lifeboat/s3-access-key-id
      secret-access-key: /etc/lifeboat/s3-secret-access-key
    recipients: [YOUR-PUBLIC-KEY]
    identities: [/etc/lifeboat/identity.txt]
    retention: {keep-within: 2d, keep-weekly: 8}
";

const DEFAULT_FILE_DOCS: &str = "\
Without `--config`, commands use the [default config file](commands.md#default-config-file),
`/etc/lifeboat/lifeboat.yaml`. The daemon reloads its file on SIGHUP.

A command requires only the files that it uses, so `list` and `restore` work after etcd's
certificates are lost. `serve` starts with a warning if an included path, an identity or a hook's
file is missing.
";

#[test]
fn the_reference_says_what_the_doc_comments_say() {
    Settings::parse(SHORT_EXAMPLE).unwrap();
    let path = "../../../docs/reference/configuration.md";
    let mut page = format!(
        "# Configuration file reference\n\nThis file configures `lifeboat serve` and defines cluster and repository names for other commands.\n`lifeboat config example` prints a longer, commented example; `lifeboat config check` [tests a file](../backup/scheduling.md#check-the-configuration).\nDurations are written as `30s`, `5m` or `2d`, and sizes as `50GiB`.\n\n{DEFAULT_FILE_DOCS}\nGenerated from the doc comments in `crates/operations/settings/src/lib.rs` by\n`UPDATE_DOCS=1 cargo test -p settings`.\n\n## Example\n\n```yaml\n{SHORT_EXAMPLE}```\n"
    );
    for (name, text, settings) in all_documented() {
        write!(page, "\n## {name}\n\n{text}\n\n").unwrap();
        page += "| Setting | Type | Default | Description |\n| --- | --- | --- | --- |\n";
        settings.iter().for_each(|setting| page += &setting.row());
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(found == page, "run the tests of this crate with UPDATE_DOCS=1");
    for setting in
        ["stop-grace", "hash-mismatch", "credential-files", "keep-weekly", "webhook-file"]
    {
        assert!(page.contains(&format!("| `{setting}` |")), "{setting}");
    }
}

/// Sound settings with one more line in the section of that name.
fn with_setting(section: &str, line: &str) -> String {
    let in_cluster =
        |text: &str| yaml(|y| y.replace("  endpoints", &format!("  {text}\n  endpoints")));
    match section {
        "Settings" => yaml(|y| format!("{y}{line}\n")),
        "Cluster" => in_cluster(line),
        "ClientTls" => in_cluster(&format!("tls: {{{line}}}")),
        "Timetable" => yaml(|y| y.replace("* *'}", &format!("* *', {line}}}"))),
        "History" => in_cluster(&format!("history: {{{line}}}")),
        "Verify" => in_cluster(&format!("verify: {{cron: '@daily', {line}}}")),
        "Drill" => in_cluster(&format!("drill: {{schedule: '@daily', {line}}}")),
        "Defragment" => in_cluster(&format!("defragment: {{schedule: '@daily', {line}}}")),
        "VolumeSnapshot" => in_cluster(&format!(
            "volume-snapshot: {{create: [sh], release: [sh], data-dir: /a, {line}}}"
        )),
        "Repository" => yaml(|y| format!("{y}  {line}\n")),
        "Policy" => yaml(|y| format!("{y}  retention: {{{line}}}\n")),
        "Retries" | "Http" | "Console" | "Log" => {
            yaml(|y| format!("{y}{}: {{{line}}}\n", section.to_lowercase()))
        }
        "Hook" => yaml(|y| format!("{y}hooks: [{{on: [], {line}}}]\n")),
        section => panic!("where does {section} stand?"),
    }
}

#[test]
fn defaults_are_what_the_reference_says() {
    let read = |yaml: &str| {
        format!("{:?}", Settings::parse(yaml).unwrap_or_else(|e| panic!("{e:?}\n{yaml}")))
    };
    let mut checked = 0;
    for setting in all_documented().into_iter().flat_map(|(_, _, settings)| settings) {
        let DocumentedSetting { section, name, default, .. } = setting;
        let Some(value) = default.as_deref().and_then(|d| d.strip_prefix('`')?.strip_suffix('`'))
        else {
            continue;
        };
        let told = with_setting(&section, &format!("{name}: '{value}'"));
        let told = if value.parse::<u64>().is_ok() || value.parse::<bool>().is_ok() {
            told.replace(&format!("'{value}'"), value)
        } else {
            told
        };
        assert_eq!(read(&told), read(&with_setting(&section, "")), "{section}: {name}");
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}

#[test]
fn the_volume_snapshot_section_is_validated() {
    let find = |line| -> Vec<_> {
        let problems = Settings::parse(&with_setting("Cluster", line)).unwrap().check();
        problems.iter().map(|it| it.at.rsplit('.').next().unwrap().to_owned()).collect()
    };
    let valid = "volume-snapshot: {create: [sh], release: [sh], data-dir: /absent}";
    assert!(find(valid).is_empty());
    let with_comparison = format!("{valid}\n  hash-mismatch: fail");
    assert_eq!(find(&with_comparison), ["hash-mismatch"]);
    assert_eq!(
        find(
            "volume-snapshot: {create: [/absent], release: [], data-dir: a, wal-dir: b, timeout: 0s}"
        ),
        ["release", "data-dir", "wal-dir", "timeout", "create"]
    );
}

#[test]
fn the_defragment_section_is_validated() {
    let find = |line| {
        let problems = Settings::parse(&with_setting("Cluster", line)).unwrap().check();
        let places = problems.iter().filter_map(|problem| problem.at.split_once(".defragment"));
        places.map(|(_, setting)| setting.to_owned()).collect::<Vec<_>>()
    };
    assert!(find("defragment:").is_empty());
    assert!(find("defragment: {schedule: '@daily', member: a, data-dir: /}").is_empty());
    assert_eq!(find("defragment: {schedule: often, member: a}"), [".schedule", ".member"]);
    assert_eq!(
        find("defragment: {schedule: '@daily', member: a, data-dir: /absent}"),
        [".data-dir"]
    );
}

#[test]
fn the_drill_and_console_sections_are_validated() {
    let places = |section, line| -> Vec<_> {
        let problems = Settings::parse(&with_setting(section, line)).unwrap().check();
        problems.iter().map(|it| it.at.rsplit('.').next().unwrap().to_owned()).collect()
    };
    for (section, line, expected) in [
        ("Cluster", "drill: often", &["schedule"][..]),
        ("Drill", "at: random, etcd: sh, kube-apiserver: /bin/sh, etcd-prefix: /a", &[]),
        ("Drill", "etcd: /gone, kube-apiserver: /", &["etcd", "kube-apiserver"]),
        ("Drill", "etcd-prefix: /a", &["etcd-prefix"]),
        ("Settings", "console: true", &[]),
        ("Console", "listen: '0.0.0.0:7780'", &["listen"]),
        ("Console", "listen: '127.0.0.1:9812'", &["listen"]),
        (
            "Console",
            "hosts: [a.example, 'https://a'], token-file: /gone",
            &["hosts[1]", "token-file"],
        ),
    ] {
        assert_eq!(places(section, line), expected, "{line}");
    }
    assert_eq!(Settings::parse(&yaml(|y| y)).unwrap().console, None);
}

#[test]
fn an_emptied_history_section_enables_history() {
    let summarize = |line| {
        Settings::parse(&with_setting("Cluster", line))
            .unwrap()
            .summarize(jiff::Timestamp::UNIX_EPOCH)
            .to_string()
    };
    for line in ["history:", "history: {}", "history: {segment-age: }"] {
        assert!(summarize(line).contains("every change is stored in disk within 10s"), "{line}");
    }
    assert!(!summarize("").contains("history"));
    assert!(summarize("retention: {keep-history: 7d}").contains("all; history for the last 7d"));
}

#[test]
fn short_forms_equal_their_long_forms() {
    let read = |yaml: &str| format!("{:?}", Settings::parse(yaml).unwrap());
    assert_eq!(read(&yaml(|y| y.replace("{cron: '0 * * * *'}", "0 * * * *"))), read(&yaml(|y| y)));
    for (short, long) in [
        ("history: true", "history: {}"),
        ("history: yes", "history: {}"),
        ("history: false", ""),
        ("verify: '@daily'", "verify: {cron: '@daily'}"),
        ("verify: false", ""),
        ("drill: '@daily'", "drill: {schedule: '@daily'}"),
        ("drill:", ""),
        ("verify:", ""),
    ] {
        let [short, long] = [short, long].map(|line| with_setting("Cluster", line));
        assert_eq!(read(&short), read(&long), "{short}");
    }
}

#[test]
fn likely_mistakes_are_reported_with_their_line_and_cure() {
    for (written, cure) in [
        ("schedule: */30 * * * *", "quotes"),
        ("schedule: * * * * *", "quotes"),
        ("schedule: {cron: @daily}", "quotes"),
        ("schedule: 6", "a cron expression such as"),
        ("schedule: false", "requires a cron expression"),
        ("schedule: {cron: '@daily', timezone: UTC}", "time-zone"),
        ("verify: true", "a cron expression such as"),
        ("include: /etc/kubernetes/pki", "in brackets"),
        ("retention: 7", "a section of settings"),
        ("history: enabled", "true, false or a section"),
    ] {
        let wrong = yaml(|y| y.replace("schedule: {cron: '0 * * * *'}", written));
        let error = etcd_live::one_line(&Settings::parse(&wrong).unwrap_err());
        assert!(error.contains(cure) && error.contains("line 5"), "{written}: {error}");
    }
}

#[test]
fn a_size_limit_without_a_unit_is_questioned() {
    let warnings = |line| Settings::parse(&with_setting("Policy", line)).unwrap().list_warnings();
    assert!(warnings("max-total-size: 50")[0].contains("max-total-size: this is only 50 bytes"));
    assert_eq!(warnings("max-total-size: 50GiB"), [""; 0]);
}

#[test]
fn each_caller_requires_only_its_files() {
    let settings = yaml(|y| {
        y.replace(
            "  schedule",
            "  tls: {ca: /gone}\n  include: [/gone]\n  include-unencrypted: true\n  schedule",
        ) + "  identities: [/gone]\nspool: /gone\nhooks: [{on: [failure], command: [/gone]}]\n"
    });
    let settings = Settings::parse(&settings).unwrap();
    let places = |required| -> Vec<_> {
        settings.find_problems(required).into_iter().map(|problem| problem.at).collect()
    };
    assert_eq!(places(RequiredFiles::None), [""; 0]);
    assert_eq!(places(RequiredFiles::Daemon), ["spool", "clusters.prod.tls.ca"]);
    assert_eq!(
        places(RequiredFiles::All)[2..],
        ["clusters.prod.include", "repositories.disk.identities", "hooks[0].command"]
    );
}

#[test]
fn wrong_settings_of_history_are_named() {
    assert_eq!(
        problems(&with_setting("History", "repository: tape, segment-age: 6m, wal-dir: /wal")),
        [
            "clusters.prod.history.repository: \"tape\" is not one of the cluster's repositories",
            "clusters.prod.history.segment-age: must be between 1s and 5m",
            "clusters.prod.history.wal-dir: requires fill-from",
        ]
    );
}

fn syntax_error(yaml: &str) -> Option<String> {
    Settings::parse(yaml).err().map(|error| etcd_live::one_line(&error))
}

#[test]
fn duration_in_a_count_rule_suggests_keep_within() {
    let error = syntax_error(&yaml(|text| text + "  retention:\n    keep-daily: 7d\n")).unwrap();
    assert!(error.contains("line 10") && error.contains("a number of backups"), "{error}");
    assert!(error.contains("use keep-within"), "{error}");
}

/// Replaces each value and each section of the example with values of every other type.
#[test]
fn errors_name_no_rust_type() {
    let jargon = [
        "u8", "u16", "u32", "u64", "usize", "i32", "i64", "f64", "bool", "struct", "enum",
        "variant", "scalar", "sequence", "map", "mapping", "unit", "Option", "Vec",
    ];
    let code = Settings::example().lines().map(|line| line.split('#').next().unwrap().trim_end());
    let lines: Vec<_> = code.filter(|line| !line.is_empty()).collect();
    let depth = |line: &str| line.len() - line.trim_start_matches([' ', '-']).len();
    let mut errors = std::collections::BTreeSet::new();
    for (index, line) in lines.iter().enumerate() {
        let Some((key, _)) = line.split_once(':') else { continue };
        let before = lines[..index].join("\n");
        let after = lines[index + 1..].iter().skip_while(|next| depth(next) > depth(line));
        let after = after.copied().collect::<Vec<_>>().join("\n");
        for value in ["7d", "-1", "1.5", "true", "~", "[a]", "[[a]]", "{a: b}", "99999999999"] {
            errors.extend(syntax_error(&format!("{before}\n{key}: {value}\n{after}")));
        }
    }
    assert!(errors.len() > 50, "{errors:#?}");
    errors.retain(|error| {
        error.split(|c: char| !c.is_alphanumeric()).any(|word| jargon.contains(&word))
    });
    assert!(errors.is_empty(), "{errors:#?}");
}
