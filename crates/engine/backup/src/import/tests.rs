//! Files as real tools write them, around a real snapshot.

use super::*;
use age::secrecy::ExposeSecret;
use std::{io::Seek, process::Command};
use tempfile::TempDir;
use testbed::fixtures::fixture;

const ROOM: u64 = 64 << 20;

fn snapshot() -> Vec<u8> {
    fs::read(fixture("3.5.30/final.db")).unwrap()
}

fn unwrapped(path: &Path) -> Result<(Vec<u8>, Vec<Layer>), ImportError> {
    let mut output = Vec::new();
    let found = unwrap("it", File::open(path).unwrap(), &mut output, ROOM, &Identities::none())?;
    Ok((output, found.layers))
}

/// Runs a shell command in a folder that holds the snapshot as `s.db`.
#[track_caller]
fn made_by(command: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("s.db"), snapshot()).unwrap();
    let status = Command::new("sh").args(["-ec", command]).current_dir(folder.path()).status();
    assert!(status.unwrap().success(), "{command}");
    folder
}

#[track_caller]
fn comes_out_of(command: &str, layers: &[Layer]) {
    let folder = made_by(command);
    let (content, found) = unwrapped(&folder.path().join("out")).expect(command);
    assert_eq!(found, layers, "{command}");
    assert!(content == snapshot(), "{command}: other bytes than those that went in");
}

#[test]
fn what_real_tools_wrap_is_unwrapped_whatever_its_name() {
    let zip = "import zipfile as z; f = z.ZipFile('out', 'w', z.ZIP_DEFLATED); f.mkdir('backup') if hasattr(f, 'mkdir') else 0; f.write('s.db', 'backup/on-demand-node-1763829864'); f.close()";
    let zlib = "import zlib; open('out', 'wb').write(zlib.compress(open('s.db', 'rb').read()))";
    comes_out_of("cp s.db out", &[]);
    comes_out_of("gzip -c s.db > out", &[Layer::Gzip]);
    comes_out_of("zstd -q -19 s.db -o out", &[Layer::Zstd]);
    comes_out_of("pzstd -q -c s.db > out", &[Layer::Zstd]);
    // From a pipe the size is not known, and the window is as large as these options allow: 128 MiB.
    comes_out_of("cat s.db | zstd -q --long > out", &[Layer::Zstd]);
    comes_out_of("cat s.db | zstd -q --ultra -22 > out", &[Layer::Zstd]);
    comes_out_of(&format!("python3 -c \"{zip}\""), &[Layer::Zip]);
    comes_out_of(&format!("python3 -c \"{zlib}\""), &[Layer::Zlib]);
    comes_out_of("gzip -c s.db | zstd -q > out", &[Layer::Zstd, Layer::Gzip]);
}

#[test]
fn the_one_snapshot_of_a_tar_archive_is_taken_whatever_lies_beside_it() {
    comes_out_of("tar cf out s.db", &[Layer::Tar]);
    let with_others =
        "mkdir pki; seq 300000 > pki/ca; date > z; tar czf out --format=pax pki s.db z";
    comes_out_of(with_others, &[Layer::Gzip, Layer::Tar]);
}

#[test]
fn what_is_sound_and_not_read_is_named_and_not_called_damaged() {
    for (command, words) in [
        ("xz -0 -c s.db > out", "compression format: xz"),
        (
            "python3 -c \"import bz2; open('out', 'wb').write(bz2.compress(b'x'))\"",
            "compression format: bzip2",
        ),
        ("cp s.db t.db; tar cf out s.db t.db", "multiple snapshots: s.db, t.db"),
        ("gzip s.db; tar cf out s.db.gz", "its first entries are: s.db.gz"),
    ] {
        let error = unwrapped(&made_by(command).path().join("out")).unwrap_err();
        let message = etcd_live::one_line(&error);
        assert!(!error.is_damage() && message.contains(words), "{command}: {message}");
    }
}

/// It is no damage, and `zstd` can read it.
#[test]
fn a_window_of_zstd_that_takes_too_much_memory_is_told() {
    let piped = ("cat s.db | zstd -q --long=28 > out", 256 << 20);
    // Of a file the size is known: it is one segment, and the window is as large as the file.
    let file = ("truncate -s 129M s.db; zstd -q --long=30 s.db -o out", 129 << 20);
    for (command, expected) in [piped, file] {
        let folder = made_by(command);
        let error = unwrapped(&folder.path().join("out")).unwrap_err();
        assert!(
            !error.is_damage() && format!("{:?}", error.advice()).contains("zstd -d --long=31"),
            "{error:?}"
        );
        let ImportError::Unwrap { source: LayerError::ZstdWindow { bytes }, .. } = error else {
            panic!("{command}: {error:?}");
        };
        assert_eq!(bytes, expected, "{command}");
    }
}

/// The compressor of etcd-backup-restore is Go's `compress/lzw`.
#[test]
#[cfg_attr(not(feature = "e2e"), ignore = "needs Go: ./test system")]
fn e2e_what_go_compresses_by_lzw_is_unwrapped() {
    let program = r#"package main
import ("compress/lzw"; "io"; "os")
func main() { w := lzw.NewWriter(os.Stdout, lzw.LSB, 8); io.Copy(w, os.Stdin); w.Close() }"#;
    let command =
        format!("cat > m.go <<'END'\n{program}\nEND\nGOFLAGS=-mod=mod go run m.go < s.db > out");
    comes_out_of(&command, &[Layer::Lzw]);
}

#[test]
fn every_wrapping_that_is_cut_short_is_refused() {
    let zlib = "import zlib; open('out', 'wb').write(zlib.compress(open('s.db', 'rb').read()))";
    let zip = "import zipfile as z; f = z.ZipFile('out', 'w', z.ZIP_DEFLATED); f.write('s.db'); f.close()";
    for command in [
        "gzip -c s.db > out",
        "zstd -q s.db -o out",
        "tar czf out s.db",
        "tar cf out s.db; truncate -s 20000 out",
        &format!("python3 -c \"{zlib}\""),
        &format!("python3 -c \"{zip}\""),
    ] {
        let folder = made_by(command);
        let file = File::options().write(true).open(folder.path().join("out")).unwrap();
        file.set_len(file.metadata().unwrap().len() - 20).unwrap();
        let error = unwrapped(&folder.path().join("out")).unwrap_err();
        assert!(error.is_damage(), "{command}: {error:?}");
    }
}

#[test]
fn an_archive_with_several_files_is_not_guessed_at() {
    let zip = "import zipfile as z; f = z.ZipFile('out', 'w'); f.write('s.db', '../../a'); f.write('s.db', 'b'); f.close()";
    let folder = made_by(&format!("python3 -c \"{zip}\""));
    let error = unwrapped(&folder.path().join("out")).unwrap_err();
    let ImportError::Unwrap { source: LayerError::Entries { files: 2, names }, .. } = error else {
        panic!("{error:?}");
    };
    assert_eq!(names, ["../../a", "b"]);
}

#[test]
fn the_snapshot_in_an_archive_of_rke1_is_taken() {
    let zip = "import zipfile as z; f = z.ZipFile('out', 'w'); f.write('s.db', 'backup/daily'); \
               f.writestr('/etc/kubernetes/daily.rkestate', '{}'); f.close()";
    let folder = made_by(&format!("python3 -c \"{zip}\""));
    let (file, mut output) = (File::open(folder.path().join("out")).unwrap(), Vec::new());
    unwrap("it", file, &mut output, u64::MAX, &Identities::none()).unwrap();
    assert!(output == fs::read(folder.path().join("s.db")).unwrap());
}

#[test]
fn no_more_is_written_than_there_is_room_for() {
    let folder = made_by("cat s.db /dev/zero | head -c 50000000 | gzip -c > out");
    let mut output = Vec::new();
    let file = File::open(folder.path().join("out")).unwrap();
    let error = unwrap("it", file, &mut output, 2_000_000, &Identities::none()).unwrap_err();
    assert!(
        matches!(
            &error,
            ImportError::Unwrap { source: LayerError::TooLarge { max: 2_000_000 }, .. }
        ),
        "{error:?}"
    );
    assert!(output.len() <= 2_000_000);
}

#[test]
fn what_is_no_backup_is_said_to_be_none() {
    let mut file = tempfile::tempfile().unwrap();
    for content in
        [&b""[..], b"x", b"\x00\x01", b"\x00\x01\x02\x03\x04garbage", b"hello, world", &[0; 9000]]
    {
        file.set_len(0).unwrap();
        file.rewind().unwrap();
        file.write_all(content).unwrap();
        file.rewind().unwrap();
        let file = file.try_clone().unwrap();
        let error = unwrap("it", file, &mut Vec::new(), ROOM, &Identities::none()).unwrap_err();
        assert!(
            matches!(
                &error,
                ImportError::Unwrap {
                    source: LayerError::Unknown | LayerError::Damaged { .. },
                    ..
                }
            ),
            "{content:?}: {error:?}"
        );
    }
}

#[test]
fn what_age_has_encrypted_is_opened_with_the_identity_and_not_without() {
    let folder = made_by(":");
    let key = testbed::generate_age_key().to_string();
    let mut identities = Identities::none();
    identities.add(key.expose_secret(), "the test").unwrap();
    let recipients = identities.recipients();
    let encoding = codec::Encoding { recipients, ..Default::default() };
    let path = folder.path().join("out");
    let out = File::create(&path).unwrap();
    codec::encode("out", &snapshot()[..], out, &encoding, &|_| {}).unwrap();

    let opened = |identities: &Identities| {
        let mut output = Vec::new();
        unwrap("it", File::open(&path).unwrap(), &mut output, ROOM, identities).map(|_| output)
    };
    assert!(opened(&identities).unwrap() == snapshot());
    assert!(matches!(opened(&Identities::none()), Err(ImportError::Decrypt { .. })));
}

#[test]
fn age_files_are_read_with_any_compression_or_none() {
    let zip = "import zipfile as z; f = z.ZipFile('in', 'w'); f.write('s.db'); f.close()";
    let zlib = "import zlib; open('in', 'wb').write(zlib.compress(open('s.db', 'rb').read()))";
    let mut identities = Identities::none();
    let key = testbed::generate_age_key();
    identities.add(key.to_string().expose_secret(), "the test").unwrap();
    for (command, inner) in [
        ("cp s.db in", &[][..]),
        ("gzip -c s.db > in", &[Layer::Gzip]),
        ("cat s.db | zstd -q --long > in", &[Layer::Zstd]),
        ("tar czf in s.db", &[Layer::Gzip, Layer::Tar]),
        (&format!("python3 -c \"{zip}\""), &[Layer::Zip]),
        (&format!("python3 -c \"{zlib}\""), &[Layer::Zlib]),
    ] {
        let folder = made_by(command);
        let (content, path) =
            (fs::read(folder.path().join("in")).unwrap(), folder.path().join("out"));
        let binary = age::encrypt(&key.to_public(), &content).unwrap();
        let armored = age::encrypt_and_armor(&key.to_public(), &content).unwrap();
        for encrypted in [binary, armored.into_bytes()] {
            fs::write(&path, encrypted).unwrap();
            let read = |room| {
                let mut output = Vec::new();
                unwrap("it", File::open(&path).unwrap(), &mut output, room, &identities)
                    .map(|found| (found.layers, output == snapshot()))
            };
            assert!(is_wrapped(&path).unwrap());
            let expected = ([&[Layer::Age], inner].concat(), true);
            assert_eq!(read(ROOM).expect(command), expected, "{command}");
            let error = read(1000).unwrap_err();
            assert!(!error.is_damage(), "{command}: {error:?}");

            let file = File::options().write(true).open(&path).unwrap();
            file.set_len(file.metadata().unwrap().len() - 50).unwrap();
            let error = read(ROOM).unwrap_err();
            let is_age_damage = matches!(error, ImportError::Decrypt { .. }) && error.is_damage();
            assert!(is_age_damage, "{command}: {error:?}");
        }
    }
}

#[test]
fn a_folder_is_searched_and_a_data_directory_or_a_repository_is_refused() {
    let folder = made_by(
        "mkdir -p etcdbr/v2 member/snap; touch member/snap/db; mv s.db etcdbr/v2/Full-00000000-00000600-1763829864",
    );
    let (found, left) = find_backup_file(&folder.path().join("etcdbr")).unwrap();
    assert!(found.ends_with("etcdbr/v2/Full-00000000-00000600-1763829864") && left.is_empty());
    let error = find_backup_file(folder.path()).unwrap_err();
    assert!(matches!(error, ImportError::DataDir { .. }), "{error:?}");
    for command in
        ["touch lifeboat.json", "mkdir -p prod/snapshots/00000000000000012345-20261122T164424Z"]
    {
        let error = find_backup_file(made_by(command).path()).unwrap_err();
        assert!(matches!(error, ImportError::Repository { .. }), "{error:?}");
    }
}

#[test]
fn the_newest_of_the_folders_that_etcd_manager_writes_is_found() {
    let folder = made_by(
        "for time in 2026-11-21T10:00:00Z-000001 2026-11-22T10:00:00Z-000002; do
           mkdir $time; gzip -c s.db > $time/etcd.backup.gz; echo '{}' > $time/_etcd_backup.meta
         done; mkdir control; rm s.db",
    );
    let newest = folder.path().join("2026-11-22T10:00:00Z-000002");
    let (found, left) = find_backup_file(folder.path()).unwrap();
    assert_eq!((found, left), (newest.join("etcd.backup.gz"), vec![LeftOut::Older { files: 1 }]));
    let (found, left) = find_backup_file(&newest).unwrap();
    assert_eq!((found, left), (newest.join("etcd.backup.gz"), Vec::new()));
}
