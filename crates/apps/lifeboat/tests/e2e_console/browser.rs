//! The console as a user sees it in Chromium.

use std::fs;

use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use testbed::{ControlPlane, Run};

use crate::e2e_console::{
    Console, PROD, Site, assert_has,
    changes::make_object,
    crawl::Terminal,
    list_tree,
    webdriver::{Browser, FOREIGN_HOST, rerun_isolated},
};

/// Markup, quotes, a shell substitution, and more text without a space than a phone shows.
const KEY: &str =
    "<script>alert(1)</script>'\"><img/src=x/onerror=alert(2)>$(touch${IFS}file)`id`&amp;#?%41";
const VALUE: &str = "</pre></td><script>alert(3)</script><img src=x onerror=alert(4)>";

/// Checks what must hold on every page, and returns its visible text.
#[track_caller]
fn inspect(browser: &Browser, hidden: &[String]) -> String {
    let page = browser.evaluate(
        "{html: document.documentElement.outerHTML, text: document.body.innerText, faults: [
            ...performance.getEntriesByType('resource').map(it => it.name)
                .filter(url => new URL(url).origin != location.origin),
            ...[...document.querySelectorAll('script, img')]
                .filter(it => !it.getAttribute('src')?.startsWith('/assets/')).map(it => it.outerHTML),
            ...location.search.match(/token=/) ?? [],
        ]}",
    );
    let html = page["html"].as_str().unwrap();
    assert_eq!((&page["faults"], browser.take_log()), (&json!([]), json!([])), "{html}");
    assert!(!hidden.iter().any(|text| html.contains(text)), "{html}");
    page["text"].as_str().unwrap().to_owned()
}

/// Runs a copied command as in a new terminal: in another directory, with one variable.
#[track_caller]
fn paste(command: &str, variable: (&str, &str)) {
    let terminal = Terminal::open();
    terminal.paste(command, &[variable]).ok();
    assert!(list_tree(terminal.directory.path()).is_empty(), "{command}");
}

#[test]
fn a_deleted_secret_is_found_and_the_copied_command_restores_it() {
    if rerun_isolated() {
        return;
    }
    let mut plane = ControlPlane::start_encrypted();
    plane.stop_controllers();
    let site = Site::at(plane.etcd_endpoint());
    fs::copy(plane.encryption_config().unwrap(), site.path("encryption.yaml")).unwrap();
    let kubectl = |line: &str| plane.kubectl(&Vec::from_iter(line.split(' '))).ok();
    let values = ["correct-horse", "battery-staple"];
    site.capture(|| {
        kubectl("create namespace shop");
        for value in values {
            // `kubectl apply` repeats the value in an annotation.
            let flags = format!("--from-literal=password={value} --dry-run=client -ojson");
            let secret = kubectl(&format!("create secret generic payments {flags}")).stdout;
            fs::write(site.path("secret.json"), secret).unwrap();
            kubectl(&format!(
                "-nshop apply --validate=false -f {}",
                site.path("secret.json").display()
            ));
        }
        kubectl("-nshop delete secret payments");
    });

    let encoded = values.map(|value| BASE64_STANDARD.encode(value));
    let hidden = [values.map(String::from), encoded.clone()].concat();
    let console = site.console("--identity key --encryption-config encryption.yaml");
    let browser = Browser::start();
    let expect = |parts: &[&str]| assert_has(&inspect(&browser, &hidden), parts);
    browser.open(&console.url);
    expect(&["Clusters", "prod"]);
    browser.follow("prod");
    expect(&["Restorable until", "from history"]);
    browser.follow("Find an object");
    expect(&["Objects", "payments"]);
    browser.submit("name", "paym");
    expect(&["1 result", "payments", "secrets", "shop", "Deleted"]);
    browser.follow("payments");
    expect(&["Deleted", "Modified", "Created", "password", "kind: Secret"]);
    browser.follow("Diff");
    expect(&["Changes from revision", "data.password", "masked"]);
    let diff = browser.text("location.search");
    browser.follow("Revision");
    expect(&["YAML of revision"]);

    paste(&browser.copy(), ("KUBECONFIG", plane.kubeconfig().to_str().unwrap()));
    assert_eq!(kubectl("-nshop get secret payments -ojson").json()["data"]["password"], encoded[1]);
    assert_fits_a_phone(&browser, &console, &[&browser.text("location.search"), &diff], &hidden);
}

/// The paths of all pages, including the object page with each of these queries.
fn list_pages(objects: &[&str]) -> Vec<String> {
    let pages = ["", "/point?against=mark:before", "/objects", "/drills"].map(String::from);
    let pages = pages.into_iter().chain(objects.iter().map(|query| format!("/object{query}")));
    pages.map(|page| format!("{PROD}{page}")).chain(["/audit", "/"].map(String::from)).collect()
}

/// Opens every page at a width of 390 pixels, with all its rows and notices open.
pub(crate) fn assert_fits_a_phone(
    browser: &Browser,
    console: &Console,
    objects: &[&str],
    hidden: &[String],
) {
    // A card clips what is too wide, so the width of the page alone would miss that.
    let measure = "(() => {
        document.querySelectorAll('details').forEach(details => details.open = true);
        const parts = [...document.querySelectorAll('html, main, .card, .notice, .stats, .scroll')];
        const wide = parts.filter(part => part.scrollWidth > part.clientWidth);
        return [innerWidth, wide.map(part => part.className + ': ' + part.innerText.slice(0, 80))];
    })()";
    let screen = json!({"width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": false});
    let request = json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": screen});
    browser.post("/goog/cdp/execute", &request);
    browser.open(&console.url);
    for path in list_pages(objects) {
        browser.open(&format!("{}{path}", console.origin));
        inspect(browser, hidden);
        assert_eq!(browser.evaluate(measure), json!([390, []]), "{path}");
    }
}

#[test]
fn page_keeps_its_open_rows_its_search_and_its_point() {
    if rerun_isolated() {
        return;
    }
    let namespace = make_object("Namespace", "kube-system", "kube-apiserver", "");
    let (cluster, site) = Site::start(&[("/registry/namespaces/kube-system", &namespace)]);
    site.capture(|| {
        for (name, client) in [("app", "installer"), ("db", "operator")] {
            let object = make_object("ConfigMap", name, client, "value");
            cluster.put(&format!("/registry/configmaps/shop/{name}"), &object);
        }
    });
    let console = site.console("--identity key");
    let browser = Browser::start();
    browser.open(&console.url);
    browser.follow("prod");
    let count_open = || browser.evaluate("document.querySelectorAll('.changes [open]').length");
    let read_search = || browser.text("document.querySelector('main [name=search]').value");
    let go_back = || browser.navigate(|| drop(browser.post("/back", &json!({}))));

    browser.click("//summary[contains(., 'configmaps/app')]");
    // The script replaces the content like this whenever a part of a page has been read.
    browser.evaluate("completePage()");
    assert_eq!(count_open(), 1);
    browser.submit("search", "db");
    assert_eq!((read_search(), count_open()), ("db".to_owned(), json!(0)));
    browser.submit("search", "x");
    go_back();
    assert_eq!(read_search(), "db");
    go_back();
    assert_eq!((read_search(), count_open()), (String::new(), json!(1)));

    let go_to_time = || browser.navigate(|| browser.click("//button[.='Go to time']"));
    let read_point = || browser.text("new URLSearchParams(location.search).get('at')");
    let latest = cluster.revision();
    go_to_time();
    assert!(read_point().ends_with(&format!("@{latest}")), "{}", read_point());
    for page in ["point?", "objects?", "object?key=/registry/configmaps/shop/app&"] {
        browser.open(&format!("{}{PROD}/{page}at=revision:{}", console.origin, latest - 1));
        let shown = read_point();
        go_to_time();
        assert_eq!(read_point(), shown, "{page}");
    }
}

#[test]
fn markup_stays_text_the_controls_work_and_strangers_are_refused() {
    if rerun_isolated() {
        return;
    }
    let (cluster, site) = Site::start(&[(KEY, "<b>first</b>"), ("kept", "value")]);
    site.capture(|| {
        cluster.put(KEY, VALUE);
        cluster.etcdctl(["del", KEY]);
    });
    let mut drill = site.cluster_command("drill --identity key --etcd");
    Run::of(drill.arg(cluster.version().server())).ok();
    let (console, browser) = (site.console("--identity key"), Browser::start());
    let expect = |parts: &[&str]| assert_has(&inspect(&browser, &[]), parts);

    browser.open(&console.url);
    browser.submit("name", KEY);
    expect(&["No cluster matches"]);
    browser.open(&format!("{}{PROD}/point?against=mark:before", console.origin));
    expect(&[KEY]);
    browser.open(&format!("{}{PROD}/objects", console.origin));
    browser.submit("name", KEY);
    expect(&["1 key", KEY, "Deleted"]);
    browser.follow("<script>");
    expect(&[KEY, VALUE]);
    assert_has(&browser.text("document.title"), &[KEY]);
    let version = browser.text("location.search");
    paste(&browser.copy(), ("LIFEBOAT_ENDPOINTS", &site.endpoint));
    assert_eq!(cluster.etcdctl(["get", KEY]).stdout, format!("{KEY}\n{VALUE}\n"));
    browser.follow("Diff");
    expect(&["<b>first</b>", VALUE]);
    let diff = browser.text("location.search");

    browser.submit("zone", "Asia/Tokyo");
    expect(&["+09:00", "<b>first</b>", VALUE]);
    browser.open(&format!("{}{PROD}", console.origin));
    // The cookie keeps the zone.
    let now = Timestamp::now() + SignedDuration::from_secs(9 * 3600 + 1);
    let picked = now.strftime("%Y-%m-%dT%H:%M:%S");
    browser
        .evaluate(&format!("document.querySelector('[type=datetime-local]').value = '{picked}'"));
    browser.navigate(|| browser.click("//button[.='Go to time']"));
    expect(&["Restore point", "+09:00", "Restore this point"]);

    assert_dragging_zooms(&browser, &console);
    let background = || browser.text("getComputedStyle(document.body).backgroundColor");
    let light = background();
    browser.click("//button[@data-theme-toggle]");
    let dark = background();
    assert_ne!(light, dark);
    browser.follow("Find an object");
    assert_eq!(background(), dark, "the theme is kept on the next page");
    browser.click("//button[@data-theme-toggle]");
    assert_eq!(background(), light);
    assert_fits_a_phone(&browser, &console, &[&version, &diff], &[]);

    for (url, refusal) in [
        (format!("{}/?token=wrong", console.origin), "The token is missing or wrong"),
        (console.url.replace("127.0.0.1", FOREIGN_HOST), "This host name is not allowed"),
    ] {
        browser.open(&url);
        let (text, log) = (browser.text("document.body.innerText"), browser.take_log().to_string());
        assert!(text.starts_with(refusal) && !text.contains("prod"), "{text}");
        assert!(!log.contains("Content Security Policy"), "{log}");
    }
}

/// Drags across the third quarter of an hour on the timeline.
fn assert_dragging_zooms(browser: &Browser, console: &Console) {
    let to = Timestamp::now();
    let from = to - SignedDuration::from_mins(60);
    browser.open(&format!("{}{PROD}?from={from}&to={to}", console.origin));
    let plot = browser.evaluate("document.querySelector('.charts .plot')");
    let width = browser.evaluate("document.querySelector('.charts .plot').clientWidth");
    let move_to = |x: i64| json!({"type": "pointerMove", "origin": plot, "x": x, "y": 0});
    let press = |kind: &str| json!({"type": kind, "button": 0});
    let quarter = width.as_i64().unwrap() / 4;
    let steps = [move_to(0), press("pointerDown"), move_to(quarter), press("pointerUp")];
    let actions = json!({"actions": [{"type": "pointer", "id": "mouse", "actions": steps}]});
    browser.navigate(|| drop(browser.post("/actions", &actions)));
    inspect(browser, &[]);
    let minutes = ["from", "to"].map(|end| {
        let time = browser.text(&format!("document.querySelector('.charts').dataset.{end}"));
        (from.duration_until(time.parse().unwrap()).as_secs() + 30) / 60
    });
    assert_eq!(minutes, [30, 45]);
}
