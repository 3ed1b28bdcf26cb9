//! Loads a kubeconfig, and chooses its proxy as kubectl does. kube's own choice is replaced,
//! because it compares `NO_PROXY` with the proxy's address instead of the server's.

mod login;

pub use login::create_client;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::config::{Config, KubeConfigOptions, Kubeconfig, KubeconfigError};

/// Returns the configuration of a context, by default the current one.
pub async fn load_kubeconfig(
    file: Kubeconfig,
    context: Option<String>,
) -> Result<Config, KubeconfigError> {
    let configured = find_proxy_url(&file, context.as_deref());
    let options = KubeConfigOptions { context, ..Default::default() };
    let mut config = Config::from_custom_kubeconfig(file, &options).await?;
    let read = |names: [&str; 2]| {
        names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    };
    let server = &config.cluster_url;
    let (proxy, exceptions) = match configured {
        Some(url) => (Some(url), String::new()),
        None => (
            read(["HTTPS_PROXY", "https_proxy"]).filter(|_| server.scheme_str() == Some("https")),
            list_exceptions(&read(["NO_PROXY", "no_proxy"]).unwrap_or_default(), server),
        ),
    };
    config.proxy_url = proxy.and_then(|proxy| choose_proxy(server, proxy, exceptions));
    Ok(config)
}

fn find_proxy_url(file: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let name = context.or(file.current_context.as_deref())?;
    let context = file.contexts.iter().find(|it| it.name == name)?.context.as_ref()?;
    let cluster = file.clusters.iter().find(|it| it.name == context.cluster)?.cluster.as_ref()?;
    cluster.proxy_url.clone().filter(|url| !url.is_empty())
}

/// Adds loopback to `NO_PROXY`, and translates `*`, `*.DOMAIN` and `HOST:PORT` for the matcher.
fn list_exceptions(no_proxy: &str, server: &Uri) -> String {
    let port = format!(":{}", server.port_u16().unwrap_or(443));
    let entries = no_proxy.split(',').map(|entry| match entry.trim() {
        "*" => "*,0.0.0.0/0,::/0",
        entry => entry.strip_suffix(port.as_str()).unwrap_or(entry).trim_start_matches('*'),
    });
    entries.chain(["localhost,127.0.0.0/8,::1"]).collect::<Vec<_>>().join(",")
}

fn choose_proxy(server: &Uri, proxy: String, exceptions: String) -> Option<Uri> {
    let url = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    let found = Matcher::builder().all(&url).no(exceptions).build_lossy().intercept(server)?;
    // kube takes credentials from the URL, but also prints the URL of a protocol that it lacks.
    if found.basic_auth().is_some() { url.parse().ok() } else { Some(found.uri().clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_applies_to_the_server_and_loopback_is_never_proxied() {
        for (server, no_proxy, is_proxied) in [
            ("api.example.com:6443", "", true),
            ("api.example.com:6443", "proxy.test,example.com:443", true),
            ("api.example.com:6443", "other, example.com", false),
            ("api.example.com:6443", "*.example.com", false),
            ("api.example.com", "api.example.com:443", false),
            ("10.0.0.1:6443", "10.1.0.0/16", true),
            ("10.0.0.1:6443", "10.0.0.0/8", false),
            ("10.0.0.1:6443", "*", false),
            ("localhost:6443", "", false),
            ("127.0.0.2:6443", "", false),
            ("[::1]:6443", "", false),
        ] {
            let server: Uri = format!("https://{server}").parse().unwrap();
            let exceptions = list_exceptions(no_proxy, &server);
            let proxy = choose_proxy(&server, "user:word@proxy.test:3128".to_owned(), exceptions);
            let expected = is_proxied.then_some("http://user:word@proxy.test:3128/");
            assert_eq!(proxy.map(|it| it.to_string()).as_deref(), expected, "{server} {no_proxy}");
        }
    }
}
