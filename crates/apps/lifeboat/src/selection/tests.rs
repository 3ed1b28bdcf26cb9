use super::*;
use crate::cli::Cli;
use advice::{Verb, advise};

fn select(line: &str) -> Selection {
    let mut commands = Cli::build_commands();
    let matches = commands.try_get_matches_from_mut(line.split(' '));
    let matches = matches.unwrap_or_else(|error| panic!("{line}: {error}"));
    read(&CommandLine::of(&commands, &matches), &Variables::default()).1
}

#[test]
fn every_suggestion_parses_and_selects_what_its_origin_did() {
    use Verb::*;
    let common = "--cluster staging --config c.yaml --identity k --passphrase-file p \
                  --encryption-config e --endpoints a:1 --cacert a --cert b --key c --user root:secret";
    for origin in [
        "recover run --backup s3://b/p --state-dir /s --ssh-user u --ssh-option A=b --no-backups",
        "undelete x --repo s3://b/p --etcd-prefix /r --kubeconfig k --context c",
        "repair /d --repo s3://b/p --wal-dir /w --aside-dir /a",
    ] {
        let origin = select(&format!("lifeboat {origin} {common}"));
        for verb in Verb::ALL {
            let operand = match verb {
                Show | Rekey => Some("latest"),
                Fill | Repair | Get | Versions | Undelete | Export => Some("x"),
                Diff => Some("--against=live"),
                Restore => Some("--data-dir=d"),
                _ => None,
            };
            let line = origin.render(&verb.with(operand));
            assert!(!line.contains("secret"), "{line}");
            let kept: &[_] = match verb {
                Rollback | Commit | Progress | Adopt => &["state-dir"],
                Replace => &["cluster", "config", "state-dir"],
                Recover | Plan => &["repo", "cluster", "identity", "state-dir", "no-backups"],
                Backup | Confirm | Capture | Doctor => &["repo", "cluster", "config", "endpoints"],
                Status | HistoryStatus | List | Show | Prune | Keep => {
                    &["repo", "cluster", "config"]
                }
                _ => &["repo", "cluster", "config", "identity", "passphrase-file"],
            };
            let selected = select(&line);
            for name in kept {
                assert_eq!(selected.get(name), origin.get(name), "{name} in {line}");
            }
        }
    }
}

#[test]
fn hint_is_completed_for_its_origin() {
    for (origin, hint, expected) in [
        ("recover run p.yaml", "recover replace m1", "recover replace p.yaml m1"),
        ("recover run p.yaml", "recover replace", "recover replace"),
        ("recover run p.yaml --backup-cluster a", "verify", "verify --cluster a"),
        ("recover status", "recover adopt", "recover adopt CLUSTER.yaml"),
        ("repair /d --wal-dir /w", "repair DATA_DIR --undo", "repair /d --undo --wal-dir /w"),
        ("list --repo /r", "backup", "backup --repo /r --endpoints HOST:PORT"),
        ("list --repo s3://a:b@r", "prune", "prune --repo s3://r"),
        ("verify --repo /r --identity k", "list", "list --repo /r"),
        ("verify --repo /r --identity k", "log history", "log history --repo /r --identity k"),
        ("inspect get x --from a.db", "inspect ls", "inspect ls --from a.db"),
        ("inspect deleted --repo /r", "diff --against live", "diff --against live --repo /r"),
        ("undo --repo /r --context c", "undelete x --stuck", "undelete x --stuck --repo /r"),
        ("list --repo /r", "restore --repo DIR", "restore --repo DIR"),
        ("list --cluster a --cluster b", "prune", "prune --cluster NAME"),
    ] {
        let selection = select(&format!("lifeboat {origin}"));
        let text = selection.complete(&format!("run `lifeboat {hint}`"), &[]);
        assert_eq!(text, format!("run `lifeboat {expected}`"));
    }
}

#[test]
fn values_are_not_read_as_templates() {
    let selection = Selection::default().with("repo", ["/a {}"]);
    let advice = advise!("{}: `lifeboat show {}`").about("`lifeboat prune` {}").about("b");
    assert_eq!(
        advice.selecting(&selection).text(|_| None),
        "`lifeboat prune` {}: `lifeboat show b --repo '/a {}'`"
    );
}
