//! Where the AWS files and variables send requests, with a transport that opens no connection.
//!
//! Unless a test says otherwise, its expectations are what AWS CLI 1.46 does.

use super::{OperatorParts, add_profile_options, build_operators, choose_endpoint};
use crate::{AmbientAccess, Credentials, Secret, StoreError, StoreOptions, options::StoreLocation};
use http::{Request, Response};
use opendal::{Buffer, HttpBody, HttpTransport, HttpTransporter};
use reqsign_core::{Context, StaticEnv};
use std::{
    fs,
    sync::{Arc, Mutex},
    time::Duration,
};

const KEYS: &str = "aws_access_key_id=own\naws_secret_access_key=hunter2";
const KEY_VARIABLES: &str = "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=hunter2";
const AMAZON_ROLE: &str = "arn:aws:iam::123456789012:role/backup";
const CEPH_ROLE: &str = "arn:aws:iam:::role/backup";
const SERVICES: &str = "services=lab\n[services lab]\n\
                        s3 =\n  endpoint_url = http://s3\nsts =\n  endpoint_url = http://sts";

/// Records each request as `HOST KEY REGION`, or as `HOST unsigned`. It grants every role, except
/// at the host `denying`.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Vec<String>>>);

impl HttpTransport for Recorder {
    async fn fetch(&self, request: Request<Buffer>) -> opendal::Result<Response<HttpBody>> {
        let host = request.uri().host().unwrap();
        let signature = request.headers().get("authorization").map(|value| {
            let scope: Vec<_> = value.to_str().unwrap().split(['=', '/']).collect();
            format!("{} {}", scope[1], scope[3])
        });
        let signature = signature.unwrap_or("unsigned".to_owned());
        self.0.lock().unwrap().push(format!("{host} {signature}"));
        let form = String::from_utf8(request.body().to_vec()).unwrap();
        let action =
            if form.contains("WebIdentity") { "AssumeRoleWithWebIdentity" } else { "AssumeRole" };
        let session = format!(
            "<{action}Response><{action}Result><Credentials>\
             <AccessKeyId>ASIA000000000ROLE</AccessKeyId>\
             <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>2999-01-01T00:00:00.123456789Z</Expiration>\
             </Credentials></{action}Result></{action}Response>"
        );
        let (status, body) = match request.uri().path() {
            "/" if host == "denying" => (403, "hunter2".to_owned()),
            "/" => (200, session),
            _ => (404, String::new()),
        };
        let body = HttpBody::new(futures::stream::iter([Ok(Buffer::from(body))]), None);
        Ok(Response::builder().status(status).body(body).unwrap())
    }
}

/// What a user has set up. `~` in a variable stands for the home directory.
#[derive(Default)]
struct Setup<'a> {
    query: &'a str,
    variables: &'a str,
    config: &'a str,
    credentials: &'a str,
    options: StoreOptions,
}

impl Setup<'_> {
    /// Returns the requests that one call takes, or the error.
    async fn call(&self) -> Result<Vec<String>, String> {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/config"), self.config).unwrap();
        fs::write(home.path().join(".aws/credentials"), self.credentials).unwrap();
        fs::write(home.path().join("token"), "hunter2").unwrap();
        let variables = format!("AWS_EC2_METADATA_DISABLED=true {}", self.variables);
        let variables = variables.replace('~', home.path().to_str().unwrap());
        let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let envs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let environment = StaticEnv { home_dir: Some(home.path().to_owned()), envs };
        let recorder = Recorder::default();
        let operator = self.open(Context::new().with_env(environment), &recorder);
        let result = operator.map_err(|error| error.to_string())?.exists("x").await;
        result.map_err(|error| advice::root_cause(&error).to_string())?;
        Ok(recorder.0.lock().unwrap().clone())
    }

    fn open(&self, environment: Context, to: &Recorder) -> Result<opendal::Operator, StoreError> {
        let url = format!("s3://b?{}", self.query);
        let StoreLocation::Remote(location) = StoreLocation::parse(&url, &self.options)? else {
            panic!("{url} is not a bucket")
        };
        let location = add_profile_options(&location, &self.options, &environment)?;
        let endpoint = choose_endpoint(&location, &environment)?;
        let parts = OperatorParts {
            location: &location,
            endpoint: endpoint.as_deref(),
            credentials: self.options.credentials.as_ref(),
            credential_files: None,
            google_key: None,
            ambient: self.options.ambient,
            environment,
            is_anonymous: false,
            transport: HttpTransporter::new(to.clone()),
            patience: Duration::from_secs(600),
            retries: 0,
        };
        Ok(build_operators(&parts)?.operator)
    }
}

#[tokio::test]
async fn credentials_file_is_read_as_people_write_it() {
    for credentials in [
        "[default]\nAWS_ACCESS_KEY_ID=own\nAWS_SECRET_ACCESS_KEY=s",
        "[default]\r\naws_access_key_id: own\r\naws_secret_access_key: s\r\n",
        "[default]\n  aws_access_key_id = own\n  aws_secret_access_key = s",
        &format!("[lab] # expires in May\nnote = it's \"a\\b\n[default] ; mine\n{KEYS}"),
        // The CLI rejects a byte order mark.
        &format!("\u{feff}[default]\n{KEYS}"),
    ] {
        let setup = Setup { query: "endpoint=http://url", credentials, ..Setup::default() };
        assert_eq!(setup.call().await.unwrap(), ["url own us-east-1"], "{credentials}");
    }
}

#[tokio::test]
async fn url_precedes_variables_which_precede_the_profile() {
    let amazon = "b.s3.p.amazonaws.com own p";
    let ignore = "ignore_configured_endpoint_urls = true";
    for (query, variables, settings, expected) in [
        ("", "", "", "global own p"),
        ("", "", SERVICES, "s3 own p"),
        ("", "AWS_ENDPOINT_URL=http://env", SERVICES, "env own p"),
        ("", "AWS_ENDPOINT_URL=http://env AWS_ENDPOINT_URL_S3=http://env3", "", "env3 own p"),
        ("endpoint=http://url", "AWS_ENDPOINT_URL_S3=http://env3", "", "url own p"),
        ("", "AWS_DEFAULT_REGION=e", "", "global own e"),
        ("region=u", "AWS_DEFAULT_REGION=e", "", "global own u"),
        ("", KEY_VARIABLES, "", "global env p"),
        ("", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=True AWS_ENDPOINT_URL=http://env", "", amazon),
        ("endpoint=http://url", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "", "url own p"),
        ("", "", ignore, amazon),
        ("", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false", ignore, "global own p"),
    ] {
        let config =
            &format!("[default]\n{KEYS}\nregion=p\nendpoint_url=http://global\n{settings}");
        let setup = Setup { query, variables, config, ..Setup::default() };
        assert_eq!(setup.call().await.unwrap(), [expected], "{query} {variables} {settings}");
    }
}

#[tokio::test]
async fn either_variable_selects_the_profile() {
    let config = &format!(
        "[default]\n{KEYS}\nendpoint_url=http://default\n[profile prod]\n{KEYS}\nendpoint_url=http://prod"
    );
    for variables in ["AWS_DEFAULT_PROFILE=prod", "AWS_DEFAULT_PROFILE=default AWS_PROFILE=prod"] {
        let setup = Setup { variables, config, ..Setup::default() };
        assert_eq!(setup.call().await.unwrap(), ["prod own us-east-1"]);
    }
    let setup = Setup { variables: "AWS_PROFILE=typo", config, ..Setup::default() };
    assert!(setup.call().await.unwrap_err().contains("\"typo\": not found"));
}

/// The CLI would use the profile in all of these cases.
#[tokio::test]
async fn profile_never_moves_a_store_that_has_other_credentials() {
    let config = &format!("[default]\n{KEYS}\nregion=p\nendpoint_url=http://global");
    let mut setup = Setup { variables: KEY_VARIABLES, config, ..Setup::default() };
    setup.query = "endpoint=http://url";
    assert_eq!(setup.call().await.unwrap(), ["url env us-east-1"]);
    setup.query = "region=u";
    assert!(setup.call().await.unwrap_err().contains("is ambiguous"));

    setup.options.credentials = Some(Credentials {
        access_key_id: "configured".to_owned(),
        secret_access_key: Secret::new("s"),
        session_token: None,
    });
    assert_eq!(setup.call().await.unwrap(), ["b.s3.u.amazonaws.com configured u"]);
    setup.query = "";
    setup.options.ambient = AmbientAccess::Location;
    assert!(setup.call().await.unwrap_err().contains("option \"region\""));
}

#[tokio::test]
async fn role_is_assumed_at_the_configured_token_service() {
    let global = "endpoint_url=http://global";
    for (query, variables, settings, expected) in [
        ("", "", "", "sts.eu-west-1.amazonaws.com"),
        ("", "", global, "global"),
        ("", "", &format!("{global}\n{SERVICES}"), "sts"),
        ("", "AWS_ENDPOINT_URL=http://env", SERVICES, "env"),
        ("", "AWS_ENDPOINT_URL=http://env AWS_ENDPOINT_URL_STS=http://envsts", "", "envsts"),
        ("", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", global, "sts.eu-west-1.amazonaws.com"),
        ("endpoint=http://url", "", SERVICES, "sts"),
        ("endpoint=https://s3-fips.eu-west-1.amazonaws.com", "", "", "sts.eu-west-1.amazonaws.com"),
        // The CLI would ask Amazon.
        ("endpoint=http://url", "", "", "url"),
    ] {
        let config = &format!(
            "[profile source]\n{KEYS}\n\
             [default]\nregion=eu-west-1\nrole_arn={AMAZON_ROLE}\nsource_profile=source\n{settings}"
        );
        let requests = Setup { query, variables, config, ..Setup::default() }.call().await.unwrap();
        assert_eq!(requests[0], format!("{expected} own eu-west-1"), "{query} {variables}");
        assert!(requests[1].contains(" ASIA000000000ROLE "), "{requests:?}");
    }
}

#[tokio::test]
async fn role_in_the_url_is_assumed_at_the_stores_own_server() {
    let query = &format!("endpoint=http://url&role-arn={CEPH_ROLE}");
    let requests = Setup { query, variables: KEY_VARIABLES, ..Setup::default() }.call().await;
    assert_eq!(requests.unwrap(), ["url env us-east-1", "url ASIA000000000ROLE us-east-1"]);
}

#[tokio::test]
async fn token_for_amazon_is_not_sent_to_the_stores_own_server() {
    for (role, variable, expected) in [
        (AMAZON_ROLE, "", "sts.amazonaws.com unsigned"),
        (AMAZON_ROLE, "AWS_ENDPOINT_URL_STS=http://envsts", "envsts unsigned"),
        (CEPH_ROLE, "", "url unsigned"),
    ] {
        let variables =
            &format!("AWS_ROLE_ARN={role} AWS_WEB_IDENTITY_TOKEN_FILE=~/token {variable}");
        let setup = Setup { query: "endpoint=http://url", variables, ..Setup::default() };
        assert_eq!(setup.call().await.unwrap()[0], expected, "{variables}");
    }
}

#[tokio::test]
async fn errors_name_their_cause_and_no_secret() {
    let role = format!("role_arn={CEPH_ROLE}\nsource_profile=default");
    for (query, settings, expected) in [
        ("", "hunter2", ".aws/config: line 4: expected `name = value`"),
        ("endpoint=http://url&region=u", "hunter2", ".aws/config: line 4:"),
        ("", "endpoint_url=http://a:hunter2@b", "endpoint_url must not contain credentials"),
        ("", "services=absent", "its [services] section is not in"),
        ("", "region=eu-west-1 # Ireland", "region must be only a name"),
        ("endpoint=http://denying", &role, "at http://denying: the server responded with 403"),
    ] {
        let config = &format!("[default]\n{KEYS}\n{settings}");
        let error = Setup { query, config, ..Setup::default() }.call().await.unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{settings}: {error}");
    }
}
