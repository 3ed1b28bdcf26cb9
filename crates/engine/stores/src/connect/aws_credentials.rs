//! The sources of credentials for S3, in their order of precedence.
//!
//! They are not a chain of the signing library, because a chain skips a source that fails: a broken
//! profile would go unreported, and another identity, such as the machine's role, would be used.

use super::{
    OperatorParts,
    aws_sts::{Caller, Role, assume_role_at},
    cache::CredentialCache,
    configured::ConfiguredProvider,
    process::load_from_process,
    read_variable,
    signing::StoreCredential,
    variables_of,
};
use crate::{
    AwsSection,
    aws_profile::{AwsFiles, AwsProfile, AwsVariables},
    options::{BucketLocation, find_endpoint_defect},
};
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleWithWebIdentityCredentialProvider, Credential,
    ECSCredentialProvider, EnvCredentialProvider, IMDSv2CredentialProvider, RequestSigner,
    SSOCredentialProvider, StaticCredentialProvider,
};
use reqsign_core::{Context, Error, ProvideCredential, ProvideCredentialChain, Result, Signer};

/// The domains of Amazon's own S3 endpoints, such as those for FIPS, IPv6 or a VPC.
const AMAZON_DOMAINS: [&str; 4] = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".aws"];

/// Settings that select an identity, each with the error for a profile that yields no credentials.
const IDENTITY_SETTINGS: [(&str, &str); 6] = [
    ("aws_access_key_id", "aws_secret_access_key is missing"),
    ("aws_secret_access_key", "aws_access_key_id is missing"),
    ("sso_session", "sso_session is not supported; use credential_process"),
    ("sso_start_url", "the SSO login failed; check the sso_ settings, and run `aws sso login`"),
    ("login_session", "login_session is not supported; use credential_process"),
    ("web_identity_token_file", "web_identity_token_file requires role_arn"),
];

pub(super) fn build_cache(parts: &OperatorParts<'_>, region: &str) -> CredentialCache<Credential> {
    let context = parts.credential_context();
    let configured = ConfiguredProvider::new(parts, |given| {
        Some(Credential {
            access_key_id: given.access_key_id.clone(),
            secret_access_key: given.secret_access_key.reveal().to_owned(),
            session_token: given.session_token.as_ref().map(|token| token.reveal().to_owned()),
            expires_in: None,
        })
    });
    let provider = AwsProvider {
        configured,
        has_ambient_credentials: parts.has_ambient_credentials(),
        location: parts.location.clone(),
        own_server: parts.endpoint.filter(|endpoint| !is_at_amazon(endpoint)).map(str::to_owned),
        region: region.to_owned(),
    };
    CredentialCache::new(parts, context, provider)
}

fn is_at_amazon(endpoint: &str) -> bool {
    let Ok(url) = url::Url::parse(endpoint) else { return false };
    url.domain().is_some_and(|host| AMAZON_DOMAINS.iter().any(|domain| host.ends_with(domain)))
}

/// Whether Amazon could have this role: its account IDs have 12 digits, unlike MinIO's and Ceph's.
fn is_amazon_role(arn: &str) -> bool {
    let account = arn.split(':').nth(4).unwrap_or_default();
    account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit())
}

#[derive(Debug)]
struct AwsProvider {
    configured: ConfiguredProvider<Credential>,
    has_ambient_credentials: bool,
    location: BucketLocation,
    /// The store's endpoint, unless it is at Amazon.
    own_server: Option<String>,
    region: String,
}

impl ProvideCredential for AwsProvider {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        let lookup = variables_of(context);
        let variables = AwsVariables(&lookup);
        let mut found = self.configured.provide_credential(context).await?;
        let is_ambient = found.is_none() && self.has_ambient_credentials;
        let files = match is_ambient && !variables.keys_take_precedence(&self.location) {
            true => Some(read_files(context, variables).await?),
            false => None,
        };
        let name = variables.profile_name(&self.location);
        let profile = files.as_ref().map(|files| files.profile(&name));
        let loader = Loader { provider: self, context, variables, profile };
        if is_ambient {
            found = loader.load_ambient().await?;
        }
        let (Some(source), Some(arn)) = (&found, self.location.setting("role-arn")) else {
            return Ok(found);
        };
        let external_id = self.location.setting("external-id");
        loader.assume_role(Role { arn, external_id, session_name: None }, source).await.map(Some)
    }
}

async fn read_files(context: &Context, variables: AwsVariables<'_>) -> Result<AwsFiles> {
    // The cache watches the files that the context is asked for, including missing ones.
    for path in AwsFiles::paths(variables).into_iter().flatten() {
        _ = context.file_read(&path.to_string_lossy()).await;
    }
    AwsFiles::read(variables).map_err(Error::credential_invalid)
}

/// One attempt to load credentials.
struct Loader<'a> {
    provider: &'a AwsProvider,
    context: &'a Context,
    variables: AwsVariables<'a>,
    /// The selected profile, unless other credentials take precedence.
    profile: Option<AwsProfile<'a>>,
}

impl Loader<'_> {
    async fn load_ambient(&self) -> Result<Option<Credential>> {
        let context = self.context;
        let keys = EnvCredentialProvider::new().provide_credential(context).await?;
        let Some(profile) = &self.profile else { return Ok(keys) };
        // A replacement host may have the URL with its profile, but only exported keys.
        if profile.sections.is_empty() && profile.name != "default" && keys.is_none() {
            return Err(profile.error("not found in a readable AWS config or credentials file"));
        }
        if let Some(found) = self.load_profile(profile.clone()).await?.or(keys) {
            return Ok(Some(found));
        }
        if let Some(arn) = read_variable(context, "AWS_ROLE_ARN")
            && let Some(file) = read_variable(context, "AWS_WEB_IDENTITY_TOKEN_FILE")
        {
            let amazon = AssumeRoleWithWebIdentityCredentialProvider::new();
            let name = read_variable(context, "AWS_ROLE_SESSION_NAME");
            let role = Role { arn: &arn, external_id: None, session_name: name.as_deref() };
            return self.load_web_identity(role, &file, amazon).await.map(Some);
        }
        let mut machine = ProvideCredentialChain::new().push(ECSCredentialProvider::default());
        let no_metadata = read_variable(context, "AWS_EC2_METADATA_DISABLED");
        if !no_metadata.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            machine = machine.push(IMDSv2CredentialProvider::default());
        }
        machine.provide_credential(context).await
    }

    /// Returns `None` only if the profile selects no identity, such as one with just a region.
    async fn load_profile(&self, mut profile: AwsProfile<'_>) -> Result<Option<Credential>> {
        let context = self.context;
        // Follows `source_profile` to the first credentials, and collects the roles on the way.
        let mut roles: Vec<AwsProfile<'_>> = Vec::new();
        let mut found = loop {
            // A source with keys provides those, so that a profile can be its own source.
            let is_source_with_keys =
                !roles.is_empty() && profile.get("aws_access_key_id").is_some();
            let Some(arn) = profile.get("role_arn").filter(|_| !is_source_with_keys) else {
                break load_without_role(context, &profile).await?;
            };
            if roles.iter().any(|role| role.name == profile.name) {
                return Err(profile.error("source_profile forms a loop"));
            }
            if profile.get("mfa_serial").is_some() {
                return Err(profile.error("role_arn with mfa_serial is not supported"));
            }
            if let Some(file) = profile.get("web_identity_token_file") {
                let amazon = AssumeRoleWithWebIdentityCredentialProvider::new()
                    .with_region(self.provider.region.clone())
                    .with_regional_sts_endpoint();
                let session_name = profile.get("role_session_name");
                let role = Role { arn, external_id: None, session_name };
                let assumed = self.load_web_identity(role, file, amazon).await;
                break Some(assumed.map_err(|error| profile.error(&error.to_string()))?);
            }
            let Some(source) = profile.get("source_profile") else {
                let source = load_credential_source(context, &profile).await?;
                roles.push(profile);
                break Some(source);
            };
            let source = profile.files.profile(source);
            roles.push(std::mem::replace(&mut profile, source));
        };
        while let Some(profile) = roles.pop() {
            let source =
                found.ok_or_else(|| profile.error("its source_profile has no credentials"))?;
            let role = Role {
                arn: profile.get("role_arn").expect("only profiles with a role were collected"),
                external_id: profile.get("external_id"),
                session_name: profile.get("role_session_name"),
            };
            let assumed = self.assume_role(role, &source).await;
            found = Some(assumed.map_err(|error| profile.error(&error.to_string()))?);
        }
        Ok(found)
    }

    /// The STS endpoint in the variables or the selected profile.
    fn configured_sts(&self) -> Result<Option<String>> {
        let configured = match (self.variables.endpoint("sts"), &self.profile) {
            (None, Some(profile)) => {
                let endpoint = profile.endpoint("sts", self.variables);
                let endpoint = endpoint.map_err(Error::credential_invalid)?;
                endpoint.map(|endpoint| ("endpoint_url".to_owned(), endpoint))
            }
            (variable, _) => variable,
        };
        let Some((name, endpoint)) = configured else { return Ok(None) };
        match find_endpoint_defect(&endpoint) {
            Some(defect) => Err(Error::credential_invalid(format!("{name} {defect}"))),
            None => Ok(Some(endpoint)),
        }
    }

    /// `amazon` selects the region of Amazon's STS, in case that is used.
    async fn load_web_identity(
        &self,
        role: Role<'_>,
        file: &str,
        amazon: AssumeRoleWithWebIdentityCredentialProvider,
    ) -> Result<Credential> {
        // Whoever receives the token can assume the role. So a token for Amazon, as every pod with
        // IRSA has, never goes to a server that is only the store's.
        let own_server = self.provider.own_server.clone().filter(|_| !is_amazon_role(role.arn));
        if let Some(endpoint) = self.configured_sts()?.or(own_server) {
            let token = self.context.file_read_as_string(file).await.map_err(|_| {
                Error::credential_invalid("cannot assume the role: the token file is unreadable")
            })?;
            let caller = Caller::WebIdentity { token: token.trim() };
            return assume_role_at(&endpoint, self.context, role, caller).await;
        }
        let mut provider = amazon.with_role_arn(role.arn).with_web_identity_token_file(file);
        if let Some(name) = role.session_name {
            provider = provider.with_role_session_name(name.to_owned());
        }
        let assumed = provider.provide_credential(self.context).await.map_err(role_error)?;
        assumed.ok_or_else(|| Error::credential_invalid("web_identity_token_file has no token"))
    }

    /// Uses a new signer each time, because a signer caches its credentials.
    async fn assume_role(&self, role: Role<'_>, source: &Credential) -> Result<Credential> {
        let context = self.context;
        let region = &self.provider.region;
        if let Some(endpoint) = self.configured_sts()?.or(self.provider.own_server.clone()) {
            return assume_role_at(&endpoint, context, role, Caller::Keys { source, region }).await;
        }
        let mut keys =
            StaticCredentialProvider::new(&source.access_key_id, &source.secret_access_key);
        if let Some(token) = &source.session_token {
            keys = keys.with_session_token(token);
        }
        let sts = Signer::new(context.clone(), keys, RequestSigner::new("sts", region));
        let mut provider = AssumeRoleCredentialProvider::new(role.arn.to_owned(), sts)
            .with_region(region.clone())
            .with_regional_sts_endpoint();
        if let Some(id) = role.external_id {
            provider = provider.with_external_id(id.to_owned());
        }
        if let Some(name) = role.session_name {
            provider = provider.with_role_session_name(name.to_owned());
        }
        let assumed = provider.provide_credential(context).await.map_err(role_error)?;
        assumed.ok_or_else(|| Error::credential_invalid("cannot assume the role"))
    }
}

/// Loads a profile's keys, its SSO login or the output of its `credential_process`.
async fn load_without_role(
    context: &Context,
    profile: &AwsProfile<'_>,
) -> Result<Option<Credential>> {
    if let Some(found) = profile.sections.iter().copied().find_map(read_keys) {
        return Ok(Some(found));
    }
    // The errors of this provider can quote the files, so the chain may drop them.
    let sso = ProvideCredentialChain::new().push(configure_sso(profile));
    if let Some(found) = sso.provide_credential(context).await? {
        return Ok(Some(found));
    }
    if let Some(command) = profile.get("credential_process") {
        return load_from_process(profile.name, command).await.map(Some);
    }
    match IDENTITY_SETTINGS.iter().find(|(setting, _)| profile.get(setting).is_some()) {
        Some((_, reason)) => Err(profile.error(reason)),
        None => Ok(None),
    }
}

/// The keys come from one section, so that the token of one file never joins the keys of the other.
fn read_keys(section: &AwsSection) -> Option<Credential> {
    let token = section.get("aws_session_token").or(section.get("aws_security_token"));
    Some(Credential {
        access_key_id: section.get("aws_access_key_id")?.to_owned(),
        secret_access_key: section.get("aws_secret_access_key")?.to_owned(),
        session_token: token.map(str::to_owned),
        expires_in: None,
    })
}

/// With all four settings, the provider does not read the file, which its own parser may reject.
fn configure_sso(profile: &AwsProfile<'_>) -> SSOCredentialProvider {
    let provider = SSOCredentialProvider::new().with_profile(profile.name);
    let names = ["sso_account_id", "sso_region", "sso_role_name", "sso_start_url", "sso_session"];
    match names.map(|name| profile.get(name)) {
        [Some(account), Some(region), Some(role), Some(url), None] => provider
            .with_account_id(account)
            .with_region(region)
            .with_role_name(role)
            .with_start_url(url),
        _ => provider,
    }
}

/// Loads the credentials with which a profile without `source_profile` assumes its role.
async fn load_credential_source(context: &Context, profile: &AwsProfile<'_>) -> Result<Credential> {
    let chain = ProvideCredentialChain::new();
    let chain = match profile.get("credential_source") {
        Some("Environment") => chain.push(EnvCredentialProvider::new()),
        Some("EcsContainer") => chain.push(ECSCredentialProvider::default()),
        Some("Ec2InstanceMetadata") => chain.push(IMDSv2CredentialProvider::default()),
        _ => {
            return Err(profile.error(
                "role_arn requires source_profile, web_identity_token_file, or a credential_source \
                 of Environment, EcsContainer or Ec2InstanceMetadata",
            ));
        }
    };
    let found = chain.provide_credential(context).await?;
    found.ok_or_else(|| profile.error("its credential_source has no credentials"))
}

/// Reports only the kind of error, because STS can quote the signed request or the token.
fn role_error(error: Error) -> Error {
    Error::credential_invalid(format!("cannot assume the role: {}", error.kind()))
}

impl AwsProfile<'_> {
    fn error(&self, reason: &str) -> Error {
        Error::credential_invalid(self.describe(reason))
    }
}

impl StoreCredential for Credential {
    fn keys(&self) -> [Option<&str>; 3] {
        [Some(&self.access_key_id), Some(&self.secret_access_key), self.session_token.as_deref()]
    }
}
