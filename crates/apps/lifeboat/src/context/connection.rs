//! The connection flags: etcdctl's, with their environment variables.
//!
//! A setting comes from the flag, else from `LIFEBOAT_*`, else from `ETCDCTL_*`. etcdctl refuses to
//! run when flag and variable are both there; here the flag wins. An empty variable counts as unset.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;
use std::time::Duration;

use clap::ValueEnum;
use etcd_live::{ConnectOptions, Credentials, Endpoint, Identity, SrvDiscovery};
use userfile::Secret;

use crate::cobra_arguments::parse_go_bool;
use crate::etcd_version::EtcdVersion;
use crate::output::{Format, parse_go_duration};
use crate::report::{Exit, Failure, in_flags};

/// Set on each argument: a heading of the whole struct would go on to the arguments after it.
const HEADING: &str = "Connection";

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// How to reach the cluster and who we are
#[derive(Clone, clap::Args)]
pub(crate) struct ConnectionArgs {
    /// Comma-separated etcd endpoints [default: 127.0.0.1:2379]
    ///
    /// HOST:PORT, http://HOST:PORT, https://HOST:PORT or unix:///PATH. Without a scheme, TLS is
    /// used if a certificate or CA is set. If one response is enough, the best member is chosen.
    /// [env: LIFEBOAT_ENDPOINTS, ETCDCTL_ENDPOINTS]
    #[arg(
        long,
        help_heading = HEADING,
        alias = "endpoint",
        global = true,
        value_name = "ENDPOINTS",
        value_delimiter = ','
    )]
    endpoints: Vec<String>,

    /// CA bundle for server certificates (PEM) [default: system CAs]
    ///
    /// [env: LIFEBOAT_CACERT, ETCDCTL_CACERT]
    #[arg(long, help_heading = HEADING, alias = "ca-file", global = true, value_name = "FILE")]
    cacert: Option<String>,

    /// Client certificate for mTLS (PEM)
    ///
    /// [env: LIFEBOAT_CERT, ETCDCTL_CERT]
    #[arg(long, help_heading = HEADING, alias = "cert-file", global = true, value_name = "FILE")]
    cert: Option<String>,

    /// Private key of the client certificate (PEM)
    ///
    /// [env: LIFEBOAT_KEY, ETCDCTL_KEY]
    #[arg(long, help_heading = HEADING, alias = "key-file", global = true, value_name = "FILE")]
    key: Option<String>,

    /// etcd user, as NAME or NAME:PASSWORD; prompts if no password is set
    ///
    /// [env: LIFEBOAT_USER, ETCDCTL_USER]
    #[arg(long, help_heading = HEADING, global = true, value_name = "NAME")]
    user: Option<String>,

    /// Password of --user; prefer the variable, as other users can see command lines
    ///
    /// [env: LIFEBOAT_PASSWORD, ETCDCTL_PASSWORD]
    #[arg(long, help_heading = HEADING, global = true, value_name = "PASSWORD", allow_hyphen_values = true)]
    password: Option<String>,

    /// Connection timeout, such as 500ms [default: 2s]
    ///
    /// [env: LIFEBOAT_DIAL_TIMEOUT, ETCDCTL_DIAL_TIMEOUT]
    #[arg(long, help_heading = HEADING, global = true, value_name = "DURATION")]
    dial_timeout: Option<String>,

    /// Timeout for short requests [default: 5s]
    ///
    /// [env: LIFEBOAT_COMMAND_TIMEOUT, ETCDCTL_COMMAND_TIMEOUT]
    #[arg(long, help_heading = HEADING, global = true, value_name = "DURATION")]
    command_timeout: Option<String>,

    /// Idle time before sending a keepalive ping during a request [default and minimum: 10s]
    ///
    /// [env: LIFEBOAT_KEEPALIVE_TIME, ETCDCTL_KEEPALIVE_TIME]
    #[arg(long, help_heading = HEADING, global = true, value_name = "DURATION")]
    keepalive_time: Option<String>,

    /// Timeout for a keepalive ping [default: 6s]
    ///
    /// [env: LIFEBOAT_KEEPALIVE_TIMEOUT, ETCDCTL_KEEPALIVE_TIMEOUT]
    #[arg(long, help_heading = HEADING, global = true, value_name = "DURATION")]
    keepalive_timeout: Option<String>,

    /// Use plain HTTP for endpoints without a scheme, unless a certificate or CA is set [default:
    /// true]
    ///
    /// [env: LIFEBOAT_INSECURE_TRANSPORT, ETCDCTL_INSECURE_TRANSPORT]
    #[arg(
        long,
        help_heading = HEADING,
        global = true,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    insecure_transport: Option<String>,

    /// Skip server certificate verification; for testing only
    ///
    /// [env: LIFEBOAT_INSECURE_SKIP_TLS_VERIFY, ETCDCTL_INSECURE_SKIP_TLS_VERIFY]
    #[arg(
        long,
        help_heading = HEADING,
        global = true,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    insecure_skip_tls_verify: Option<String>,

    /// Discover endpoints from this domain's SRV records
    ///
    /// [env: LIFEBOAT_DISCOVERY_SRV, ETCDCTL_DISCOVERY_SRV]
    #[arg(long, short = 'd', help_heading = HEADING, global = true, value_name = "DOMAIN")]
    discovery_srv: Option<String>,

    /// SRV service name suffix, for a domain with several clusters
    ///
    /// [env: LIFEBOAT_DISCOVERY_SRV_NAME, ETCDCTL_DISCOVERY_SRV_NAME]
    #[arg(long, help_heading = HEADING, global = true, value_name = "NAME")]
    discovery_srv_name: Option<String>,

    /// Accept SRV records of endpoints without TLS [default: true]
    ///
    /// If false, server certificates must also be valid for the domain itself.
    /// [env: LIFEBOAT_INSECURE_DISCOVERY, ETCDCTL_INSECURE_DISCOVERY]
    #[arg(
        long,
        help_heading = HEADING,
        global = true,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    insecure_discovery: Option<String>,

    /// Accepted for etcdctl compatibility, and ignored
    #[arg(long, global = true, value_name = "BYTES", hide = true)]
    max_request_bytes: Option<u64>,

    /// Accepted for etcdctl compatibility, and ignored
    #[arg(long, global = true, value_name = "BYTES", hide = true)]
    max_recv_bytes: Option<u64>,

    /// Kept so that a command prompts only once.
    #[arg(skip)]
    typed_password: OnceLock<Secret>,
}

/// Leaves the password out.
impl std::fmt::Debug for ConnectionArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConnectionArgs").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

impl ConnectionArgs {
    /// Whether a flag names endpoints.
    pub(crate) fn names_endpoints(&self) -> bool {
        !self.endpoints.is_empty() || self.discovery_srv.is_some()
    }

    /// Whether a variable names endpoints.
    pub(crate) fn has_endpoint_variable(&self) -> bool {
        let settings = ConnectionSettings::of_process(self);
        ["endpoints", "discovery-srv"].iter().any(|name| settings.find(name, None).is_some())
    }

    /// Returns the first flag that was given and sets how to connect, rather than where.
    pub(crate) fn find_option_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--user", &self.user),
            ("--password", &self.password),
            ("--cacert", &self.cacert),
            ("--cert", &self.cert),
            ("--key", &self.key),
            ("--insecure-transport", &self.insecure_transport),
            ("--insecure-skip-tls-verify", &self.insecure_skip_tls_verify),
            ("--dial-timeout", &self.dial_timeout),
            ("--command-timeout", &self.command_timeout),
            ("--keepalive-time", &self.keepalive_time),
            ("--keepalive-timeout", &self.keepalive_timeout),
        ];
        flags.into_iter().find_map(|(flag, value)| value.is_some().then_some(flag))
    }

    /// The endpoints that were given, those that DNS names, or etcd's usual one.
    pub(crate) fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        ConnectionSettings::of_process(self).endpoints()
    }

    /// The cluster that `--endpoints` or its variables list, if they are set. This neither prompts
    /// nor queries DNS, and never falls back to the default endpoint.
    pub(crate) fn listed_cluster(
        &self,
    ) -> Result<Option<(ConnectOptions, Vec<Endpoint>)>, Failure> {
        let settings = ConnectionSettings::of_process(self);
        let is_listed = !self.endpoints.is_empty() || settings.find("endpoints", None).is_some();
        if !is_listed || settings.srv_discovery()?.is_some() {
            return Ok(None);
        }
        let options = settings.connect_options(&|_| Err(io::Error::other("it is not set")))?;
        Ok(Some((options, settings.endpoints()?)))
    }

    /// The longest time for a request, if one was set.
    pub(crate) fn given_command_timeout(&self) -> Result<Option<Duration>, Failure> {
        let settings = ConnectionSettings::of_process(self);
        let setting = settings.find("command-timeout", self.command_timeout.as_ref());
        setting.map(|setting| parse_duration(&setting)).transpose()
    }

    /// How to connect to the endpoints. May ask for a password on the terminal.
    pub(crate) fn connect_options(&self) -> Result<ConnectOptions, Failure> {
        ConnectionSettings::of_process(self).connect_options(&ask_password)
    }
}

/// A client certificate and its key are of use only together.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HalfIdentity {
    #[error("a client certificate requires a key")]
    NoKey,
    #[error("a client key requires a certificate")]
    NoCertificate,
}

/// The connection flags, and the environment that fills in for those that are not given. Tests make up their own environment.
struct ConnectionSettings<'a> {
    args: &'a ConnectionArgs,
    environment: &'a dyn Fn(&str) -> Option<String>,
}

/// The value of a setting, and the flag or variable that it comes from, which error messages name.
struct FoundSetting {
    value: String,
    from: String,
}

impl FoundSetting {
    fn refuse(&self, why: impl std::fmt::Display) -> Failure {
        usage_failure(
            format!("{}: {why}", self.from),
            "see `lifeboat help` for the expected format",
        )
    }
}

/// The first of the variables `LIFEBOAT_FLAG` and `ETCDCTL_FLAG` that is not empty.
fn find_variable(flag: &str, environment: &dyn Fn(&str) -> Option<String>) -> Option<FoundSetting> {
    let name = flag.to_uppercase().replace('-', "_");
    ["LIFEBOAT", "ETCDCTL"].iter().find_map(|prefix| {
        let from = format!("{prefix}_{name}");
        let value = environment(&from).filter(|value| !value.is_empty())?;
        Some(FoundSetting { value, from })
    })
}

/// Chooses the format of results: from `--write-out`, else from its variables, else the default.
pub(crate) fn choose_format(given: Option<Format>) -> Result<Format, Failure> {
    choose_format_in(given, &|name| std::env::var(name).ok())
}

/// Chooses the etcd release whose output is imitated: from `--etcd-version`, else from its variables.
pub(crate) fn choose_etcd_version(
    given: Option<EtcdVersion>,
) -> Result<Option<EtcdVersion>, Failure> {
    choose_word("etcd-version", "release", given, &|name| std::env::var(name).ok())
}

fn choose_format_in(
    given: Option<Format>,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Format, Failure> {
    choose_word("write-out", "format", given, environment).map(Option::unwrap_or_default)
}

/// Reads a setting whose value is one of a few words. Error messages call such a word a `kind`.
fn choose_word<T: ValueEnum>(
    flag: &str,
    kind: &str,
    given: Option<T>,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<T>, Failure> {
    match (given, find_variable(flag, environment)) {
        (Some(given), _) => Ok(Some(given)),
        (None, None) => Ok(None),
        (None, Some(setting)) => T::from_str(&setting.value, false)
            .map(Some)
            .map_err(|_| setting.refuse(format_args!("unknown {kind} {:?}", setting.value))),
    }
}

impl<'a> ConnectionSettings<'a> {
    fn of_process(args: &'a ConnectionArgs) -> Self {
        Self { args, environment: &|name| std::env::var(name).ok() }
    }

    /// The value of `--flag`, else of the first variable `LIFEBOAT_FLAG` or `ETCDCTL_FLAG` that is
    /// not empty.
    fn find(&self, flag: &str, given: Option<&String>) -> Option<FoundSetting> {
        if let Some(value) = given {
            return Some(FoundSetting { value: value.clone(), from: format!("--{flag}") });
        }
        find_variable(flag, self.environment)
    }

    /// The SRV records to ask for. They come before endpoints, as in etcdctl, but a variable does not beat a flag.
    fn srv_discovery(&self) -> Result<Option<SrvDiscovery>, Failure> {
        let args = self.args;
        if args.discovery_srv.is_none() && !args.endpoints.is_empty() {
            return Ok(None);
        }
        let value = |flag, given| {
            self.find(flag, given).map(|setting| setting.value).filter(|value| !value.is_empty())
        };
        let Some(domain) = value("discovery-srv", args.discovery_srv.as_ref()) else {
            return Ok(None);
        };
        Ok(Some(SrvDiscovery {
            domain,
            service_name: value("discovery-srv-name", args.discovery_srv_name.as_ref()),
            accepts_plain: self.switch(
                "insecure-discovery",
                args.insecure_discovery.as_ref(),
                true,
            )?,
        }))
    }

    fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        if let Some(discovery) = self.srv_discovery()? {
            return Ok(discovery.find_endpoints()?);
        }
        let given = match self.args.endpoints.as_slice() {
            [] => None,
            endpoints => Some(endpoints.join(",")),
        };
        let setting = self.find("endpoints", given.as_ref()).unwrap_or_else(|| FoundSetting {
            value: DEFAULT_ENDPOINT.to_owned(),
            from: "the default".to_owned(),
        });
        let parse = |text: &str| {
            text.parse().map_err(|error: etcd_live::EndpointError| {
                usage_failure(format!("{}: {error}", setting.from), in_flags(&error.advice()))
            })
        };
        // As templates and files of variables leave them: in quotation marks, with a comma at the end.
        let items = setting.value.split(',').map(|item| item.trim().trim_matches(['"', '\'']));
        let given: Vec<_> = items.filter(|item| !item.is_empty()).collect();
        // A password with a comma is split, and the error about its first part would quote that.
        if let Some(end) = given.iter().find(|item| item.contains('@')) {
            parse(end)?;
        }
        if given.is_empty() {
            parse("").map(|one| vec![one])
        } else {
            given.into_iter().map(parse).collect()
        }
    }

    fn connect_options(
        &self,
        ask: &dyn Fn(&str) -> io::Result<String>,
    ) -> Result<ConnectOptions, Failure> {
        let args = self.args;
        let mut options =
            ConnectOptions { credentials: self.credentials(ask)?, ..ConnectOptions::default() };
        for (flag, given, duration) in [
            ("dial-timeout", &args.dial_timeout, &mut options.dial_timeout),
            ("command-timeout", &args.command_timeout, &mut options.command_timeout),
            ("keepalive-time", &args.keepalive_time, &mut options.keepalive_time),
            ("keepalive-timeout", &args.keepalive_timeout, &mut options.keepalive_timeout),
        ] {
            if let Some(setting) = self.find(flag, given.as_ref()) {
                *duration = parse_duration(&setting)?;
            }
        }
        options.insecure_transport = self.switch(
            "insecure-transport",
            args.insecure_transport.as_ref(),
            options.insecure_transport,
        )?;
        options.tls.ca = self.file_path("cacert", "ca-file", args.cacert.as_ref())?.map(Into::into);
        options.tls.identity = self.client_identity()?;
        // Whoever forges a record chooses the host's name, so the certificate has to prove the domain.
        let secure_discovery = self.srv_discovery()?.filter(|discovery| !discovery.accepts_plain);
        options.tls.server_name = secure_discovery.map(|discovery| discovery.domain);
        options.tls.skip_verify = self.switch(
            "insecure-skip-tls-verify",
            args.insecure_skip_tls_verify.as_ref(),
            options.tls.skip_verify,
        )?;
        Ok(options)
    }

    fn client_identity(&self) -> Result<Option<Identity>, Failure> {
        let cert = self.file_path("cert", "cert-file", self.args.cert.as_ref())?;
        let key = self.file_path("key", "key-file", self.args.key.as_ref())?;
        let (error, help) = match (cert, key) {
            (None, None) => return Ok(None),
            (Some(cert), Some(key)) => {
                return Ok(Some(Identity { cert: cert.into(), key: key.into() }));
            }
            (Some(_), None) => (HalfIdentity::NoKey, "also pass --key"),
            (None, Some(_)) => (HalfIdentity::NoCertificate, "also pass --cert"),
        };
        Err(Failure { exit: Exit::Usage, error: error.into(), help: Some(help.to_owned()) })
    }

    /// The path of a file, from a flag or its variables. `old` is the flag's name in the etcdctl of etcd 2, whose variables
    /// still count.
    fn file_path(
        &self,
        flag: &str,
        old: &str,
        given: Option<&String>,
    ) -> Result<Option<String>, Failure> {
        match self.find(flag, given).or_else(|| self.find(old, None)) {
            Some(setting) if setting.value.is_empty() => Err(setting.refuse("the value is empty")),
            setting => Ok(setting.map(|setting| setting.value)),
        }
    }

    fn switch(&self, flag: &str, given: Option<&String>, default: bool) -> Result<bool, Failure> {
        let Some(setting) = self.find(flag, given) else { return Ok(default) };
        parse_go_bool(&setting.value).ok_or_else(|| {
            setting.refuse(format_args!("expected true or false, found {:?}", setting.value))
        })
    }

    /// User and password, found as etcdctl finds them: the password is a setting of its own, or stands behind the colon in
    /// `--user`, or is asked for on the terminal.
    fn credentials(
        &self,
        ask: &dyn Fn(&str) -> io::Result<String>,
    ) -> Result<Option<Credentials>, Failure> {
        let user = self.find("user", self.args.user.as_ref()).map(|setting| setting.value);
        let password = self.find("password", self.args.password.as_ref());
        let password = password.map(|setting| setting.value).filter(|value| !value.is_empty());
        let Some(user) = user.filter(|user| !user.is_empty()) else { return Ok(None) };
        let typed = &self.args.typed_password;
        let password = password.map(Secret::new).or_else(|| typed.get().cloned());
        let (user, password) = match (password, user.split_once(':')) {
            (Some(password), _) => (user, password),
            (None, Some((user, password))) => (user.to_owned(), Secret::new(password)),
            (None, None) => {
                let password = ask(&user).map_err(|error| Failure {
                    exit: Exit::Usage,
                    error: format!("no password for user {user:?}: {error}").into(),
                    help: Some("set the LIFEBOAT_PASSWORD environment variable".to_owned()),
                })?;
                (user, typed.get_or_init(|| Secret::new(password)).clone())
            }
        };
        Ok(Some(Credentials { user, password }))
    }
}

fn parse_duration(setting: &FoundSetting) -> Result<Duration, Failure> {
    parse_go_duration(&setting.value).map_err(|error| setting.refuse(error))
}

fn usage_failure(message: impl Into<String>, help: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, message, help)
}

/// Asks for the password on the terminal. A script has none, and gets an error instead of waiting for ever.
fn ask_password(user: &str) -> io::Result<String> {
    if !io::stdin().is_terminal() {
        return Err(io::Error::other("no terminal is available for a prompt"));
    }
    rpassword::prompt_password(format!("Password for {user}: "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        connection: ConnectionArgs,
    }

    /// Resolves a command line over an environment of `NAME=value`.
    fn settings<T>(
        line: &[&str],
        environment: &[&str],
        read: impl Fn(&ConnectionSettings<'_>) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let line = std::iter::once("lifeboat").chain(line.iter().copied());
        let args = Cli::try_parse_from(line).unwrap().connection;
        let lookup = |name: &str| {
            let found =
                environment.iter().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            found.map(str::to_owned)
        };
        read(&ConnectionSettings { args: &args, environment: &lookup })
            .map_err(|f| f.error.to_string())
    }

    fn options(line: &[&str], environment: &[&str]) -> Result<ConnectOptions, String> {
        let no_terminal = |_: &str| Err(io::Error::other("no terminal"));
        settings(line, environment, |settings| settings.connect_options(&no_terminal))
    }

    fn endpoints(line: &[&str], environment: &[&str]) -> Result<Vec<String>, String> {
        let endpoints = settings(line, environment, |settings| settings.endpoints())?;
        Ok(endpoints.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_flag_wins_over_both_variables_and_ours_over_etcdctls() {
        let both = ["ETCDCTL_ENDPOINTS=c:3", "LIFEBOAT_ENDPOINTS=b:2,https://b:3"];
        assert_eq!(endpoints(&["--endpoints", "a:1"], &both), Ok(vec!["a:1".to_owned()]));
        assert_eq!(endpoints(&[], &both), Ok(vec!["b:2".to_owned(), "https://b:3".to_owned()]));
        assert_eq!(endpoints(&[], &both[..1]), Ok(vec!["c:3".to_owned()]));
        assert_eq!(endpoints(&[], &["ETCDCTL_ENDPOINTS="]), Ok(vec![DEFAULT_ENDPOINT.to_owned()]));
    }

    #[test]
    fn the_form_of_results_comes_from_a_variable_too_and_an_empty_one_is_none() {
        let write_out = |given, environment: &[&str]| {
            let lookup = |name: &str| {
                let value =
                    |pair: &&str| pair.strip_prefix(name)?.strip_prefix('=').map(str::to_owned);
                environment.iter().find_map(value)
            };
            choose_format_in(given, &lookup).map_err(|failure| failure.error.to_string())
        };
        let both = ["ETCDCTL_WRITE_OUT=table", "LIFEBOAT_WRITE_OUT=json"];
        assert_eq!(write_out(Some(Format::Fields), &both), Ok(Format::Fields));
        assert_eq!(write_out(None, &both), Ok(Format::Json));
        assert_eq!(write_out(None, &["LIFEBOAT_WRITE_OUT=", both[0]]), Ok(Format::Table));
        assert_eq!(write_out(None, &["ETCDCTL_WRITE_OUT="]), Ok(Format::Simple));
        let error = write_out(None, &["LIFEBOAT_WRITE_OUT=xml"]).unwrap_err();
        assert_eq!(error, "LIFEBOAT_WRITE_OUT: unknown format \"xml\"");
    }

    #[test]
    fn endpoints_may_be_repeated_and_separated_by_commas() {
        let line = ["--endpoints=a:1,b:2", "--endpoints", "c:3"];
        assert_eq!(endpoints(&line, &[]).unwrap(), ["a:1", "b:2", "c:3"]);
        let quoted = r#"ETCDCTL_ENDPOINTS="http://a:1","b:2","#;
        assert_eq!(endpoints(&[], &[quoted]).unwrap(), ["http://a:1", "b:2"]);
        assert!(endpoints(&["--endpoints=,"], &[]).unwrap_err().contains("an endpoint is empty"));
    }

    #[test]
    fn the_old_spellings_of_the_certificates_are_taken() {
        let line = ["--ca-file=ca", "--cert-file=cert", "--key-file=key"];
        for options in [
            options(&line, &[]),
            options(&[], &["ETCDCTL_CA_FILE=ca", "ETCDCTL_CERT_FILE=cert", "ETCDCTL_KEY_FILE=key"]),
            options(&["--cacert=ca"], &["ETCDCTL_CERT=cert", "LIFEBOAT_KEY=key"]),
        ] {
            let tls = options.unwrap().tls;
            assert_eq!(tls.ca, Some("ca".into()));
            assert_eq!(tls.identity, Some(Identity { cert: "cert".into(), key: "key".into() }));
        }
    }

    #[test]
    fn half_of_a_client_certificate_is_refused() {
        assert_eq!(options(&["--cert=c"], &[]).unwrap_err(), "a client certificate requires a key");
        assert_eq!(
            options(&[], &["ETCDCTL_KEY=k"]).unwrap_err(),
            "a client key requires a certificate"
        );
    }

    #[test]
    fn a_flag_without_a_value_is_true_and_a_value_needs_an_equals_sign() {
        assert!(options(&["--insecure-skip-tls-verify"], &[]).unwrap().tls.skip_verify);
        assert!(!options(&["--insecure-transport=false"], &[]).unwrap().insecure_transport);
        assert!(!options(&[], &["ETCDCTL_INSECURE_TRANSPORT=0"]).unwrap().insecure_transport);
        assert_eq!(
            options(&["--insecure-transport=no"], &[]).unwrap_err(),
            "--insecure-transport: expected true or false, found \"no\""
        );
    }

    #[test]
    fn durations_are_gos_and_a_wrong_one_names_where_it_came_from() {
        let line = ["--dial-timeout=1m30s", "--command-timeout=500ms"];
        let options_read = options(&line, &["ETCDCTL_KEEPALIVE_TIME=20s"]).unwrap();
        assert_eq!(options_read.dial_timeout, Duration::from_secs(90));
        assert_eq!(options_read.command_timeout, Duration::from_millis(500));
        assert_eq!(options_read.keepalive_time, Duration::from_secs(20));
        let error = options(&[], &["ETCDCTL_DIAL_TIMEOUT=5"]).unwrap_err();
        assert!(error.starts_with("ETCDCTL_DIAL_TIMEOUT: not a duration: \"5\""), "{error}");
    }

    #[test]
    fn the_password_comes_from_its_own_setting_or_from_behind_the_colon() {
        for (line, environment, user, password) in [
            (&["--user=root:a:b"][..], &[][..], "root", "a:b"),
            (&["--user=root", "--password=p"], &[], "root", "p"),
            (&["--user=ro:ot"], &["ETCDCTL_PASSWORD=p"], "ro:ot", "p"),
            (&[], &["ETCDCTL_USER=root:p"], "root", "p"),
        ] {
            let found = options(line, environment).unwrap().credentials.unwrap();
            assert_eq!((found.user.as_str(), found.password.reveal()), (user, password));
        }
        assert_eq!(options(&["--password=p"], &[]).unwrap().credentials, None);
    }

    #[test]
    fn a_missing_password_is_asked_for_and_a_script_is_told() {
        let error = options(&["--user=root"], &[]).unwrap_err();
        assert_eq!(error, "no password for user \"root\": no terminal");

        let asked = |user: &str| Ok(format!("typed for {user}"));
        let found =
            settings(&["--user=root"], &[], |settings| settings.connect_options(&asked)).unwrap();
        assert_eq!(found.credentials.unwrap().password.reveal(), "typed for root");
    }

    #[test]
    fn password_is_prompted_for_only_once() {
        let found = settings(&["--user=root"], &[], |settings| {
            settings.connect_options(&|_| Ok("first".to_owned()))?;
            settings.connect_options(&|_| Ok("second".to_owned()))
        });
        assert_eq!(found.unwrap().credentials.unwrap().password.reveal(), "first");
    }

    #[test]
    fn secure_discovery_wants_the_domain_in_the_certificate_unless_a_flag_names_endpoints() {
        let domain = ["ETCDCTL_DISCOVERY_SRV=etcd.test"];
        let server_name = |line: &[&str]| options(line, &domain).unwrap().tls.server_name;
        assert_eq!(server_name(&[]), None);
        assert_eq!(server_name(&["--insecure-discovery=false"]).unwrap(), "etcd.test");
        assert_eq!(server_name(&["--insecure-discovery=false", "--endpoints=a:1"]), None);
    }
}
