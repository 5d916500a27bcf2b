//! Cookie sessions: nginx asks the application to authenticate each user, as configured in
//! deploy/nginx/sessions.conf.

use anyhow::{Result, ensure};
use fanfare_tests::wire::http;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::nginx;
use crate::support::{SECRET, token, with_node};

const SHIPPED: &str = include_str!("../../../deploy/nginx/sessions.conf");

/// The application. It identifies users by a cookie, lets guests read `proxy.ready`, and rejects
/// the rest.
async fn respond(mut request: TcpStream) -> Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(request.read_u8().await?);
    }
    let head = String::from_utf8(head)?.to_lowercase();
    let user = head.split("session=of-").nth(1).map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric());
        rest[..end.unwrap_or(rest.len())].to_owned()
    });
    let status = match user {
        Some(user) => {
            let own = [format!("user.{user}.>")];
            let token = token(&user, json!({"subscribe": own, "publish": own}));
            format!("204 No Content\r\nAuthorization: Bearer {token}")
        }
        None if head.contains("topic=proxy.ready") => "204 No Content".to_owned(),
        None => "401 Unauthorized\r\nContent-Length: 0".to_owned(),
    };
    let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n");
    Ok(request.write_all(response.as_bytes()).await?)
}

#[test]
fn a_page_without_a_token_is_known_by_its_session() -> Result<()> {
    super::ensure_installed("nginx")?;
    with_node(&[("FANFARE_AUTH__SECRET", SECRET)], async |node| {
        let application = TcpListener::bind("127.0.0.1:0").await?;
        let address = application.local_addr()?.to_string();
        let call = tokio::spawn(async move {
            while let Ok((request, _)) = application.accept().await {
                tokio::spawn(respond(request));
            }
        });
        let include = SHIPPED.replace("127.0.0.1:3000", &address);
        let with = |conf: String| {
            let first = "    server_name push.example;\n";
            conf.replacen(first, &format!("{first}{include}"), 1)
        };
        let nodes = [node.node.clone()];
        let (nginx, _) = nginx::start(&nodes, with).await?;
        let ask = async |method: ::http::Method, route: &str, topic: &str, cookie: &str| {
            let path = format!("/v1/{route}?topic={topic}");
            // An `Authorization` header from the page itself is ignored.
            let headers = [("cookie", cookie), ("authorization", "Bearer forged")];
            let response = http::send(&nginx.endpoint.edge, method, &path, &headers, "hello");
            Ok::<_, anyhow::Error>(response.await?.status.as_u16())
        };
        let (get, post) = (::http::Method::GET, ::http::Method::POST);
        let anna = "session=of-anna; theme=dark";
        ensure!(ask(post.clone(), "publish", "user.anna.inbox", anna).await? == 200);
        ensure!(ask(get.clone(), "poll", "user.anna.inbox", anna).await? == 200);
        ensure!(ask(get.clone(), "poll", "user.ben.inbox", anna).await? == 403);
        ensure!(ask(post, "publish", "user.ben.inbox", anna).await? == 403);
        ensure!(ask(get, "poll", "user.anna.inbox", "theme=dark").await? == 401);
        // Browsers send the preflight request without a cookie.
        let options = ::http::Method::OPTIONS;
        ensure!(ask(options, "publish", "user.anna.inbox", "").await? == 204);
        call.abort();
        Ok(())
    })
}
