//! The ops listener with a token: load balancer health checks need none, and all other routes do.

use anyhow::{Result, ensure};
use fanfare_tests::wire::http;

use ::http::Method;

use crate::support::{command, contains, run_to_end, with_node};

const TOKEN: &str = "a-token-of-the-operator";

#[test]
fn s67_the_operators_listener_may_ask_for_a_token() -> Result<()> {
    with_node(&[("FANFARE_OPS__TOKEN", TOKEN)], async |node| {
        let bearer = format!("Bearer {TOKEN}");
        let status_of =
            async |method: Method, path: &str, headers: &[(&str, &str)]| -> Result<u16> {
                let response = http::send(&node.ops, method, path, headers, "").await?;
                Ok(response.status.as_u16())
            };
        let with = ("authorization", &*bearer);
        for path in ["/healthz", "/readyz"] {
            ensure!(status_of(Method::GET, path, &[]).await? == 200, "{path}");
        }
        for (path, method) in [
            ("/metrics", Method::GET),
            ("/cluster/init?shards=4", Method::POST),
            ("/nowhere", Method::GET),
        ] {
            let wrong = [("authorization", "Bearer a-token-of-somebody-else")];
            ensure!(status_of(method.clone(), path, &[]).await? == 401, "{path}");
            ensure!(status_of(method, path, &wrong).await? == 401, "{path}");
        }
        ensure!(status_of(Method::GET, "/metrics", &[with]).await? == 200);
        // GET never changes state, and requests from browser pages are rejected.
        ensure!(status_of(Method::GET, "/cluster/init?shards=4", &[with]).await? == 405);
        let page = ("origin", "http://localhost");
        ensure!(status_of(Method::GET, "/metrics", &[with, page]).await? == 403);

        // The commands send the token. Only an authorized caller learns that the cluster exists.
        let ops = format!("http://{}", node.ops);
        for (token, why) in [
            (None, "FANFARE_OPS_TOKEN"),
            (Some(TOKEN), "already belongs to cluster"),
        ] {
            let mut init = command(&["cluster", "init", "--shards=4", "--ops", &ops])?;
            init.env_remove("FANFARE_OPS_TOKEN");
            init.envs(token.map(|token| ("FANFARE_OPS_TOKEN", token)));
            let output = run_to_end(&mut init).await?;
            ensure!(output.code != Some(0), "{output}");
            contains(&output.stderr, &[why])?;
        }
        Ok(())
    })
}
