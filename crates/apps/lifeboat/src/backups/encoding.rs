//! The flags that say how objects are stored.

use crate::{context::ChosenRepository, report::Failure};
use codec::{Bandwidth, Encoding, LEVEL_DEFAULT, Recipients};
use std::path::PathBuf;

const HEADING: &str = "Encryption and upload";

/// How backups are stored
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EncodingArgs {
    /// Encrypt to this age public key (age1…); repeatable [env: LIFEBOAT_RECIPIENTS,
    /// comma-separated]
    ///
    /// Any matching private key can decrypt the backup. This machine does not need one.
    #[arg(long = "recipient", help_heading = HEADING, value_name = "AGE")]
    recipients: Vec<String>,

    /// File with one age public key per line
    #[arg(long = "recipients-file", help_heading = HEADING, value_name = "FILE")]
    recipients_files: Vec<PathBuf>,

    /// Writer key file, which authenticates new data without the private key [env:
    /// LIFEBOAT_WRITER_KEY]
    ///
    /// `lifeboat init --print-writer-key` creates one. It cannot decrypt.
    #[arg(long = "writer-key", help_heading = HEADING, value_name = "FILE")]
    writer_keys: Vec<PathBuf>,

    /// Upload limit in bytes per second, such as 10MiB
    #[arg(long, help_heading = HEADING, value_name = "RATE")]
    bandwidth_limit: Option<Bandwidth>,

    /// zstd compression level, 1 to 19 [default: 1]
    ///
    /// Level 3 takes 50% longer and rarely compresses etcd data better.
    #[arg(long, help_heading = HEADING, value_name = "LEVEL", value_parser = clap::value_parser!(i32).range(1..=19))]
    level: Option<i32>,
}

impl EncodingArgs {
    /// A repository to write to. Its settings say how, unless a flag does.
    pub(crate) fn make_target(
        &self,
        place: ChosenRepository,

        unencrypted: bool,
    ) -> Result<backup::Target, Failure> {
        let settings = place.settings.as_ref().filter(|_| !unencrypted);
        let mut encoding = match settings {
            Some(settings) if !self.is_given() => settings.encoding.clone(),
            _ => self.read()?,
        };
        // A flag such as --level does not replace the configured keys.
        if let Some(settings) = settings.filter(|_| !encoding.is_encrypted()) {
            encoding.recipients = settings.encoding.recipients.clone();
        }
        place.into_target(encoding, unencrypted)
    }

    pub(crate) fn read(&self) -> Result<Encoding, Failure> {
        Ok(Encoding {
            level: self.level.unwrap_or(LEVEL_DEFAULT),
            recipients: self.recipients()?,
            tag_keys: settings::read_writer_keys(&self.writer_keys)?,
            bandwidth: self.bandwidth_limit.clone(),
        })
    }

    /// Whether any flag says how to store.
    pub(crate) fn is_given(&self) -> bool {
        self.names_recipients()
            || !self.writer_keys.is_empty()
            || self.bandwidth_limit.is_some()
            || self.level.is_some()
    }

    /// Whether any flag says who shall read.
    pub(crate) fn names_recipients(&self) -> bool {
        !self.recipients.is_empty() || !self.recipients_files.is_empty()
    }

    pub(crate) fn recipients(&self) -> Result<Recipients, Failure> {
        if !self.names_recipients() {
            return Ok(settings::read_recipients_variable()?);
        }
        let mut recipients = Recipients::none();
        for file in &self.recipients_files {
            recipients.add_file(file)?;
        }
        self.recipients.iter().try_for_each(|key| recipients.add(key))?;
        Ok(recipients)
    }

    /// The limit of what is sent.
    pub(crate) fn bandwidth(&self) -> Option<&Bandwidth> {
        self.bandwidth_limit.as_ref()
    }
}

impl ChosenRepository {
    /// The repository as a target. Without recipients, `encoding` gets those of the identities.
    pub(super) fn into_target(
        self,
        mut encoding: Encoding,

        unencrypted: bool,
    ) -> Result<backup::Target, Failure> {
        self.keys.require_check()?;
        let may_expose = unencrypted || self.settings.as_ref().is_some_and(|it| it.may_expose);
        // A repository that is named by its URL does not take the config file's encryption.
        let read_identities = || match self.settings {
            Some(_) => self.configured_identities(),
            None => self.keys.read(),
        };
        encoding.recipients = encoding.recipients.or_identities(may_expose, read_identities)?;
        let given = std::mem::replace(&mut encoding.tag_keys, self.tag_keys()?);
        encoding.tag_keys.extend(&given);
        encoding.fit_writer_keys(may_expose)?;
        let Self { name, store, settings, .. } = self;
        let keys = encoding.recipients.keys();
        if settings.is_some_and(|configured| configured.encoding.recipients.keys() == keys)
            && settings::read_recipients_variable()?.keys().iter().any(|key| !keys.contains(key))
        {
            warning!("LIFEBOAT_RECIPIENTS is ignored: repository {name} has other recipients");
        }
        if !encoding.is_encrypted() {
            info_line!(
                "note: data written to {name} is not encrypted, and a Kubernetes snapshot contains \
                 all Secrets; pass --recipient to encrypt it"
            );
        }
        Ok(backup::Target { name, store, encoding, may_expose })
    }
}
