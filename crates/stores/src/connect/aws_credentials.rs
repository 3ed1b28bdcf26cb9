//! The sources of credentials for S3, in their order of precedence.

use super::{
    OperatorParts, cache::CredentialCache, configured::ConfiguredProvider,
    process::load_from_process, signing::StoreCredential,
};
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, Credential, DefaultCredentialProvider, ECSCredentialProvider,
    IMDSv2CredentialProvider, RequestSigner, StaticCredentialProvider,
};
use reqsign_core::{Context, Error, ProvideCredential, ProvideCredentialChain, Result, Signer};

pub(super) fn build_cache(parts: &OperatorParts<'_>, region: &str) -> CredentialCache<Credential> {
    let setting = |name| parts.location.setting(name).map(str::to_owned);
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
        ambient: parts.has_ambient_credentials().then(|| AmbientSources::new(parts)),
        role_arn: setting("role-arn"),
        external_id: setting("external-id"),
        region: region.to_owned(),
    };
    CredentialCache::new(parts, context, provider)
}

/// Not a single chain, because a chain skips a source that fails: a broken `credential_process`
/// would go unreported, and the machine's role would be used instead.
#[derive(Debug)]
struct AmbientSources {
    /// Variables, keys in the profile, SSO and web identity.
    user: DefaultCredentialProvider,
    profile: Option<String>,
    /// The role of the container or the instance.
    machine: ProvideCredentialChain<Credential>,
}

impl AmbientSources {
    fn new(parts: &OperatorParts<'_>) -> Self {
        let profile = parts.location.setting("profile").map(str::to_owned);
        let mut user = DefaultCredentialProvider::builder().no_process().no_ecs().no_imds();
        if let Some(profile) = &profile {
            user = user.with_profile(profile);
        }
        let mut machine = ProvideCredentialChain::new().push(ECSCredentialProvider::default());
        let no_metadata = parts.variable("AWS_EC2_METADATA_DISABLED");
        if !no_metadata.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            machine = machine.push(IMDSv2CredentialProvider::default());
        }
        Self { user: user.build(), profile, machine }
    }

    async fn load(&self, context: &Context) -> Result<Option<Credential>> {
        let mut found = self.user.provide_credential(context).await?;
        if found.is_none() {
            found = load_from_process(context, self.profile.as_deref()).await?;
        }
        if found.is_none() {
            found = self.machine.provide_credential(context).await?;
        }
        Ok(found)
    }
}

#[derive(Debug)]
struct AwsProvider {
    configured: ConfiguredProvider<Credential>,
    ambient: Option<AmbientSources>,
    role_arn: Option<String>,
    external_id: Option<String>,
    region: String,
}

impl ProvideCredential for AwsProvider {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        let found = match (self.configured.provide_credential(context).await?, &self.ambient) {
            (None, Some(ambient)) => ambient.load(context).await?,
            (found, _) => found,
        };
        match (found, &self.role_arn) {
            (Some(source), Some(arn)) => self.assume_role(context, arn, &source).await,
            (found, _) => Ok(found),
        }
    }
}

impl AwsProvider {
    /// Uses a new signer each time, because a signer caches its credentials.
    async fn assume_role(
        &self,
        context: &Context,
        arn: &str,
        source: &Credential,
    ) -> Result<Option<Credential>> {
        let mut keys =
            StaticCredentialProvider::new(&source.access_key_id, &source.secret_access_key);
        if let Some(token) = &source.session_token {
            keys = keys.with_session_token(token);
        }
        let sts = Signer::new(context.clone(), keys, RequestSigner::new("sts", &self.region));
        let mut role = AssumeRoleCredentialProvider::new(arn.to_owned(), sts)
            .with_region(self.region.clone())
            .with_regional_sts_endpoint();
        if let Some(id) = &self.external_id {
            role = role.with_external_id(id.clone());
        }
        // Only the kind of error is reported: STS can quote the signed request.
        role.provide_credential(context).await.map_err(|error| {
            Error::credential_invalid(format!("cannot assume the role: {}", error.kind()))
        })
    }
}

impl StoreCredential for Credential {
    fn keys(&self) -> [Option<&str>; 3] {
        [Some(&self.access_key_id), Some(&self.secret_access_key), self.session_token.as_deref()]
    }
}
