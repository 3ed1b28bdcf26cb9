use super::Guard;
use axum::{body::Body, http::Request, response::IntoResponse};
use userfile::Secret;

fn guard(token: &str) -> Guard {
    Guard::new(&Secret::new(token.to_owned()), false, |host| host == "console.test")
}

/// The status for a request such as `GET /`, at a console whose token is `right`.
fn status(line: &str, host: &str, headers: &[(&str, &str)]) -> u16 {
    let (method, uri) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(uri).header("host", host);
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    match guard("right").check(&request.body(Body::empty()).unwrap()) {
        Ok(_) => 200,
        Err(refusal) => refusal.into_response().status().as_u16(),
    }
}

#[test]
fn only_loopback_and_configured_hosts_are_served() {
    for (host, expected) in [
        ("localhost:8080", 200),
        ("127.0.0.1", 200),
        ("[::1]:8080", 200),
        ("Console.Test:443", 200),
        ("other.test", 403),
        ("localhost.other.test", 403),
        ("other.test@localhost", 403),
        ("", 403),
    ] {
        assert_eq!(status("GET /?token=right", host, &[]), expected, "{host}");
    }
}

#[test]
fn only_reads_with_the_token_from_the_own_origin_are_served() {
    let [own, other] = ["right", "other"]
        .map(|token| format!("a=é; {}={}", guard("right").cookie_name, guard(token).session));
    let cookie = ("cookie", &*own);
    for (line, headers, expected) in [
        ("GET /", &[cookie][..], 200),
        ("HEAD /", &[("authorization", "Bearer right")], 200),
        ("GET /", &[], 401),
        ("GET /?token=", &[], 401),
        ("GET /?token=wrong", &[cookie], 401),
        ("GET /", &[("authorization", "Bearer righ")], 401),
        ("GET /", &[("cookie", &*other)], 401),
        ("POST /", &[cookie], 405),
        ("GET /", &[cookie, ("origin", "http://localhost:8080")], 200),
        ("GET /", &[cookie, ("origin", "http://localhost:9090")], 403),
        ("GET /", &[cookie, ("origin", "null")], 403),
        ("GET /", &[cookie, ("sec-fetch-site", "same-site")], 403),
        ("GET /", &[cookie, ("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "iframe")], 403),
        ("GET /", &[cookie, ("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "document")], 200),
    ] {
        assert_eq!(status(line, "localhost:8080", headers), expected, "{line} {headers:?}");
    }
}
