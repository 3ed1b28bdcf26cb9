//! Files as users have them. No text that anybody sees has a part of a secret, however its file was mangled on the way; and
//! what is sound is taken, however it was saved.
//!
//! Every kind of secret is given where it belongs, and where another file does, after each thing that happens to files in
//! clipboards, variables, templates and editors.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::{Engine, prelude::BASE64_STANDARD};
use testbed::{Cluster, Etcd, Run, Security, Tool, fixtures::fixture};

/// So many bytes of a secret in a row are found nowhere by chance.
const PART: usize = 8;

/// What happens to a file, and its name for messages.
type Mangle = (&'static str, fn(&str) -> Vec<u8>);

const MANGLES: [Mangle; 16] = [
    ("as it is", |text| text.into()),
    ("blanks for line breaks", |text| text.replace('\n', " ").into()),
    ("no line breaks", |text| text.replace('\n', "").into()),
    ("\\n for line breaks", |text| text.replace('\n', "\\n").into()),
    ("CRLF", |text| text.replace('\n', "\r\n").into()),
    ("a byte order mark", |text| format!("\u{feff}{text}").into()),
    ("UTF-16", |text| utf16(&format!("\u{feff}{text}"))),
    ("UTF-16 without a mark", utf16),
    ("in quotation marks", |text| format!("\"{}\"", text.trim_end()).into()),
    ("in base64", |text| BASE64_STANDARD.encode(text).into()),
    ("cut off", |text| text[..text.len() * 2 / 3].into()),
    ("without its first line", |text| text.split_once('\n').map_or("", |(_, rest)| rest).into()),
    ("one byte wrong", |text| text.replacen('M', "*", 3).into()),
    ("a letter in Latin-1", |text| [text.as_bytes(), b"\xfc\n"].concat()),
    ("a value of YAML", |text| format!("key: {text}").into()),
    ("folded by YAML", |text| format!("key: >\n  {}", text.replace('\n', "\n  ")).into()),
];

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Every way in which a text may show bytes: as they are, as numbers, in hexadecimal.
fn shown_bytes(text: &str) -> [Vec<u8>; 3] {
    let numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|n| n.parse().ok());
    let digits: Vec<_> = text.chars().filter_map(|c| c.to_digit(16)).collect();
    let hex = digits.windows(2).map(|pair| u8::try_from(pair[0] * 16 + pair[1]).unwrap());
    // Every second is a pair of its own, whichever digit comes first.
    let (even, odd): (Vec<_>, Vec<_>) = hex.enumerate().partition(|(at, _)| at % 2 == 0);
    let hex = even.into_iter().chain(odd).map(|(_, byte)| byte).collect();
    [text.replace('\0', "").into_bytes(), numbers.collect(), hex]
}

#[track_caller]
fn assert_hides(text: &str, secrets: &[&str], about: &str) {
    let shown = shown_bytes(text);
    let shown: HashSet<_> = shown.iter().flat_map(|bytes| bytes.windows(PART)).collect();
    for part in secrets.iter().flat_map(|secret| secret.as_bytes().windows(PART)) {
        let is_hidden = !shown.contains(part);
        assert!(is_hidden, "{about}: {:?} is shown in\n{text}", String::from_utf8_lossy(part));
    }
}

fn lifeboat() -> Tool {
    Tool::new(env!("CARGO_BIN_EXE_lifeboat"))
}

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A file of that name, as an argument.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        std::fs::write(self.path(name), content).unwrap();
        self.path(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }
}

/// Gives a secret's file, mangled in every way, to a command, and looks at all that it says.
fn try_all(folder: &Folder, secret: &str, parts: &[&str], run: impl Fn(&str) -> Run) {
    for (mangled, mangle) in MANGLES {
        let content = mangle(secret);
        let run = run(&folder.write("mangled", &content));
        let said = format!("{}\n{}", run.stdout, run.stderr);
        // What base64 makes of it is as good as the secret itself.
        let encoded = if mangled == "in base64" {
            String::from_utf8(content).unwrap()
        } else {
            String::new()
        };
        let encoded = encoded.get(48..).unwrap_or_default();
        assert_hides(&said, &[parts, &[encoded]].concat(), &format!("{mangled}: {}", run.command));
    }
}

fn client_certificate(folder: &Folder) -> (String, String) {
    let file = |name: &str| folder.path(name).display().to_string();
    let (cert, key) = (file("client.pem"), file("client-key.pem"));
    let request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=root"];
    Run::of(Command::new("openssl").args(request).args(["-keyout", &key, "-out", &cert])).ok();
    (cert, key)
}

#[test]
fn a_private_key_is_never_shown_whatever_happened_to_it() {
    let folder = Folder::new();
    let (cert, _) = client_certificate(&folder);
    let key = folder.read("client-key.pem");
    let body: Vec<_> = key.lines().filter(|line| !line.starts_with("-----")).collect();
    let status = ["endpoint", "status", "--endpoints", "https://127.0.0.1:1"];
    let with = |flags: &[&str]| lifeboat().run([&status[..], flags].concat());
    try_all(&folder, &key, &body, |file| {
        with(&["--cacert", &cert, "--cert", &cert, "--key", file])
    });
    try_all(&folder, &key, &body, |file| with(&["--cacert", &cert, "--cert", file, "--key", file]));
    try_all(&folder, &key, &body, |file| with(&["--cacert", file]));
    // The text itself, where the name of its file belongs.
    let run = with(&["--cacert", &cert, "--cert", &cert, "--key", &key]);
    assert_hides(&run.stderr, &body, "a key in place of a name");
}

#[test]
fn what_happened_to_a_key_is_said() {
    let folder = Folder::new();
    let (cert, key) = client_certificate(&folder);
    let locked = folder.path("locked").display().to_string();
    let encrypt = ["pkey", "-in", &key, "-aes256", "-passout", "pass:x", "-out", &locked];
    Run::of(Command::new("openssl").args(encrypt)).ok();
    let one_line = folder.write("one-line", folder.read("client-key.pem").replace('\n', " "));
    for (file, cause) in [
        (&one_line, "the line breaks of the PEM file are missing"),
        (&locked, "the key is encrypted"),
        (&cert, "this is a certificate, not a key"),
    ] {
        let status = ["endpoint", "status", "--endpoints", "https://127.0.0.1:1"];
        let certificates = ["--cacert", &cert, "--cert", &cert, "--key", file];
        let run = lifeboat().run([status.as_slice(), &certificates].concat());
        run.code_is(1).stderr_has(&[cause, file, "help: "]);
    }
}

#[test]
#[cfg_attr(not(feature = "e2e"), ignore = "needs age: ./test system")]
fn e2e_an_identity_is_never_shown_whatever_happened_to_it() {
    let folder = Folder::new();
    let identity = folder.path("identity").display().to_string();
    Run::of(Command::new("age-keygen").args(["-o", &identity])).ok();
    let keys = folder.read("identity");
    let secret = keys.lines().find_map(|line| line.strip_prefix("AGE-SECRET-KEY-1")).unwrap();
    let recipient = Run::of(Command::new("age-keygen").args(["-y", &identity])).ok().stdout;
    let repository = folder.path("repository").display().to_string();
    let snapshot = fixture("3.5.30/base.db").display().to_string();
    let backup = |flags: &[&str]| {
        let from = ["backup", "--repo", &repository, "--cluster", "prod", "--from-file", &snapshot];
        lifeboat().run([&from[..], flags].concat())
    };
    backup(&["--recipient", recipient.trim()]).ok();
    let verify = ["verify", "--repo", &repository, "--identity"];
    try_all(&folder, &keys, &[secret], |file| lifeboat().run([&verify[..], &[file]].concat()));
    try_all(&folder, &keys, &[secret], |file| backup(&["--recipients-file", file]));
    for given in
        [&keys, &format!("{} {keys}", recipient.trim()), &format!("AGE-SECRET-KEY-1{secret}")]
    {
        let runs =
            [backup(&["--recipient", given]), lifeboat().run([&verify[..], &[given]].concat())];
        runs.iter()
            .for_each(|run| assert_hides(&run.stderr, &[secret], "a key in place of another"));
    }
}

#[test]
fn no_secret_that_settings_name_or_hold_is_shown() {
    let folder = Folder::new();
    let (cert, _) = client_certificate(&folder);
    let key = folder.read("client-key.pem");
    let body: Vec<_> = key.lines().filter(|line| !line.starts_with("-----")).collect();
    let password = "correct-M-horse-battery-staple\n";
    let check = |cluster: &str, repository: &str, more: &str| {
        let settings = folder.write(
            "lifeboat.yaml",
            format!(
                "clusters:\n- name: prod\n  endpoints: ['https://127.0.0.1:1']\n  repositories: [disk]\n  schedule: {{cron: '@daily'}}\n{cluster}\
                 repositories:\n- name: disk\n  url: {}\n{repository}{more}",
                folder.path("repository").display()
            ),
        );
        lifeboat().run(["config", "check", "--offline", &settings])
    };
    let as_files: [&dyn Fn(&str) -> Run; 6] = [
        &|file| check(&format!("  user: root\n  password-file: {file}\n"), "", ""),
        &|file| check(&format!("  tls: {{cert: {cert}, key: {file}}}\n"), "", ""),
        &|file| {
            check(
                "",
                &format!(
                    "  credential-files: {{access-key-id: {file}, secret-access-key: {file}}}\n"
                ),
                "",
            )
        },
        &|file| check("", &format!("  identities: [{file}]\n  passphrase-file: {file}\n"), ""),
        &|file| {
            check(
                "",
                "",
                &format!("hooks: [{{on: [failure], webhook-file: {file}, bearer-file: {file}}}]\n"),
            )
        },
        &|file| {
            check(
                "",
                "",
                &format!("http: {{tls: {{cert: {file}, key: {file}}}, token-file: {file}}}\n"),
            )
        },
    ];
    for run in as_files {
        try_all(&folder, &key, &body, run);
        try_all(&folder, password, &[password.trim()], run);
    }
    // The secret itself, where a file is to be named, or under a name that does not exist.
    for (secret, parts) in [(password, &[password.trim()][..]), (key.as_str(), body.as_slice())] {
        for setting in ["password-file", "password", "name", "tls"] {
            for (mangled, mangle) in MANGLES {
                let value = String::from_utf8_lossy(&mangle(secret)).into_owned();
                let run = check(&format!("  {setting}: {value}\n"), "", "");
                assert_hides(&run.stderr, parts, &format!("{setting}, {mangled}"));
            }
        }
    }
}

/// Files that are no secrets are read as they are saved, too.
#[test]
fn settings_are_read_as_people_save_them() {
    let folder = Folder::new();
    let settings = format!(
        "# Sicherung für etcd\nclusters:\n- name: prod\n  endpoints: [http://127.0.0.1:1]\n  repositories: [disk]\n  schedule: {{cron: '@daily'}}\n\
         repositories:\n- {{name: disk, url: {}}}\n",
        folder.path("repository").display()
    );
    let check = |content: &[u8]| {
        lifeboat().run(["config", "check", "--offline", &folder.write("saved.yaml", content)])
    };
    let bom = format!("\u{feff}{settings}");
    for saved in [
        settings.clone().into_bytes(),
        bom.clone().into(),
        settings.replace('\n', "\r\n").into(),
        utf16(&bom),
    ] {
        check(&saved).ok();
    }
    let latin1: Vec<u8> = settings.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    check(&latin1)
        .code_is(2)
        .stderr_has(&["line 1, character 14 is not UTF-8", "help: save the file as UTF-8"]);
    let blank = settings.replace("name: prod", "name:\u{a0}prod");
    check(blank.as_bytes()).code_is(2).stderr_has(&["line 3", "no-break space", "U+00A0"]);
}

#[test]
#[cfg_attr(not(feature = "e2e"), ignore = "needs etcd: ./test system")]
fn e2e_certificates_that_etcdctl_takes_are_taken() {
    let cluster = Cluster::builder(Etcd::V3_7).security(Security::Tls).members(1).start();
    let certificates = cluster.certificates();
    let (ca, (client, key), (server, _)) =
        (certificates.ca(), certificates.client(), certificates.server());
    let folder = ca.parent().unwrap();
    let openssl = |arguments: &str| {
        Run::of(Command::new("openssl").args(arguments.split(' ')).current_dir(folder)).ok();
    };
    // Without extensions it is of X.509 version 1.
    openssl(
        "x509 -req -in client.csr -CA ca.pem -CAkey ca-key.pem -CAcreateserial -out client-v1.pem",
    );
    openssl("x509 -in ca.pem -trustout -addtrust serverAuth -out trusted.pem");
    let status = |ca: &Path, client: &Path| {
        let flags = [("--cacert", ca), ("--cert", client), ("--key", key.as_path())];
        let flags =
            flags.iter().flat_map(|(flag, file)| [(*flag).to_owned(), file.display().to_string()]);
        let command =
            ["endpoint", "status", "--endpoints", &cluster.client_url(0)].map(str::to_owned);
        lifeboat().patient().run(command.into_iter().chain(flags))
    };
    status(&ca, &client).ok();
    status(&ca, &folder.join("client-v1.pem")).ok();
    status(&folder.join("trusted.pem"), &client).ok();
    status(&server, &client).ok();
    let refused = status(&certificates.foreign_ca(), &client);
    refused.code_is(4).stderr_has(&["signed by an untrusted CA"]);
    let refused = status(&ca, &server.with_file_name("foreign-ca.pem"));
    refused.code_is(1).stderr_has(&["does not match the certificate"]);
}
