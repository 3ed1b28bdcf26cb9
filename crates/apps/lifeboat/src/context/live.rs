//! Selects the running cluster that a command connects to.

use super::{CommandContext, InvokedAs, find_configured_cluster};
use crate::report::{Exit, Failure};
use etcd_live::{ConnectOptions, Connector, Endpoint, TlsOptions, one_line};
use repository::ClusterName;
use settings::ClusterSettings;

impl CommandContext {
    /// The cluster of the connection flags. Without any, it is the host's only configured cluster,
    /// if that needs TLS or a login, which the default endpoint lacks.
    pub(crate) fn connect(&self) -> Result<(Connector, Vec<Endpoint>), Failure> {
        let flags = &self.connection;
        let options = flags.connect_options()?;
        let is_secure =
            |it: &ConnectOptions| it.tls != TlsOptions::default() || it.credentials.is_some();
        if self.invoked_as == InvokedAs::Lifeboat
            && !(flags.names_endpoints() || flags.has_endpoint_variable() || is_secure(&options))
            && let Some([cluster]) = self.config.host_settings().map(|host| &host.clusters[..])
            && let Ok((configured, endpoints)) = settings::connect_options(cluster)
            && is_secure(&configured)
        {
            let ConnectOptions { tls, credentials, .. } = configured;
            return Ok((
                Connector::new(ConnectOptions { tls, credentials, ..options })?,
                endpoints,
            ));
        }
        Ok((Connector::new(options)?, flags.endpoints()?))
    }

    /// Uses the connection flags, or without endpoint flags the cluster in the config file.
    pub(crate) fn connect_to_cluster_of(
        &self,
        of_source: Option<&ClusterName>,
    ) -> Result<(Connector, Vec<Endpoint>), Failure> {
        let connection = &self.connection;
        if !connection.names_endpoints()
            && let Some(config) = self.config.settings()?
        {
            let name = of_source.cloned().map_or_else(|| self.cluster_name(), Ok)?;
            let cluster = find_configured_cluster(config, &name)?;
            if let Some(flag) = connection.find_option_flag() {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("{flag} cannot be combined with cluster {name} of the config file"),
                    format!(
                        "omit {flag}, or also pass --endpoints {} to connect with flags only",
                        advice::quote(&cluster.endpoints.join(","))
                    ),
                ));
            }
            return self.connect_as_configured(cluster);
        }
        self.connect_by_flags()
    }

    /// The cluster of the connection flags and variables alone.
    pub(crate) fn connect_by_flags(&self) -> Result<(Connector, Vec<Endpoint>), Failure> {
        Ok((Connector::new(self.connection.connect_options()?)?, self.connection.endpoints()?))
    }

    /// The running cluster of a command that does not need one: from `--endpoints`, else the config
    /// file, else the endpoint variables.
    pub(crate) fn find_live_cluster(&self) -> Result<Option<(Connector, Vec<Endpoint>)>, String> {
        let config = self.config.usable_settings().filter(|_| !self.connection.names_endpoints());
        let options = match config.and_then(|config| config.cluster(&self.cluster_name().ok()?)) {
            Some(cluster) => {
                Some(settings::connect_options(cluster).map_err(|error| one_line(&error))?)
            }
            None => self.connection.listed_cluster().map_err(|failure| failure.to_string())?,
        };
        let Some((options, endpoints)) = options else { return Ok(None) };
        Ok(Some((Connector::new(options).map_err(|error| one_line(&error))?, endpoints)))
    }

    /// Reports variables that specify other endpoints than the config file, which takes precedence.
    fn check_endpoint_variables(&self, cluster: &ClusterSettings) -> Result<(), Failure> {
        fn address(endpoint: &str) -> String {
            let endpoint = endpoint.trim().trim_matches(['"', '\'']).trim_end_matches('/');
            endpoint
                .split_once("://")
                .map_or(endpoint, |(_, address)| address)
                .replace(['[', ']'], "")
        }
        let is_other = |given: String| {
            !given.is_empty() && cluster.endpoints.iter().all(|known| address(known) != given)
        };
        let differs = |variable: &&str| {
            self.variables
                .text(variable)
                .is_some_and(|list| list.split(',').map(address).any(is_other))
        };
        let describe = |variable| {
            format!(
                "{variable} differs from the endpoints of cluster {} in the config file",
                cluster.name
            )
        };
        match ["LIFEBOAT_DISCOVERY_SRV", "LIFEBOAT_ENDPOINTS"].into_iter().find(differs) {
            // Following the variable could store another cluster's data under this cluster's name.
            Some(variable) if self.config.is_fallback() => {
                let help = format!(
                    "unset {variable}, or pass --repo URL and --cluster NAME to back up another cluster"
                );
                return Err(Failure::usage(describe(variable), help));
            }
            Some(variable) => warning!("{}, and is ignored", describe(variable)),
            // Many shell profiles on etcd hosts export this one.
            None if differs(&"ETCDCTL_ENDPOINTS") => {
                info_line!("note: {}, and is ignored", describe("ETCDCTL_ENDPOINTS"));
            }
            None => {}
        }
        Ok(())
    }

    pub(crate) fn connect_as_configured(
        &self,
        cluster: &ClusterSettings,
    ) -> Result<(Connector, Vec<Endpoint>), Failure> {
        self.check_endpoint_variables(cluster)?;
        settings::connect_to_cluster(cluster).map_err(|error| {
            let message = format!(
                "cannot connect to cluster {} with the settings in the config file",
                cluster.name
            );
            Failure::caused(
                Exit::Usage,
                message,
                &error,
                "correct the cluster's connection settings",
            )
        })
    }
}
