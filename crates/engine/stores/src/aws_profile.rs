//! AWS profiles, and the region and endpoints that they and the AWS variables select.

use crate::{
    AwsFile, AwsSection, StoreError, StoreOptions,
    options::{BucketKind, BucketLocation, StoreLocation, find_endpoint_defect},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use userfile::name_of;

/// The settings with which a profile selects an identity.
const IDENTITY_SETTINGS: [&str; 5] =
    ["aws_access_key_id", "role_arn", "credential_process", "sso_start_url", "sso_session"];

/// Looks up environment variables, including `HOME`.
pub type Variables<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// What the AWS variables select.
#[derive(Clone, Copy)]
pub(crate) struct AwsVariables<'a>(pub(crate) Variables<'a>);

impl AwsVariables<'_> {
    fn get(self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn region(self) -> Option<String> {
        self.get("AWS_REGION").or_else(|| self.get("AWS_DEFAULT_REGION"))
    }

    /// The variable that sets the endpoint of a service, such as `s3`, and its value.
    pub(crate) fn endpoint(self, service: &str) -> Option<(String, String)> {
        if self.ignores_endpoints() == Some(true) {
            return None;
        }
        let specific = format!("AWS_ENDPOINT_URL_{}", service.to_uppercase());
        let names = [specific, "AWS_ENDPOINT_URL".to_owned()];
        names.into_iter().find_map(|name| self.get(&name).map(|value| (name, value)))
    }

    fn ignores_endpoints(self) -> Option<bool> {
        self.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS").as_deref().map(is_true)
    }

    pub(crate) fn profile_name(self, location: &BucketLocation) -> String {
        let named = location.setting("profile").map(str::to_owned);
        let variable = || self.get("AWS_PROFILE").or_else(|| self.get("AWS_DEFAULT_PROFILE"));
        named.or_else(variable).unwrap_or_else(|| "default".to_owned())
    }

    /// As in the AWS CLI, keys in variables take precedence over `AWS_PROFILE`, but not over a
    /// profile that is selected explicitly.
    pub(crate) fn keys_take_precedence(self, location: &BucketLocation) -> bool {
        location.setting("profile").is_none()
            && self.get("AWS_ACCESS_KEY_ID").is_some()
            && self.get("AWS_SECRET_ACCESS_KEY").is_some()
    }

    fn path(self, variable: &str, default: &str) -> Option<PathBuf> {
        let path = self.get(variable).unwrap_or_else(|| default.to_owned());
        match path.strip_prefix("~/") {
            Some(relative) => Some(Path::new(&self.get("HOME")?).join(relative)),
            None => Some(path.into()),
        }
    }
}

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

/// Returns whether these variables disable `AWS_ENDPOINT_URL` and its relatives.
pub fn ignores_aws_endpoints(variables: Variables<'_>) -> bool {
    AwsVariables(variables).ignores_endpoints() == Some(true)
}

/// The credentials file and the config file.
pub(crate) struct AwsFiles {
    credentials: AwsFile,
    config: AwsFile,
}

impl AwsFiles {
    pub(crate) fn paths(variables: AwsVariables<'_>) -> [Option<PathBuf>; 2] {
        [
            variables.path("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"),
            variables.path("AWS_CONFIG_FILE", "~/.aws/config"),
        ]
    }

    pub(crate) fn read(variables: AwsVariables<'_>) -> Result<Self, String> {
        let [credentials, config] = Self::paths(variables).map(read_file);
        Ok(Self { credentials: credentials?, config: config? })
    }

    pub(crate) fn profile<'a>(&'a self, name: &'a str) -> AwsProfile<'a> {
        let sections = [
            self.credentials.section(name),
            self.config.section_of_kind("profile", name),
            self.config.section(name).filter(|_| name == "default"),
        ];
        AwsProfile { name, sections: sections.into_iter().flatten().collect(), files: self }
    }
}

/// As in the AWS CLI, anything but a readable file counts as empty. An error names the line.
fn read_file(path: Option<PathBuf>) -> Result<AwsFile, String> {
    let Some(path) = path.filter(|path| path.is_file()) else { return Ok(AwsFile::default()) };
    let bytes = userfile::read_bytes(&path).unwrap_or_default();
    let context = format!("cannot parse {}", name_of(&path));
    let text = userfile::decode(&bytes).map_err(|error| format!("{context}: {error}"))?;
    AwsFile::parse(&text).map_err(|error| format!("{context}: {error}"))
}

/// The settings of one profile.
#[derive(Clone)]
pub(crate) struct AwsProfile<'a> {
    pub(crate) name: &'a str,
    /// Its sections in both files, by precedence.
    pub(crate) sections: Vec<&'a AwsSection>,
    pub(crate) files: &'a AwsFiles,
}

impl<'a> AwsProfile<'a> {
    /// Returns a setting, unless it is missing or empty.
    pub(crate) fn get(&self, setting: &str) -> Option<&'a str> {
        self.sections.iter().find_map(|section| section.get(setting))
    }

    /// The endpoint of a service: from the profile's `services` section, or its `endpoint_url`.
    pub(crate) fn endpoint(
        &self,
        service: &str,
        variables: AwsVariables<'_>,
    ) -> Result<Option<String>, String> {
        let is_ignored = self.get("ignore_configured_endpoint_urls").is_some_and(is_true);
        if variables.ignores_endpoints().unwrap_or(is_ignored) {
            return Ok(None);
        }
        let mut settings = None;
        if let Some(name) = self.get("services") {
            let services = self.files.config.section_of_kind("services", name);
            let missing = || self.describe("its [services] section is not in the AWS config file");
            settings = services.ok_or_else(missing)?.nested(service);
        }
        let specific = settings.as_ref().and_then(|settings| settings.get("endpoint_url"));
        Ok(specific.or(self.get("endpoint_url")).map(str::to_owned))
    }

    fn region(&self) -> Result<Option<String>, String> {
        let is_name = |region: &str| !region.contains([' ', '\t', '\n', '"', '\'', '#', ';', '/']);
        match self.get("region") {
            Some(region) if !is_name(region) => {
                Err(self.describe("region must be only a name, without quotes or a comment"))
            }
            region => Ok(region.map(str::to_owned)),
        }
    }

    /// A message that names the profile.
    pub(crate) fn describe(&self, reason: &str) -> String {
        format!("AWS profile {:?}: {reason}", self.name)
    }
}

/// Returns the options `endpoint` and `region` that the store at `url` takes from its AWS profile.
/// There are none if the store cannot be opened. `has_credentials` is true if it has configured ones.
pub fn options_from_profile(
    url: &str,
    has_credentials: bool,
    variables: Variables<'_>,
) -> BTreeMap<String, String> {
    let Ok(StoreLocation::Remote(location)) = StoreLocation::parse(url, &StoreOptions::default())
    else {
        return BTreeMap::new();
    };
    read_profile_options(&location, has_credentials, AwsVariables(variables)).unwrap_or_default()
}

/// Returns the `endpoint` and `region` that the profile adds to those of the URL and the variables.
///
/// A store with other credentials and a location of its own may have nothing to do with the
/// profile, which is often just the user's default. The profile never moves such a store.
pub(crate) fn read_profile_options(
    location: &BucketLocation,
    has_credentials: bool,
    variables: AwsVariables<'_>,
) -> Result<BTreeMap<String, String>, StoreError> {
    let mut options = BTreeMap::new();
    if location.kind != BucketKind::S3 {
        return Ok(options);
    }
    let has_endpoint = location.setting("endpoint").is_some() || variables.endpoint("s3").is_some();
    let has_region = location.setting("region").is_some() || variables.region().is_some();
    let is_located = has_endpoint || has_region;
    let has_credentials = has_credentials || location.setting("anonymous") == Some("true");
    let has_keys = variables.keys_take_precedence(location);
    if (has_endpoint && (has_region || has_keys)) || (is_located && has_credentials) {
        return Ok(options);
    }

    let unusable = |reason| StoreError::BadProfile { url: location.url(), reason };
    let files = AwsFiles::read(variables).map_err(unusable)?;
    let name = variables.profile_name(location);
    let profile = files.profile(&name);
    if !is_located && profile.sections.is_empty() && name != "default" {
        return Err(unusable(
            profile.describe("not found in a readable AWS config or credentials file"),
        ));
    }
    let endpoint = match has_endpoint {
        true => None,
        false => profile.endpoint("s3", variables).map_err(unusable)?,
    };
    let provides_credentials =
        !has_keys && IDENTITY_SETTINGS.iter().any(|setting| profile.get(setting).is_some());
    if is_located && !provides_credentials {
        // A region alone means Amazon, but the AWS CLI would use the profile's endpoint.
        return match endpoint {
            Some(_) => Err(StoreError::AmbiguousEndpoint { url: location.url(), profile: name }),
            None => Ok(options),
        };
    }
    if let Some(endpoint) = endpoint {
        if let Some(defect) = find_endpoint_defect(&endpoint) {
            return Err(unusable(profile.describe(&format!("endpoint_url {defect}"))));
        }
        options.insert("endpoint".to_owned(), endpoint);
    }
    if !has_region && let Some(region) = profile.region().map_err(unusable)? {
        options.insert("region".to_owned(), region);
    }
    Ok(options)
}
